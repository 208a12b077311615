//! Each master's own alert that it finds no leader.
//!
//! Masters without a quorum can't agree on who sends it, and one that is cut off can't tell whether the others have one.
//! So each speaks for itself, under its own address. It remembers the alert only in memory.

use std::sync::Arc;
use std::time::Duration;

use meros_master_alerts_core::{Message, Observation, Tracker, mark_sent};
use meros_master_secrets::Secrets;
use meros_master_term::identity::Identity;
use meros_master_term::log::raft::RaftStatus;
use meros_objects::Object;
use meros_objects::problem::{Problem, ProblemKind};
use meros_runtime::clock::Clock;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use crate::courier::Courier;
use crate::receivers;
use crate::worker::RETRIES;

/// The time between two looks while there is no leader, or the end has yet to be sent.
const STEP: Duration = Duration::from_secs(1);

/// Runs on every master, and never returns. `groups` has its status in the registry and in the store.
pub async fn watch_quorum(
    secrets: Arc<Secrets>,
    identity: Arc<Identity>,
    groups: [watch::Receiver<RaftStatus>; 2],
) {
    let courier = Arc::new(Courier::new(Arc::clone(&secrets), &identity));
    let detail = "it finds no leader, so most masters are down or cut off from it; tasks keep running, but without \
        a leader nothing starts or changes";
    let problem =
        Problem::new(ProblemKind::Master, &identity.address.to_string(), "no quorum", detail);
    let serve = |receiver| tell(Arc::clone(&courier), receiver, problem.clone(), groups.clone());
    receivers::for_each(secrets.objects(), serve).await;
}

async fn tell(
    courier: Arc<Courier>,
    receiver: Arc<Object>,
    problem: Problem,
    mut groups: [watch::Receiver<RaftStatus>; 2],
) {
    // Members of namespaces may not see the masters.
    let spec = receiver.receiver().filter(|_| receiver.key.namespace.is_empty());
    let Some(spec) = spec.filter(|it| it.takes("", problem.kind)) else { return };
    let (clock, mut tracker) = (Clock::start(), Tracker::new(spec.delay()));
    let (mut alerts, mut retries, mut has_warned) = (Vec::new(), RETRIES, false);
    loop {
        let is_lost = groups.iter().any(|it| *it.borrow() == RaftStatus::Electing);
        let problems = Vec::from_iter(is_lost.then(|| problem.clone()));
        tracker.observe(
            clock.now(),
            &Observation { problems, incomplete: Vec::new() },
            &mut alerts,
        );
        let mut pause = STEP;
        if let Some(message) = Message::of_unsent(courier.origin(&receiver.key), &alerts) {
            let outcome = courier.send(&receiver, &message).await;
            pause = retries.pause_if(outcome.is_err()).unwrap_or(STEP);
            match outcome {
                Ok(()) => mark_sent(&mut alerts),
                Err(_) if has_warned => {}
                Err(error) => {
                    warn!(receiver = receiver.key.name, %error, "cannot tell of the lost quorum");
                    has_warned = true;
                }
            }
        }
        if is_lost || !alerts.is_empty() {
            sleep(pause).await;
        } else if until_lost(&mut groups).await.is_some() {
            has_warned = false;
        } else {
            return;
        }
    }
}

/// `None` if this master stops.
async fn until_lost([registry, store]: &mut [watch::Receiver<RaftStatus>; 2]) -> Option<()> {
    let lost = async |group: &mut watch::Receiver<RaftStatus>| {
        group.wait_for(|status| *status == RaftStatus::Electing).await.ok().map(drop)
    };
    tokio::select! {
        lost = lost(registry) => lost,
        lost = lost(store) => lost,
    }
}
