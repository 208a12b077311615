//! Whether an app or pod is as requested, and why not. Pages show this, and commands read it from `/v2/statuses`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_api::apps::{Details, Task, TurnedDown};
use meros_api::offers::Explanation;
use meros_api::reason::{Explained, Misfit, Obstacle, Reason, counted};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::health::HealthCheck;
use meros_marathon_core::instances::{Condition, Instance};
use meros_marathon_core::launch_queue::QueueItem;
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::offers::explain::{AGENTS_MAX, NoMatch};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_proto::phrase::NOT_LAUNCHED;
use meros_proto::time::Timestamp;

use super::context::Api;
use super::status;

const BLOCKERS_SHOWN: usize = 10;
/// The master is asked only about instances that have waited so long.
const USUAL_WAIT: Duration = Duration::from_secs(1);

/// Explains many apps without searching the queue for each.
pub(super) struct Explainer<'a> {
    view: &'a View,
    now: Timestamp,
    /// What the master says of Marathon's offers.
    offers: Option<&'a Explanation>,
    queue: BTreeMap<&'a str, &'a QueueItem>,
}

/// What the master says of offers, if the app `id` or one within it lacks them.
pub(super) async fn ask_master(api: &Api, view: &View, id: &PathId) -> Option<Arc<Explanation>> {
    let mut own = view.queue.iter().filter(|item| item.app.id == *id || item.app.id.is_within(id));
    if !own.any(|item| lacks_offers(item, api.term.now())) {
        return None;
    }
    Some(api.term.master.why().await)
}

/// Whether the master may know better than Marathon why the instances of `item` wait.
fn lacks_offers(item: &QueueItem, now: Timestamp) -> bool {
    item.count > 0 && time_to_next_try(item, now).is_none() && item.since + USUAL_WAIT <= now
}

impl<'a> Explainer<'a> {
    pub(super) fn new(view: &'a View, now: Timestamp, offers: Option<&'a Explanation>) -> Self {
        let queue = view.queue.iter().map(|item| (item.app.id.as_str(), item)).collect();
        Self { view, now, offers, queue }
    }

    pub(super) fn details(&self, app: &RunSpec) -> Details {
        let queued = self.queue.get(app.id.as_str()).copied();
        let instances = || self.view.instances_of(&app.id);
        let completed = instances().filter(|it| it.is_complete()).count() as u64;
        let given_up = instances().filter(|it| it.has_given_up()).count() as u64;
        let (tasks, obstacles) = self.tasks(app);
        let serving = tasks.iter().filter(|task| task.serves).count() as u64;
        let (wanted, is_as_requested) = if app.global && app.instances > 0 {
            let wanted = tasks.len() as u64 + completed + given_up + queued.map_or(0, vacancies);
            (wanted, queued.is_none() && given_up == 0 && serving == tasks.len() as u64)
        } else {
            (app.instances.into(), serving + completed >= app.instances.into())
        };

        let mut reasons = Vec::from_iter(giving_up(app, given_up).map(Explained::from));
        let update = self.view.progress_of(app).and_then(|progress| progress.waits_for);
        reasons.extend(update.map(|why| Reason::Update { why }.into()));
        reasons.extend(queued.into_iter().flat_map(|item| self.waits(item)));
        let of_tasks =
            obstacles.into_iter().map(|(obstacle, count)| Reason::Tasks { count, obstacle });
        let failure = self.last_failure(app).filter(|_| !is_as_requested);
        reasons.extend(of_tasks.chain(failure).map(Explained::from));
        // In a back-off, and beyond a quota, the last offers show nothing that a user could mend.
        let have_offers_failed =
            reasons.iter().any(|one| matches!(one.reason, Reason::NoAgentFits { .. }));
        let specs = || app.containers().iter().map(|container| &container.task).chain([app]);
        Details {
            is_as_requested,
            wanted,
            waiting: queued.map_or(0, |item| item.count),
            completed,
            may_give_up: app.can_give_up(),
            images: specs()
                .filter_map(|it| Some(it.container.as_ref()?.image()?.to_owned()))
                .collect(),
            disk: specs().map(|spec| spec.disk).sum(),
            requirements: requirements(app),
            next_try_in_seconds: queued
                .and_then(|item| time_to_next_try(item, self.now))
                .map(|left| left.as_secs().max(1)),
            turned_down: queued.filter(|_| have_offers_failed).map(turned_down).unwrap_or_default(),
            tasks,
            reasons,
        }
    }

    /// Also counts what keeps them from being up. An ended task stands for an instance's persistent volumes.
    fn tasks(&self, app: &RunSpec) -> (Vec<Task>, BTreeMap<Obstacle, usize>) {
        let unready = self.view.readiness_of(&app.id).filter(|result| !result.ready);
        let unready = BTreeMap::from_iter(unready.map(|result| (&result.task, &result.name)));
        let partition = app.ordered.as_ref().map_or(0, |ordered| ordered.partition);
        let (mut tasks, mut obstacles) = (Vec::new(), BTreeMap::new());
        for instance in self.view.instances_of(&app.id) {
            let Some(mut shown) = listed(instance) else { continue };
            if let Some(task) = &instance.task {
                let not_ready = || Some(Obstacle::NotReady((*unready.get(&task.id)?).clone()));
                let own = obstacle(instance).or_else(not_ready);
                shown.is_current = instance.spec.version >= app.revision();
                // The numbers below a partition are meant to keep their revision.
                shown.is_outdated =
                    !shown.is_current && shown.number.is_none_or(|it| it >= partition);
                shown.is_alive =
                    task.condition == Condition::Running && failed_check(instance).is_none();
                shown.serves = !shown.is_outdated && own.is_none();
                if let Some(found) = shown.is_outdated.then_some(Obstacle::EarlierVersion).or(own) {
                    *obstacles.entry(found).or_default() += 1;
                }
            }
            tasks.push(shown);
        }
        (tasks, obstacles)
    }

    /// Why the instances of `item` aren't launched.
    fn waits(&self, item: &QueueItem) -> Vec<Explained> {
        let mut reasons =
            Vec::from_iter(item.blockers.iter().take(BLOCKERS_SHOWN).map(Blocker::reason));
        reasons.extend((item.blockers.len() > BLOCKERS_SHOWN).then_some(Reason::MoreAgents));
        if item.count == 0 {
            return reasons.into_iter().map(Explained::from).collect();
        }
        let needs_no_offer = matches!(
            reasons.first(),
            Some(
                Reason::Secret { .. }
                    | Reason::OpenPort { .. }
                    | Reason::Paused { .. }
                    | Reason::StoreLimit
            )
        );
        if !needs_no_offer {
            reasons.insert(0, of_offers(item, self.now));
        }
        if let Some(offers) = self.offers.filter(|_| lacks_offers(item, self.now)) {
            offers.complete(item.app.id.as_str(), &mut reasons);
        }
        let mut all = Vec::from_iter(reasons.into_iter().map(Explained::from));
        let instances = counted(item.count as u64, "instance");
        all[0].message.insert_str(0, &format!("{instances} to start: "));
        all
    }

    fn last_failure(&self, app: &RunSpec) -> Option<Reason> {
        let failure =
            self.view.failures.get(&app.id).filter(|_| status::has_failed(self.view, app))?;
        Some(Reason::LastFailure {
            app: app.id.to_string(),
            why: failure.message.clone(),
            unstarted_on: NOT_LAUNCHED.begins(&failure.message).then(|| failure.host.clone()),
        })
    }
}

/// A pod's instance is shown as the task of its first container.
fn listed(instance: &Instance) -> Option<Task> {
    let agent = instance.agent().filter(|_| instance.task.is_some() || instance.has_data())?;
    let task = instance.task.as_ref();
    let id = task.map(|task| task.containers.first().map_or(&task.id, |container| &container.id));
    let state = task.map_or(Condition::Killed, |task| task.condition).task_state();
    Some(Task {
        id: id.cloned().unwrap_or_else(|| instance.id.task(instance.incarnation)).to_string(),
        state: state.as_str_name().to_owned(),
        host: agent.hostname.to_string(),
        agent_id: agent.id.to_string(),
        ports: task.map(|task| task.ports.clone()).unwrap_or_default(),
        started_at: task.and_then(|task| task.started_at).map(|at| at.to_string()),
        number: instance.number(),
        ..Task::default()
    })
}

fn obstacle(instance: &Instance) -> Option<Obstacle> {
    let (task, spec) = (instance.task.as_ref()?, &instance.spec);
    if task.condition.ignores_kills() {
        let (host, agent_id) = (task.agent.hostname.to_string(), task.agent.id.to_string());
        return Some(Obstacle::Unreachable { host, agent_id });
    }
    if task.condition != Condition::Running {
        return Some(Obstacle::State(task.condition.task_state().as_str_name().to_owned()));
    }
    if let Some(cause) = failed_check(instance) {
        return Some(Obstacle::Unhealthy(cause.to_owned()));
    }
    if instance.awaits_image_check() {
        return Some(Obstacle::AwaitsImageCheck);
    }
    let longest = |span: fn(&HealthCheck) -> Duration| {
        let of_pod = spec.containers().iter().flat_map(|container| &container.task.health_checks);
        spec.health_checks.iter().chain(of_pod).map(span).max().unwrap_or_default().as_secs()
    };
    (instance.health_checks() > 0 && instance.healthy().is_none()).then(|| Obstacle::AwaitsChecks {
        delay: longest(|check| check.delay),
        interval: longest(|check| check.interval),
        grace_period: longest(|check| check.grace_period),
    })
}

/// Why a health check has failed.
fn failed_check(instance: &Instance) -> Option<&str> {
    let mut records = instance.task.iter().flat_map(|task| &task.health);
    let failed = records.find(|record| record.is_known() && !record.is_alive())?;
    let cause = failed.last_failure_cause.as_deref().filter(|cause| !cause.is_empty());
    Some(cause.unwrap_or("a health check failed"))
}

fn giving_up(app: &RunSpec, instances: u64) -> Option<Reason> {
    let reason =
        || Reason::GivenUp { app: app.id.to_string(), instances, policy: app.restart_limit() };
    (instances > 0).then(reason)
}

/// The agents that await an instance of a global app, and have no old one.
fn vacancies(item: &QueueItem) -> u64 {
    let outdated = item.blockers.iter().filter(|blocker| matches!(blocker, Blocker::Outdated(_)));
    item.count.saturating_sub(outdated.count()) as u64
}

fn time_to_next_try(item: &QueueItem, now: Timestamp) -> Option<Duration> {
    let until = item.delay.map(|delay| delay.until).filter(|until| *until > now)?;
    Some(Duration::from_secs_f64(until.as_secs_f64() - now.as_secs_f64()))
}

fn of_offers(item: &QueueItem, now: Timestamp) -> Reason {
    let lines = item.stats.last_offers().into_iter().filter(|line| line.declined > 0);
    let agents =
        Vec::from_iter(lines.map(|line| (line.declined as usize, misfit(item, line.reason))));
    if time_to_next_try(item, now).is_some() {
        Reason::Delayed
    } else if agents.is_empty() {
        Reason::NoOffers { role: item.app.role.to_string() }
    } else {
        let sample = (item.stats.last_unused.len() == AGENTS_MAX).then_some(AGENTS_MAX);
        Reason::NoAgentFits { agents, sample }
    }
}

fn turned_down(item: &QueueItem) -> Vec<TurnedDown> {
    let all = item.stats.last_unused.values().map(|unused| {
        let (agent, free) = (&unused.offer.agent, &unused.offer.resources);
        TurnedDown {
            agent_id: agent.id.to_string(),
            host: agent.hostname.to_string(),
            cpus: free.cpus().as_f64(),
            mem: free.mem().as_f64(),
            disk: free.disk().as_f64(),
            why: unused.reasons.iter().map(|reason| misfit(item, *reason).to_string()).collect(),
        }
    });
    all.collect()
}

fn misfit(item: &QueueItem, reason: NoMatch) -> Misfit {
    let has = |is_meant: fn(&Blocker) -> bool| item.blockers.iter().any(is_meant);
    let lacks = |resource: &str| Misfit::Lacks(resource.to_owned());
    match reason {
        NoMatch::UnfulfilledRole => Misfit::OtherRole,
        NoMatch::UnfulfilledConstraint if has(|it| matches!(it, Blocker::Unsupported { .. })) => {
            Misfit::UnsupportedOrConstraints
        }
        NoMatch::UnfulfilledConstraint => Misfit::Constraints,
        NoMatch::NoCorrespondingReservationFound
            if has(|it| matches!(it, Blocker::NamedVolume { .. } | Blocker::Volume { .. })) =>
        {
            Misfit::Volume
        }
        NoMatch::NoCorrespondingReservationFound => Misfit::Reservation,
        NoMatch::AgentMaintenance => Misfit::Maintenance,
        NoMatch::InsufficientCpus => lacks("cpus"),
        NoMatch::InsufficientMemory => lacks("mem"),
        NoMatch::InsufficientDisk => lacks("disk"),
        NoMatch::InsufficientGpus => lacks("gpus"),
        NoMatch::InsufficientPorts => lacks("ports"),
        NoMatch::DeclinedScarceResources => Misfit::KeptForGpus,
    }
}

/// What an agent must have besides room, in words.
fn requirements(app: &RunSpec) -> Vec<String> {
    let constraints = app.constraints.iter().map(|constraint| {
        let words = [constraint.field.as_str(), constraint.operator.as_str()].into_iter();
        Vec::from_iter(words.chain(constraint.value.as_deref())).join(" ")
    });
    let affinities = app.placement.affinities.iter().filter(|rule| rule.is_required).map(|rule| {
        let how = if rule.is_anti { "away from" } else { "near" };
        format!("a place {how} {} (by {})", rule.app, rule.field.as_deref().unwrap_or("agent"))
    });
    constraints.chain(affinities).collect()
}
