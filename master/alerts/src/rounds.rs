//! The leader's rounds, in which it reads the list for all receivers.
//!
//! No event tells of a problem: most come from Marathon's view of an app, or from the clock, as the end of a token
//! does. So the list is read at intervals, but only while a worker waits for it.
//!
//! A new leader restarts the delays. In its first minute it resolves no alert that depends on the
//! reports of agents and gateways. While Marathon doesn't answer, the alerts of apps stay.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_access::Subject;
use meros_master_alerts_core::Observation;
use meros_objects::Object;
use meros_objects::kinds::alert_receiver::Channel;
use meros_proto::caller::Caller;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use crate::handle::Alerts;
use crate::source::Source;
use crate::{heartbeat, receivers, worker};

/// The rounds within the shortest delay of any receiver, as far as these bounds allow.
const ROUNDS_PER_DELAY: u32 = 6;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The least pause after a round, in multiples of its time. It bounds the cost in a large cluster.
const PAUSE_FACTOR: u32 = 4;

/// What a round has found, by namespace. That of the cluster has an empty name.
pub(crate) type Round = BTreeMap<String, Observation>;

impl Alerts {
    /// Sends alerts and heartbeats until the term ends.
    pub fn lead(self: &Arc<Self>, source: Arc<dyn Source>) {
        let alerts = Arc::clone(self);
        self.term.spawn(async move {
            let (rounds, wanted) = (watch::Sender::<Arc<Round>>::default(), Notify::new());
            let serve = |receiver: Arc<Object>| {
                let (alerts, rounds) = (Arc::clone(&alerts), rounds.subscribe());
                wanted.notify_one();
                async move {
                    match receiver.receiver() {
                        Some(spec) if spec.channel == Channel::Heartbeat => {
                            heartbeat::run(&alerts, receiver, &spec).await;
                        }
                        Some(spec) => worker::run(&alerts, receiver, &spec, rounds).await,
                        // It is of a later release.
                        None => {}
                    }
                }
            };
            let serving = receivers::for_each(&alerts.term.objects, serve);
            tokio::join!(serving, repeat(&alerts, &*source, &rounds, &wanted));
        });
    }
}

async fn repeat(
    alerts: &Alerts,
    source: &dyn Source,
    rounds: &watch::Sender<Arc<Round>>,
    wanted: &Notify,
) {
    loop {
        let delays = delays_by_namespace(alerts);
        let Some(shortest) = delays.values().min().copied().filter(|_| !rounds.is_closed()) else {
            rounds.send_replace(Arc::default());
            wanted.notified().await;
            continue;
        };
        let began = Instant::now();
        if let Some(observations) =
            source.observe(delays.keys().map(|it| admin_of(it)).collect()).await
        {
            rounds.send_replace(Arc::new(delays.into_keys().zip(observations).collect()));
        }
        let interval = (shortest / ROUNDS_PER_DELAY).clamp(INTERVAL_MIN, INTERVAL_MAX);
        sleep(INTERVAL_MIN.max(began.elapsed() * PAUSE_FACTOR)).await;
        // A new receiver may have a shorter delay.
        let _ = tokio::time::timeout_at(began + interval, wanted.notified()).await;
    }
}

/// The shortest delay among the receivers of each namespace.
fn delays_by_namespace(alerts: &Alerts) -> BTreeMap<String, Duration> {
    let receivers = alerts.term.objects.read(|it| Vec::from_iter(it.table.receivers().cloned()));
    let mut delays = BTreeMap::new();
    for receiver in receivers {
        if let Some(spec) = receiver.receiver().filter(|it| it.channel != Channel::Heartbeat) {
            let shortest = delays.entry(receiver.key.namespace.clone()).or_insert(Duration::MAX);
            *shortest = spec.delay().min(*shortest);
        }
    }
    delays
}

/// Only this caller can manage the receivers of `namespace`, so they learn what it may see.
fn admin_of(namespace: &str) -> Caller {
    let admin = match namespace {
        "" => Subject::key_holder(),
        _ => Subject { grants: vec![format!("admin:{namespace}")], ..Subject::key_holder() },
    };
    admin.into_caller(None)
}
