//! The runs that wait for offers: by priority, then those of the user who has used less, then the oldest first. A run
//! that doesn't fit an offer lets later ones pass.
//!
//! Runs with equal needs form a class, which is compared with an offer once. So the work for an
//! offer grows with the number of different needs, not with the number of runs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use meros_api::reason::{Misfit, Reason};
use meros_placement::{
    Agent, Constraint, HostPort, Offer, Operator, ResourceNeeds, Rules, RuntimeNeeds, Shortage,
    TakenResources, ignores_gpus, strands_gpus,
};
use meros_proto::extension::{Feature, Gang, Terms};
use meros_proto::ids::AgentId;
use meros_proto::resources::{Name, Resources, Scalar};
use meros_proto::time::{Mono, Timestamp};
use meros_service_core::{
    AgentFeed, Call, DemandReporter, Qualifying, VolumePlace, VolumeUse, Waiting,
};
use rand::rngs::StdRng;

use crate::Millis;
use crate::loads::Loads;
use crate::roles::Roles;
use crate::run::{RunId, RunInfo};
use crate::shares::{Shares, User};
use crate::spec::JobSpec;
use crate::task_info::runtime_needs;

/// A revive makes the master offer every agent again.
const REVIVE_INTERVAL: Millis = 20;
/// The agents whose reasons a class remembers.
const REJECTIONS_MAX: usize = 1_000;

type Rank = (Reverse<i32>, RunId);
/// A rank with what the run's user has used.
type Turn = (Reverse<i32>, u64, RunId);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Needs {
    role: String,
    resources: ResourceNeeds,
    constraints: Vec<[String; 3]>,
    runtime: RuntimeNeeds,
    /// Those of the cluster.
    volumes: Vec<VolumeUse>,
    /// A run on every agent has a class of its own.
    pinned_run: Option<RunId>,
    avoided: BTreeSet<AgentId>,
    priority_class: Option<String>,
    /// It has no GPUs, and has to leave room for those that are free.
    yields_to_gpus: bool,
    /// The time limit with its grace period. 0: none.
    duration_ms: u64,
    gang: Option<GangNeeds>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct GangNeeds {
    nodes: usize,
    one_per_agent: bool,
    same: Option<String>,
}

/// Names a class as a demand, after the job that began it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClassKey {
    /// Counts the classes: a job may begin several.
    number: u64,
    job: Arc<str>,
    needs: Arc<Needs>,
}

impl ClassKey {
    pub(crate) fn is_gang(&self) -> bool {
        self.needs.gang.is_some()
    }

    pub(crate) fn has_priority_class(&self) -> bool {
        self.needs.priority_class.is_some()
    }
}

impl fmt::Display for ClassKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.job, self.number)
    }
}

#[derive(Debug)]
struct Class {
    key: ClassKey,
    rules: Rules,
    /// Neither this nor any of its sets is empty.
    runs: BTreeMap<User, BTreeSet<Rank>>,
    /// Why the last offer of an agent didn't fit.
    rejections: BTreeMap<AgentId, (String, Rejection)>,
    /// The place of its next gang at the master: the creation of its oldest run, and later its last launch. So a flood of
    /// gangs takes turns with others.
    ticket: Millis,
    has_launched: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Rejection {
    Resource(Name),
    Constraint(usize),
    Unsupported(String),
    Maintenance,
    Region,
    Volume,
    Avoided,
    KeptForGpus,
}

#[derive(Debug, Default)]
pub(crate) struct LaunchQueue {
    pub(crate) roles: Roles,
    /// The master's.
    region: Option<String>,
    classes: BTreeMap<Arc<Needs>, Class>,
    members: BTreeMap<RunId, (Arc<Needs>, User, Rank)>,
    pub(crate) shares: Shares,
    pub(crate) loads: Loads,
    needs_revive: bool,
    revived_at: Option<Mono>,
    pub(crate) reporter: DemandReporter<ClassKey>,
    last_class: u64,
}

/// One offer while it is being filled.
pub(crate) struct Matching<'a> {
    offer: &'a Offer,
    free: Resources,
    /// All that its agent has, if it has free GPUs.
    total: Option<Resources>,
    now: Millis,
    /// The classes that may still fit, by the turn of their first run.
    candidates: BTreeMap<Turn, Arc<Needs>>,
}

impl LaunchQueue {
    pub(crate) fn new(role: &str) -> Self {
        Self { roles: Roles::new(role), ..Self::default() }
    }

    /// What a job's tasks need of an agent's runtimes.
    pub(crate) fn runtime_needs(&self, spec: &JobSpec) -> RuntimeNeeds {
        runtime_needs(spec).confined(self.roles.granted_networks(&spec.id))
    }

    pub(crate) fn subscribed(&mut self, region: Option<String>) {
        (self.region, self.needs_revive) = (region, true);
        self.roles.resubscribed();
    }

    pub(crate) fn want_revive(&mut self) {
        self.needs_revive = true;
    }

    /// A volume has another agent, or none any more.
    pub(crate) fn review_volumes(&mut self) {
        for class in self.classes.values().filter(|it| !it.key.needs.volumes.is_empty()) {
            self.reporter.touch(&class.key);
            self.needs_revive = true;
        }
    }

    pub(crate) fn add(&mut self, run: &RunInfo, avoided: impl FnOnce() -> BTreeSet<AgentId>) {
        if let Some((needs, ..)) = self.members.get(&run.id) {
            // It may have more or fewer tasks to launch.
            self.classes.get(needs).inspect(|class| self.reporter.touch(&class.key));
            return;
        }
        let task = &run.spec.task;
        let scalars = [
            (Name::Cpus, task.cpus),
            (Name::Mem, task.mem),
            (Name::Disk, task.disk),
            (Name::Gpus, task.gpus.into()),
        ]
        .into_iter()
        .map(|(name, amount)| (name, Scalar::from_f64(amount).unwrap_or(Scalar::MAX)))
        .filter(|(_, amount)| !amount.is_zero())
        .collect();
        let (role, runtime) =
            (self.roles.of_job(&run.spec.id).to_owned(), self.runtime_needs(&run.spec));
        let shares_ports = run.spec.gang.is_some() && task.names_no_network();
        let ports = if shares_ports { vec![HostPort::Any; 2] } else { Vec::new() };
        let resources = ResourceNeeds { scalars, ports, roles: ["*".into(), role.clone()].into() };
        let class = self.classes.entry(Arc::new(Needs {
            role,
            resources,
            constraints: task.constraints.clone(),
            runtime,
            volumes: task.volume_uses(),
            pinned_run: run.spec.every_agent.then_some(run.id),
            avoided: avoided(),
            priority_class: run.spec.priority_class().map(str::to_owned),
            yields_to_gpus: task.gpus == 0
                && !run.spec.every_agent
                && !ignores_gpus(&run.spec.labels),
            duration_ms: task.duration_seconds().map_or(0, |it| (it * 1e3).ceil() as u64),
            gang: run.spec.gang.as_ref().map(|gang| GangNeeds {
                nodes: run.spec.completions as usize,
                // Programs tell ranks apart by the names of their hosts.
                one_per_agent: gang.spread || shares_ports,
                same: gang.same.clone(),
            }),
        }));
        let rank = (Reverse(run.spec.priority), run.id);
        self.members.insert(run.id, (Arc::clone(class.key()), User::of(run), rank));
        let class = class.or_insert_with_key(|needs| {
            self.needs_revive |= needs.gang.is_none();
            self.roles.want(&needs.role);
            self.last_class += 1;
            let job = run.spec.id.as_str().into();
            Class {
                key: ClassKey { number: self.last_class, job, needs: Arc::clone(needs) },
                rules: rules(&task.constraints).needing(needs.runtime.clone()),
                runs: BTreeMap::new(),
                rejections: BTreeMap::new(),
                ticket: run.created_at,
                has_launched: false,
            }
        });
        if !class.has_launched {
            class.ticket = class.ticket.min(run.created_at);
        }
        class.runs.entry(User::of(run)).or_default().insert(rank);
        self.reporter.touch(&class.key);
    }

    pub(crate) fn class_of(&self, run: RunId) -> Option<&ClassKey> {
        Some(&self.classes.get(&self.members.get(&run)?.0)?.key)
    }

    pub(crate) fn remove(&mut self, run: RunId) {
        let Some((needs, user, rank)) = self.members.remove(&run) else { return };
        let Some(class) = self.classes.get_mut(&needs) else { return };
        if class.runs.get_mut(&user).is_some_and(|own| own.remove(&rank) && own.is_empty()) {
            class.runs.remove(&user);
        }
        self.reporter.touch(&class.key);
        if class.runs.is_empty() {
            self.classes.remove(&needs);
            self.roles.release(&needs.role);
        }
    }

    /// Those of `agents` that can run the tasks of `run`, and that its constraints allow.
    pub(crate) fn eligible<'a>(&self, run: &RunInfo, agents: &'a [Agent]) -> Vec<&'a AgentId> {
        let rules = rules(&run.spec.task.constraints).needing(self.runtime_needs(&run.spec));
        agents
            .iter()
            .filter(|agent| exclusion(&rules, agent, self.region.as_deref()).is_none())
            .map(|agent| &agent.id)
            .collect()
    }

    /// Finds the classes that may use `offer`: only its own, if it was held for one.
    /// `has_pinned` says whether a run on every
    /// agent has a task for this one, and `has_volumes` whether a task in a role can use these volumes there.
    pub(crate) fn begin<'a>(
        &mut self,
        (offer, total): (&'a Offer, Option<&Resources>),
        (time, now): (Timestamp, Millis),
        has_pinned: impl Fn(RunId) -> bool,
        has_volumes: impl Fn(&str, &[VolumeUse]) -> bool,
    ) -> Matching<'a> {
        let is_in_maintenance =
            offer.maintenance.is_some_and(|window| window.is_on(time, Duration::ZERO));
        let mut candidates = BTreeMap::new();
        let held_for = offer.held_for.as_deref().and_then(|id| self.reporter.held_for(id));
        for (needs, class) in &mut self.classes {
            if needs.gang.is_some()
                || !self.roles.fits(&needs.role, &offer.role)
                || needs.pinned_run.is_some_and(|run| !has_pinned(run))
                || held_for.as_ref().is_some_and(|key| *key != class.key)
            {
                continue;
            }
            let rejection = exclusion(&class.rules, &offer.agent, self.region.as_deref())
                .or_else(|| {
                    class
                        .rules
                        .outage(&offer.agent)
                        .map(|why| Rejection::Unsupported(why.to_owned()))
                })
                .or((!has_volumes(&needs.role, &needs.volumes)).then_some(Rejection::Volume))
                .or(is_in_maintenance.then_some(Rejection::Maintenance))
                .or(needs.avoided.contains(&offer.agent.id).then_some(Rejection::Avoided));
            match rejection {
                Some(rejection) => class.reject(offer, rejection),
                None => {
                    candidates.extend(
                        class.first(&self.shares, now).map(|turn| (turn, Arc::clone(needs))),
                    );
                }
            }
        }
        let total =
            (!offer.resources.gpus().is_zero()).then(|| total.unwrap_or(&offer.resources).clone());
        Matching { offer, free: offer.resources.clone(), total, now, candidates }
    }

    /// The first run that fits the rest of the offer, and its resources. The caller launches one
    /// task, and removes the run if it needs no more.
    pub(crate) fn next_fit(
        &mut self,
        matching: &mut Matching<'_>,
        rng: &mut StdRng,
    ) -> Option<(RunId, Resources)> {
        loop {
            let (rank, needs) = matching.candidates.pop_first()?;
            let Some(class) = self.classes.get_mut(&needs) else { continue };
            let first = class.first(&self.shares, matching.now)?;
            if first != rank {
                matching.candidates.insert(first, needs);
                continue;
            }
            match needs.resources.take(&matching.free, rng) {
                Ok(taken)
                    if needs.yields_to_gpus
                        && matching.would_strand_gpus(&self.loads, &taken.resources) =>
                {
                    class.reject(matching.offer, Rejection::KeptForGpus);
                }
                Ok(taken) => {
                    matching.free -= &taken.resources;
                    self.reporter.launched(&class.key);
                    class.rejections.remove(&matching.offer.agent.id);
                    if needs.pinned_run.is_none() {
                        matching.candidates.insert(rank, needs);
                    }
                    return Some((rank.2, taken.resources));
                }
                Err(missing) => {
                    if let Some(Shortage::Resource(name)) =
                        missing.into_iter().find(|it| *it != Shortage::Role)
                    {
                        class.reject(matching.offer, Rejection::Resource(name));
                    }
                }
            }
        }
    }

    /// The class that an offer with this id was held for, if that is one of gangs.
    pub(crate) fn gang_held_for(&mut self, id: &str) -> Option<ClassKey> {
        self.reporter.held_for(id).filter(ClassKey::is_gang)
    }

    /// The first run of a class of gangs, and what it takes of each offer. `None`: the offers don't suit it.
    pub(crate) fn take_gang(
        &mut self,
        key: &ClassKey,
        offers: &[Offer],
        now: Millis,
        rng: &mut StdRng,
    ) -> Option<(RunId, Vec<TakenResources>)> {
        let class = self.classes.get_mut(&key.needs).filter(|it| it.key == *key)?;
        key.needs.gang.as_ref().filter(|it| it.nodes == offers.len())?;
        let take = |offer: &Offer| {
            let is_usable = exclusion(&class.rules, &offer.agent, self.region.as_deref()).is_none();
            key.needs.resources.take(&offer.resources, rng).ok().filter(|_| is_usable)
        };
        let taken = offers.iter().map(take).collect::<Option<_>>()?;
        (class.ticket, class.has_launched) = (now, true);
        Some((class.first(&self.shares, now)?.2, taken))
    }

    /// A master has said what it supports.
    pub(crate) fn begin_reporting(&mut self, features: &[Feature]) {
        self.reporter.subscribed(features, self.classes.values().map(|class| class.key.clone()));
    }

    /// The first run of its class, if that is another.
    pub(crate) fn ahead_of(&self, run: RunId, now: Millis) -> Option<RunId> {
        let (_, _, first) =
            self.classes.get(&self.members.get(&run)?.0)?.first(&self.shares, now)?;
        (first != run).then_some(first)
    }

    /// The runs of a class; none if it has ended.
    pub(crate) fn runs_of(&self, key: &ClassKey) -> impl Iterator<Item = RunId> + use<'_> {
        let class = self.classes.get(&key.needs).filter(|class| class.key == *key);
        class.into_iter().flat_map(|class| class.runs.values().flatten()).map(|(_, run)| *run)
    }

    /// A class as a demand for `count` tasks.
    pub(crate) fn describe(
        &self,
        key: &ClassKey,
        count: usize,
        feed: &AgentFeed,
        place: &VolumePlace,
    ) -> Option<Waiting> {
        let (needs, class, region) =
            (&key.needs, self.classes.get(&key.needs)?, self.region.as_deref());
        let agents = match needs.constraints.is_empty()
            && (!needs.yields_to_gpus || feed.with_gpus().is_empty())
            && needs.avoided.is_empty()
            && *place == VolumePlace::Anywhere
            && region.is_none()
            && feed.refusals(&needs.runtime).is_empty()
            && feed.outages(&needs.runtime).is_empty()
        {
            true => Qualifying::default(),
            false => Qualifying::those(feed, |agent| {
                place.allows(agent)
                    && exclusion(&class.rules, agent, region).is_none()
                    && class.rules.outage(agent).is_none()
                    && !needs.avoided.contains(&agent.id)
                    && !needs.always_strands_gpus(feed, &agent.id)
            }),
        };
        let gang = needs.gang.as_ref().map(|it| Gang {
            ticket: class.ticket.unsigned_abs(),
            same: it.same.clone().unwrap_or_default(),
        });
        Some(Waiting {
            role: needs.role.clone(),
            count: needs.gang.as_ref().map_or(count, |it| it.nodes),
            needs: needs.resources.clone(),
            priority_class: needs.priority_class.clone(),
            agents,
            one_per_agent: needs.gang.as_ref().is_some_and(|it| it.one_per_agent),
            is_delayed: false,
            terms: Terms { duration_ms: needs.duration_ms, gang },
        })
    }

    /// The call that turns offers on, if one is needed.
    ///
    /// # Errors
    /// A revive has to wait this long.
    pub(crate) fn demand(&mut self, now: Mono) -> Result<Option<Call>, Millis> {
        if self.classes.is_empty() || !self.needs_revive {
            return Ok(None);
        }
        let wait =
            self.revived_at.map_or(0, |at| REVIVE_INTERVAL - now.since(at).as_millis() as Millis);
        if wait > 0 {
            return Err(wait);
        }
        (self.needs_revive, self.revived_at) = (false, Some(now));
        Ok(Some(self.roles.revive()))
    }

    /// Why a queued run has no offer.
    pub(crate) fn explain(&self, run: RunId, feed: &AgentFeed) -> Reason {
        let class =
            self.members.get(&run).and_then(|(needs, ..)| self.classes.get_key_value(needs));
        if let Some((needs, gang)) =
            class.and_then(|(needs, _)| Some((needs, needs.gang.as_ref()?)))
        {
            if !self.reporter.has_gangs() {
                return Reason::NoGangs;
            }
            let kept = feed.with_gpus().iter().filter(|it| needs.always_strands_gpus(feed, it));
            let (nodes, one_per_agent) = (gang.nodes, gang.one_per_agent);
            return Reason::NoRoomForGang { nodes, one_per_agent, kept_for_gpus: kept.count() };
        }
        let Some((needs, class)) = class.filter(|(_, class)| !class.rejections.is_empty()) else {
            let role = class.map_or(self.roles.own(), |(needs, _)| &needs.role);
            return Reason::NoOffers { role: role.to_string() };
        };
        let mut counts = BTreeMap::<_, usize>::new();
        class.rejections.values().for_each(|(_, why)| *counts.entry(why).or_default() += 1);
        let agents = counts.into_iter().map(|(why, count)| (count, why.misfit(needs))).collect();
        Reason::NoAgentFits { agents, sample: None }
    }

    /// The same for each agent.
    pub(crate) fn rejections(&self, run: RunId) -> Vec<RejectedAgent> {
        let Some((needs, ..)) = self.members.get(&run) else { return Vec::new() };
        let all = self.classes.get(needs).into_iter().flat_map(|class| &class.rejections);
        all.map(|(id, (host, why))| RejectedAgent {
            id: id.clone(),
            host: host.clone(),
            reason: why.misfit(needs),
        })
        .collect()
    }
}

/// An agent whose last offer didn't fit a run.
pub struct RejectedAgent {
    pub id: AgentId,
    pub host: String,
    pub reason: Misfit,
}

impl Rejection {
    fn misfit(&self, needs: &Needs) -> Misfit {
        match self {
            Self::Resource(name) => Misfit::Lacks(name.to_string()),
            Self::Constraint(at) => Misfit::Constraint(needs.constraints[*at].join(" ")),
            Self::Unsupported(why) => Misfit::Unsupported(why.clone()),
            Self::Maintenance => Misfit::Maintenance,
            Self::Avoided => Misfit::Avoided,
            Self::KeptForGpus => Misfit::KeptForGpus,
            Self::Volume => Misfit::Volume,
            Self::Region => Misfit::Region,
        }
    }
}

impl Needs {
    /// Whether one such task takes too much of an agent whose GPUs are all free.
    fn always_strands_gpus(&self, feed: &AgentFeed, agent: &AgentId) -> bool {
        let amount = |name| {
            self.resources.scalars.iter().find(|it| it.0 == name).map_or(0.0, |it| it.1.as_f64())
        };
        let used = [amount(Name::Cpus), amount(Name::Mem)];
        self.yields_to_gpus
            && feed.get(agent).is_some_and(|it| strands_gpus(&it.total, it.total.gpus(), used))
    }
}

impl Matching<'_> {
    fn would_strand_gpus(&self, loads: &Loads, taken: &Resources) -> bool {
        self.total.as_ref().is_some_and(|total| {
            let [cpus, mem] = loads.on(self.offer.agent.id.as_str());
            let used = [cpus + taken.cpus().as_f64(), mem + taken.mem().as_f64()];
            strands_gpus(total, self.free.gpus(), used)
        })
    }
}

impl Class {
    fn first(&self, shares: &Shares, now: Millis) -> Option<Turn> {
        let firsts = self.runs.iter().filter_map(|(user, own)| Some((user, own.first()?)));
        firsts.map(|(user, (priority, run))| (*priority, shares.used_by(user, now), *run)).min()
    }

    fn reject(&mut self, offer: &Offer, why: Rejection) {
        self.rejections.insert(offer.agent.id.clone(), (offer.agent.hostname.to_string(), why));
        if self.rejections.len() > REJECTIONS_MAX {
            self.rejections.pop_first();
        }
    }
}

fn exclusion(rules: &Rules, agent: &Agent, region: Option<&str>) -> Option<Rejection> {
    let broken = rules.broken(agent, &rules.neighbours(std::iter::empty()));
    broken
        .map(Rejection::Constraint)
        .or_else(|| rules.unsupported(agent).map(Rejection::Unsupported))
        .or(rules.is_too_remote(agent, region).then_some(Rejection::Region))
}

fn rules(constraints: &[[String; 3]]) -> Rules {
    let constraint = |[field, operator, value]: &[String; 3]| {
        Some(Constraint {
            field: field.clone(),
            operator: Operator::parse(operator)?,
            value: Some(value.clone()),
        })
    };
    Rules::of(&constraints.iter().filter_map(constraint).collect::<Vec<_>>())
}
