//! Keeps an update of an app without checks from counting a new instance before that listens and has stayed up.
//!
//! A new instance has to listen only if one of the stable revision does. So neither a port that nothing uses nor one
//! that Marathon can't reach holds an update up. Marathon's own clients keep its rules, since a port is awaited only
//! if a setting of Meros leads to it.
//!
//! Nothing of it is stored: a new leader probes again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::cluster_version::Gate;
use meros_proto::labels::{ENV_PREFIX, PUBLISH, PUBLISH_LOCAL};
use meros_proto::phrase::NOT_LAUNCHED;
use meros_proto::spans;
use meros_proto::time::{Mono, Now};

use crate::apps::{Protocol, RunSpec};
use crate::health::probing::{ProbeKey, ProbeKind};
use crate::health::{self, Probe, ProbeOutcome, ProbeTarget};
use crate::instances::{Condition, Instance, InstanceId};
use crate::output::Effect;
use crate::ports;
use crate::state::{Marathon, Out};

/// How long a new instance must stay up, unless the rollout has a delay.
pub(super) const STAYS_UP: Duration = Duration::from_secs(5);
/// How long a new instance may take to listen, unless the rollout has a deadline.
const LISTEN_LIMIT: Duration = Duration::from_mins(5);
/// An update without a rollout fails when the tasks of one new instance have ended so often.
const CRASHES_MAX: u32 = 3;
const PROBE_PAUSE: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Of many ports, and of many old instances, the first ones are probed.
const PROBED_MAX: usize = 4;

/// What is seen of the ports during one update.
#[derive(Debug, Default)]
pub(super) struct PortWatch {
    baseline: Baseline,
    /// By instance, the number of the task that listens.
    listening: BTreeMap<InstanceId, u32>,
    attempts: BTreeMap<InstanceId, Attempt>,
    /// How many of the new instances that are up may count.
    pub(super) confirmed: usize,
    pub(super) next_probe: Option<Mono>,
    pub(super) failure: Option<String>,
}

/// Whether the stable revision listens.
#[derive(Debug, Default, PartialEq, Eq)]
enum Baseline {
    #[default]
    Unasked,
    /// These probes have no answer yet.
    Asked(BTreeSet<ProbeKey>),
    Listens,
    Silent,
}

/// How long a new instance has been trying.
#[derive(Debug)]
struct Attempt {
    first_task: u32,
    /// Since when it has been running without listening.
    silent_since: Option<Mono>,
}

impl RunSpec {
    /// The positions of the ports that an update waits for.
    fn awaited_ports(&self) -> Vec<u32> {
        // The commands of Meros set this label on containers with a network of their own.
        let is_of_commands = self.labels.contains_key(ENV_PREFIX);
        let routed = Vec::from_iter(self.routes.iter().filter_map(|rule| self.position_of(rule)));
        let all = (0..).zip(self.port_requests());
        let tcp = all.filter(|(_, port)| port.protocol != Protocol::Udp).enumerate();
        let awaited = tcp.filter(|(among_tcp, (_, port))| {
            routed.contains(among_tcp)
                || [PUBLISH, PUBLISH_LOCAL].iter().any(|label| port.labels.contains_key(*label))
                || is_of_commands && !self.port_mappings().is_empty()
        });
        awaited.map(|(_, (position, _))| position).take(PROBED_MAX).collect()
    }
}

impl PortWatch {
    /// The instances get their time and their restarts again.
    pub(super) fn forgive(&mut self) {
        self.attempts.clear();
        self.failure = None;
    }

    fn is_confirmed(&self, instance: &Instance) -> bool {
        self.baseline == Baseline::Silent
            // Its image has a health check.
            || instance.health_checks() > 0
            || instance.is_complete()
            || self.listening.get(&instance.id) == Some(&instance.incarnation)
    }

    /// Returns how often the tasks of a new instance have ended, and for how long its task has been silent.
    fn note(&mut self, now: Mono, instance: &Instance, is_silent: bool) -> (u32, Duration) {
        let first = Attempt { first_task: instance.incarnation, silent_since: None };
        let attempt = self.attempts.entry(instance.id.clone()).or_insert(first);
        attempt.silent_since = is_silent.then(|| attempt.silent_since.unwrap_or(now));
        let silence = attempt.silent_since.map(|since| now.since(since)).unwrap_or_default();
        (instance.incarnation.saturating_sub(attempt.first_task), silence)
    }
}

/// Probes the ports of an open update, and tells its watch how many new instances may count.
pub(super) fn watch_ports(marathon: &mut Marathon, now: Now, target: &Arc<RunSpec>, out: &mut Out) {
    let known = marathon.reconciler.open_watch(&target.id).and_then(|watch| watch.ports.take());
    let awaited = ports_to_await(marathon, target);
    if awaited.is_empty() {
        return;
    }
    let mut ports = known.unwrap_or_default();
    if ports.baseline == Baseline::Unasked {
        ports.baseline = probe_stable(marathon, target, out);
    }
    let silent = review_new(marathon, now, target, &mut ports);
    if silent.is_empty() {
        ports.next_probe = None;
    } else if ports.next_probe.is_none_or(|due| due <= now.mono) {
        ports.next_probe = Some(now.mono + PROBE_PAUSE);
        for instance in &silent {
            probe_ports(marathon, instance, &awaited, out);
        }
    }
    marathon.reconciler.watch(&target.id, 0).ports = Some(ports);
}

/// A probe of a port was answered.
pub(crate) fn port_probed(marathon: &mut Marathon, asked: &ProbeKey, outcome: &ProbeOutcome) {
    let app = asked.instance.app();
    let watch = marathon.reconciler.open_watch(app);
    let Some(ports) = watch.and_then(|watch| watch.ports.as_mut()) else { return };
    let listens = *outcome == ProbeOutcome::Healthy;
    if listens {
        ports.listening.insert(asked.instance.clone(), asked.incarnation);
    }
    if let Baseline::Asked(open) = &mut ports.baseline
        && open.remove(asked)
        && (listens || open.is_empty())
    {
        ports.baseline = if listens { Baseline::Listens } else { Baseline::Silent };
    } else if !listens {
        return;
    }
    marathon.mark(app);
}

/// None, unless the update replaces a stable revision of an app that has no checks.
fn ports_to_await(marathon: &Marathon, target: &RunSpec) -> Vec<u32> {
    // A new leader doesn't know the cluster's version at once.
    let is_on = !marathon.objects.is_known()
        || marathon.objects.table().cluster_version().allows(Gate::LISTENING_UPDATES);
    let applies = is_on
        && target.health_checks.is_empty()
        && target.readiness_checks.is_empty()
        // Its members may listen only once they have found each other.
        && target.ordered.is_none()
        && !marathon.reconciler.of(&target.id).needs_no_proof(target);
    if applies { target.awaited_ports() } else { Vec::new() }
}

fn probe_stable(marathon: &mut Marathon, target: &Arc<RunSpec>, out: &mut Out) -> Baseline {
    let stable = Arc::clone(marathon.stable_of(target));
    let serving = marathon.instances.of(&target.id).filter(|instance| {
        instance.counts()
            && instance.spec.revision() == stable.revision()
            && instance.condition() == Condition::Running
    });
    let (awaited, mut open) = (stable.awaited_ports(), BTreeSet::new());
    for instance in Vec::from_iter(serving.take(PROBED_MAX).cloned()) {
        open.extend(probe_ports(marathon, &instance, &awaited, out));
    }
    if open.is_empty() { Baseline::Silent } else { Baseline::Asked(open) }
}

/// Counts the new instances that are confirmed, and looks for a failure. Returns those that have yet to listen.
fn review_new(
    marathon: &Marathon,
    now: Now,
    target: &RunSpec,
    ports: &mut PortWatch,
) -> Vec<Arc<Instance>> {
    let policy = marathon.reconciler.of(&target.id).policy(target);
    // Marathon keeps trying to launch a task, and a corrected change replaces such an update anyway.
    let last_failure = marathon.failures.get(&target.id);
    let fails_to_launch = last_failure.is_some_and(|last| NOT_LAUNCHED.begins(&last.message));
    let is_new = |instance: &&Arc<Instance>| instance.spec.version >= target.revision();
    let mut silent = Vec::new();
    ports.confirmed = 0;
    for instance in marathon.instances.of(&target.id).filter(is_new).filter(|it| it.counts()) {
        let (is_up, is_confirmed) = (health::is_up(instance), ports.is_confirmed(instance));
        let is_silent = is_up && !is_confirmed;
        ports.confirmed += usize::from(is_up && is_confirmed);
        silent.extend(is_silent.then(|| Arc::clone(instance)));
        if instance.task.is_none() {
            continue;
        }
        let (crashes, silence) = ports.note(now.mono, instance, is_silent);
        if crashes >= CRASHES_MAX && policy.is_none() && !fails_to_launch {
            ports.failure = Some(format!("a new instance has failed {crashes} times"));
        } else if silence >= LISTEN_LIMIT
            && policy.is_none_or(|policy| policy.progress_deadline.is_none())
        {
            let limit = spans::text(LISTEN_LIMIT);
            ports.failure = Some(format!("a new instance has not listened within {limit}"));
        }
    }
    silent
}

/// Returns the probes that are under way afterwards.
fn probe_ports(
    marathon: &mut Marathon,
    instance: &Instance,
    awaited: &[u32],
    out: &mut Out,
) -> Vec<ProbeKey> {
    let (Some(task), mut all) = (&instance.task, Vec::new()) else { return Vec::new() };
    for &at in awaited {
        let Ok((host, port)) = ports::address_of_nth(&instance.spec, task, at as usize) else {
            continue;
        };
        let asked = ProbeKey {
            instance: instance.id.clone(),
            incarnation: instance.incarnation,
            at,
            what: ProbeKind::Port,
        };
        if marathon.probes.under_way(&asked) == 0 {
            let id = marathon.probes.ask(asked.clone());
            let target = ProbeTarget::Listener { host: host.to_owned(), port };
            out.effect(Effect::Probe(Probe { id, target, timeout: PROBE_TIMEOUT }));
        }
        all.push(asked);
    }
    all
}
