//! What keeps instances from starting, as far as offers don't show it.

use std::fmt;
use std::time::Duration;

use meros_api::reason::Reason;
use meros_placement::Agent;
use meros_proto::time::{Now, Timestamp};
use meros_service_core::{AgentState, VolumeHome};

use super::affinity::{location, own_relations};
use super::vacancies::Cause;
use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::routes::closed_ports::way_around;
use crate::state::Marathon;
use crate::volumes::{host_databases, state};

/// The number of blockers that are shown for an app.
const BLOCKERS_MAX: usize = 100;
/// An instance that has waited less for an agent in good order is just restarting there.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(5);

/// One reason why an instance waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// An instance can run only on the agent with its data.
    Volume {
        /// That agent.
        agent: Agent,
        /// `None`: the master doesn't know the agent, or doesn't list its agents.
        state: Option<AgentState>,
        /// The route of the instance, by which it can be wiped.
        wipe_path: String,
    },
    /// An instance can run only where a volume of the cluster is.
    NamedVolume {
        /// For people.
        why: String,
        /// `None`: no agent will do.
        home: Option<VolumeHome>,
    },
    /// A host has a database in the same host path already, as this says.
    Database(String),
    /// An agent has no room for the instance of a global app.
    Full(Agent),
    /// An agent keeps an old instance of a global app, because it has no room for the new one.
    Outdated(Agent),
    /// A global app has failed on an agent, and is started there again at this time.
    Backoff(Agent, Timestamp),
    /// The app must run near this one, which has no instance on any agent.
    Absent(PathId),
    /// A secret or config is missing, as this says.
    Secret(String),
    /// A port would go around the login of a route, as this says.
    OpenPort(String),
    /// A task that is newer than the restored definition still runs, as this says.
    Restored(String),
    /// Its namespace has no space in the store for another instance.
    Space,
    /// The runtimes of some agents can't run its tasks.
    Unsupported {
        /// For people.
        why: String,
        /// The number of those agents.
        agents: usize,
        /// No agent is left that could.
        is_final: bool,
    },
}

impl Blocker {
    /// How users are told of it.
    pub fn reason(&self) -> Reason {
        let named = |agent: &Agent| format!("{} (agent {})", agent.hostname, agent.id);
        match self.clone() {
            Self::Volume { agent, state, wipe_path } => {
                let agent = named(&agent) + state.map_or("", AgentState::aside);
                Reason::DataOnAgent { agent, wipe_path }
            }
            Self::NamedVolume { why, .. } | Self::Database(why) => Reason::Volume { why },
            Self::Full(agent) => Reason::AgentFull { agent: named(&agent) },
            Self::Outdated(agent) => Reason::AgentOutdated { agent: named(&agent) },
            Self::Backoff(agent, _) => Reason::AgentDelayed { agent: named(&agent) },
            Self::Absent(app) => Reason::Affinity { app: app.to_string() },
            Self::Secret(why) => Reason::Secret { why },
            Self::OpenPort(why) => Reason::OpenPort { why },
            Self::Restored(why) => Reason::Paused { why },
            Self::Space => Reason::StoreLimit,
            Self::Unsupported { why, agents, is_final } => {
                Reason::Unsupported { why, agents, everywhere: is_final }
            }
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason().fmt(f)
    }
}

impl Marathon {
    pub(crate) fn blockers(&self, now: Now, spec: &RunSpec) -> Vec<Blocker> {
        let may_have_data = spec.is_resident() || state::has_any(self, &spec.id);
        let waiting = self.instances.waiting(&spec.id).filter(|_| may_have_data);
        let waiting = waiting.into_iter().flat_map(|all| all.values().flatten());
        let volumes = waiting.filter_map(|id| {
            let instance = self.instances.get(id)?;
            let with_volumes = instance.agent().filter(|_| instance.has_data());
            let agent = with_volumes.or(instance.state_host.as_deref())?.clone();
            let state = self.agent_state(&agent.id);
            // The hint to wipe it would not help with any of these.
            let has_other_cause = now.wall < instance.since + RESTART_TIME
                || self.is_held_back(now, &instance.spec)
                || self.other_writer(instance).is_some();
            if has_other_cause && state.is_none_or(|state| state == AgentState::Active) {
                return None;
            }
            let wipe_path = match spec.pod {
                Some(_) => format!("/v2/pods{}::instances/{id}", spec.id),
                None => format!("/v2/apps{}/tasks/{}", spec.id, id.task(instance.incarnation)),
            };
            Some(Blocker::Volume { agent, state, wipe_path })
        });
        let vacancies = self.vacancies.of(&spec.id).filter_map(|vacancy| {
            let agent = vacancy.agent.clone();
            match vacancy.cause {
                Cause::Full => Some(Blocker::Full(agent)),
                Cause::Outdated => Some(Blocker::Outdated(agent)),
                Cause::NoSpace => None,
                Cause::Awaited => {
                    let end = self.vacancies.0.get(&spec.id)?.delays.end(&agent.id, spec)?;
                    (now.mono < end)
                        .then(|| Blocker::Backoff(agent, now.wall + end.since(now.mono)))
                }
            }
        });
        let absent = own_relations(spec).filter(|(app, rule)| {
            rule.is_required
                && !rule.is_anti
                && self.instances.of(app).all(|instance| location(instance, rule).is_none())
        });
        let absent = absent.map(|(app, _)| Blocker::Absent(app));
        let rules = self.queue.known_rules_of(spec);
        let refusals = self.agents.refusals(rules.needs());
        let is_final = refusals.values().sum::<usize>() == self.agents.present();
        let outages =
            self.agents.outages(rules.needs()).into_iter().map(|it| (it.0.to_owned(), it.1));
        let unsupported = refusals
            .into_iter()
            .chain(outages)
            .map(|(why, agents)| Blocker::Unsupported { why, agents, is_final });
        let secret = self.waiting_specs(&spec.id).find_map(|it| self.missing_secret(it));
        let secret = secret.map(Blocker::Secret);
        let lacks_space =
            self.footprints.waiting.contains_key(&spec.id) || self.vacancies.lacks_space(&spec.id);
        let open_port = self.waiting_specs(&spec.id).find_map(|it| way_around(self, it));
        // An instance that has a host waits only for that one.
        let needs_host = spec.has_host_database()
            && self.instances.of(&spec.id).any(|it| it.is_scheduled() && !it.has_state());
        let databases = needs_host.then(|| host_databases::excluded_hosts(self, spec));
        let restored = self.strays.why_held(&spec.id).map(Blocker::Restored).into_iter();
        restored
            .chain(secret)
            .chain(open_port.map(Blocker::OpenPort))
            .chain(lacks_space.then_some(Blocker::Space))
            .chain(unsupported)
            .chain(absent)
            .chain(volumes)
            .chain(self.volume_blockers(now, &spec.id))
            .chain(databases.into_iter().flatten().map(Blocker::Database))
            .chain(vacancies)
            .take(BLOCKERS_MAX)
            .collect()
    }
}
