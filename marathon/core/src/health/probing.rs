//! When instances are asked whether they work: a timer for each check of each running one.
//!
//! The first time soon after it runs, then once each interval, for as long as it runs and is to
//! run. A check whose answers don't come back is not asked ever more often: as many questions may
//! be under way as fit into its timeout.
//!
//! Gateways hold requests for an autoscaled app until an instance is ready. So its new instances
//! are checked every 25 ms at first, and then after a twentieth of their age, within the check's
//! grace period.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::Now;

use super::checks::{HealthCheck, HealthCheckKind};
use super::probe::{Probe, ProbeId, ProbeTarget};
use crate::apps::RunSpec;
use crate::instances::{Condition, Goal, Instance, InstanceId, Task};
use crate::output::Effect;
use crate::ports::{self, Unreachable};
use crate::state::{Marathon, Out};
use crate::timers::Timer;

/// The longest time from the start of a task to its first health check.
const FIRST_WITHIN: Duration = Duration::from_secs(5);
/// The shortest interval of a health check.
const LEAST_INTERVAL: Duration = Duration::from_secs(1);

/// The shortest pause between the checks of a starting instance of an autoscaled app.
const EAGER_PAUSE_MIN: Duration = Duration::from_millis(25);

/// Probes that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    last: u64,
    asked: BTreeMap<ProbeId, ProbeKey>,
    /// How many are under way of each check of each task.
    under_way: BTreeMap<ProbeKey, u128>,
}

/// Identifies a check of a task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProbeKey {
    pub(crate) instance: InstanceId,
    /// The number of the task that was asked.
    pub(crate) incarnation: u32,
    /// The check, by its place among those of its kind.
    pub(crate) at: u32,
    pub(crate) what: ProbeKind,
}

/// The kind of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProbeKind {
    Health,
    Readiness,
    /// Whether something listens on a port, during an update.
    Port,
}

impl Probes {
    /// Notes a question, and names it.
    pub(crate) fn ask(&mut self, asked: ProbeKey) -> ProbeId {
        self.last += 1;
        let id = ProbeId(self.last);
        *self.under_way.entry(asked.clone()).or_default() += 1;
        self.asked.insert(id, asked);
        id
    }

    /// Takes a question out that was answered; none for an answer that nobody waits for.
    pub(super) fn answered(&mut self, id: ProbeId, what: ProbeKind) -> Option<ProbeKey> {
        if self.asked.get(&id)?.what != what {
            return None;
        }
        let asked = self.asked.remove(&id)?;
        if let Some(under_way) = self.under_way.get_mut(&asked) {
            *under_way -= 1;
            if *under_way == 0 {
                self.under_way.remove(&asked);
            }
        }
        Some(asked)
    }

    /// How often the same is asked already.
    pub(crate) fn under_way(&self, asked: &ProbeKey) -> u128 {
        self.under_way.get(asked).copied().unwrap_or(0)
    }
}

impl Marathon {
    /// No check of an instance's task is asked any more.
    pub(crate) fn stop_watching_health(&mut self, instance: &Instance) {
        for (at, _) in (0..).zip(&instance.spec.health_checks) {
            self.timers.cancel(&Timer::HealthCheck(instance.id.clone(), at));
        }
        for (at, _) in (0..).zip(&instance.spec.readiness_checks) {
            self.timers.cancel(&Timer::Readiness(instance.id.clone(), at));
        }
    }

    /// An instance runs: its checks are asked from now on.
    pub(crate) fn watch_health(&mut self, now: Now, instance: &Instance) {
        for (at, check) in (0..).zip(&instance.spec.health_checks) {
            if check.kind.is_run_here() {
                let first = early_check(now, instance, at)
                    .unwrap_or(FIRST_WITHIN)
                    .min(check.interval)
                    .min(FIRST_WITHIN);
                self.timers.set(Timer::HealthCheck(instance.id.clone(), at), now.mono + first);
            }
        }
    }

    /// A check of an instance is to be asked.
    pub(crate) fn health_check_due(&mut self, now: Now, id: &InstanceId, at: u32, out: &mut Out) {
        let Some(instance) = self.instances.get(id).map(Arc::clone) else { return };
        let (Some(task), Some(check)) = (&instance.task, nth(&instance, at)) else { return };
        if task.condition != Condition::Running || instance.goal != Goal::Running {
            return;
        }
        let interval = check.interval.max(LEAST_INTERVAL);
        let pause = early_check(now, &instance, at).map_or(interval, |it| it.min(interval));
        self.timers.set(Timer::HealthCheck(id.clone(), at), now.mono + pause);
        let target = match target(check, &instance.spec, task) {
            Ok(target) => target,
            Err(why) => {
                self.check_failed(now, &instance, at, &why.to_string(), out);
                return;
            }
        };
        let incarnation = instance.incarnation;
        let asked = ProbeKey { instance: id.clone(), incarnation, at, what: ProbeKind::Health };
        let most = check.timeout.as_nanos().div_ceil(interval.as_nanos()).max(1);
        if self.probes.under_way(&asked) < most {
            let id = self.probes.ask(asked);
            out.effect(Effect::Probe(Probe { id, target, timeout: check.timeout }));
        }
    }
}

/// Requests may wait for a new instance of an autoscaled app, so it is asked again after a twentieth of its age.
pub(super) fn eager_pause(now: Now, instance: &Instance) -> Option<Duration> {
    instance.spec.autoscale.as_ref().map(|_| (age(now, instance) / 20).max(EAGER_PAUSE_MIN))
}

/// The same for a health check, while its failures don't count.
fn early_check(now: Now, instance: &Instance, at: u32) -> Option<Duration> {
    let (pause, check) = (eager_pause(now, instance)?, nth(instance, at)?);
    let record = instance.task.as_ref()?.health.get(at as usize);
    let is_starting = record.is_none_or(|it| it.first_success.is_none());
    (is_starting && age(now, instance) + pause < check.grace_period).then_some(pause)
}

fn age(now: Now, instance: &Instance) -> Duration {
    instance.task.as_ref().and_then(|it| it.run_time).map(|it| it.at(now.mono)).unwrap_or_default()
}

/// The health check of an instance with this index.
pub(super) fn nth(instance: &Instance, at: u32) -> Option<&HealthCheck> {
    instance.spec.health_checks.get(usize::try_from(at).ok()?)
}

/// The address and port of a task that a check of Marathon's own asks.
fn target(check: &HealthCheck, spec: &RunSpec, task: &Task) -> Result<ProbeTarget, Unreachable> {
    match &check.kind {
        HealthCheckKind::Http { https, path, port, ignore_1xx } => {
            let (host, port) = ports::address_of(spec, task, *port)?;
            let url = url(*https, host, port, path.as_deref().unwrap_or_default());
            Ok(ProbeTarget::Http { url, ignore_1xx: *ignore_1xx && !https })
        }
        HealthCheckKind::Tcp { port } => {
            let (host, port) = ports::address_of(spec, task, *port)?;
            Ok(ProbeTarget::Tcp { host: host.to_owned(), port })
        }
        _ => Err(Unreachable::NoPort),
    }
}

/// Builds a URL. IPv6 addresses are put in brackets.
pub(super) fn url(https: bool, host: &str, port: u16, path: &str) -> String {
    let scheme = if https { "https" } else { "http" };
    let slash = if path.starts_with('/') { "" } else { "/" };
    match host.contains(':') {
        true => format!("{scheme}://[{host}]:{port}{slash}{path}"),
        false => format!("{scheme}://{host}:{port}{slash}{path}"),
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::time::Timestamp;

    use super::*;
    use crate::health::CheckPort;
    use crate::instances::tests::with_task;

    fn check(kind: HealthCheckKind) -> HealthCheck {
        HealthCheck {
            kind,
            grace_period: Duration::from_secs(300),
            interval: Duration::from_secs(60),
            timeout: Duration::from_secs(20),
            max_consecutive_failures: 3,
            ipv6: false,
            delay: Duration::from_secs(15),
        }
    }

    #[test]
    fn a_check_asks_the_agents_host_on_its_own_port_or_one_of_the_tasks() {
        let instance = with_task("/a", Condition::Running, "h1", Timestamp::default());
        let mut task = instance.task.clone().unwrap();
        task.ports = vec![31_000, 31_001];
        let mut spec = RunSpec::clone(&instance.spec);
        spec.ports.push(spec.ports[0].clone());
        let http = |https, path: Option<&str>, port, ignore_1xx| {
            check(HealthCheckKind::Http { https, path: path.map(str::to_owned), port, ignore_1xx })
        };
        let url = |url: &str, ignore_1xx| Ok(ProbeTarget::Http { url: url.into(), ignore_1xx });
        let (first, second, third) =
            (CheckPort::Index(0), CheckPort::Index(1), CheckPort::Index(2));
        for (check, expected) in [
            (http(false, None, first, false), url("http://h1:31000/", false)),
            (http(false, Some(""), first, true), url("http://h1:31000/", true)),
            (http(false, Some("up"), second, false), url("http://h1:31001/up", false)),
            (http(true, Some("/a?b=c"), second, true), url("https://h1:31001/a?b=c", false)),
            (http(false, None, CheckPort::Number(80), false), url("http://h1:80/", false)),
            (http(false, None, third, false), Err(Unreachable::NoPort)),
        ] {
            assert_eq!(target(&check, &spec, &task), expected, "{check:?}");
        }
        let tcp = check(HealthCheckKind::Tcp { port: first });
        let expected = ProbeTarget::Tcp { host: "h1".into(), port: 31_000 };
        assert_eq!(target(&tcp, &spec, &task), Ok(expected));
        Arc::make_mut(&mut task.agent).hostname = "fe80::1".into();
        assert_eq!(
            target(&http(false, None, first, false), &spec, &task),
            url("http://[fe80::1]:31000/", false)
        );
    }

    #[test]
    fn an_answer_is_taken_once_and_only_for_what_was_asked() {
        let instance = with_task("/a", Condition::Running, "h1", Timestamp::default());
        let asked = |what| ProbeKey { instance: instance.id.clone(), incarnation: 1, at: 0, what };
        let mut probes = Probes::default();
        let id = probes.ask(asked(ProbeKind::Health));
        assert_eq!(probes.under_way(&asked(ProbeKind::Health)), 1);
        assert_eq!(probes.answered(id, ProbeKind::Readiness), None);
        assert_eq!(probes.answered(id, ProbeKind::Health), Some(asked(ProbeKind::Health)));
        assert_eq!(probes.answered(id, ProbeKind::Health), None);
        assert_eq!(probes.under_way(&asked(ProbeKind::Health)), 0);
        assert_ne!(probes.ask(asked(ProbeKind::Readiness)), id);
    }
}
