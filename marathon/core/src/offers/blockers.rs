//! What keeps instances from starting, as far as offers don't show it.

use meros_placement::Agent;
use meros_proto::ids::TaskId;
use meros_proto::time::{Now, Timestamp};
use meros_service_core::AgentState;

use super::affinity::{location, own_relations};
use super::vacancies::Cause;
use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::state::Marathon;

/// The number of blockers that are shown for an app.
const BLOCKERS_MAX: usize = 100;

/// One reason why an instance waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// An instance can run only on the agent with its data.
    Volume {
        /// That agent.
        agent: Agent,
        /// `None`: the master doesn't know the agent, or doesn't list its agents.
        state: Option<AgentState>,
        /// The instance's last task, by which it can be wiped.
        task: TaskId,
    },
    /// An agent has no room for the instance of a global app.
    Full(Agent),
    /// An agent keeps an old instance of a global app, because it has no room for the new one.
    Outdated(Agent),
    /// A global app has failed on an agent, and is started there again at this time.
    Backoff(Agent, Timestamp),
    /// The app must run near this one, which has no instance on any agent.
    Absent(PathId),
}

impl Marathon {
    pub(crate) fn blockers(&self, now: Now, spec: &RunSpec) -> Vec<Blocker> {
        let waiting = self.instances.waiting(&spec.id).filter(|_| spec.is_resident());
        let waiting = waiting.into_iter().flat_map(|all| all.values().flatten());
        let volumes = waiting.filter_map(|id| {
            let instance = self.instances.get(id).filter(|instance| instance.has_data())?;
            let agent = instance.agent()?.clone();
            let state = self.agent_state(&agent.id);
            Some(Blocker::Volume { agent, state, task: id.task(instance.incarnation) })
        });
        let vacancies = self.vacancies.of(&spec.id).filter_map(|vacancy| {
            let agent = vacancy.agent.clone();
            match vacancy.cause {
                Cause::Full => Some(Blocker::Full(agent)),
                Cause::Outdated => Some(Blocker::Outdated(agent)),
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
        absent.chain(volumes).chain(vacancies).take(BLOCKERS_MAX).collect()
    }
}
