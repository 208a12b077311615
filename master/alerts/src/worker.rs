//! The leader's task for one webhook or receiver of mail.

use std::sync::Arc;
use std::time::Duration;

use meros_master_alerts_core::{Message, Observation, Tracker, mark_sent};
use meros_objects::Object;
use meros_objects::kinds::alert_receiver::Receiver;
use meros_objects::problem::ProblemKind;
use meros_runtime::backoff::Backoff;
use meros_runtime::clock::Clock;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::handle::Alerts;
use crate::rounds::Round;
use crate::stored::StoredStatus;

/// The pauses between attempts. They never end, also not after a refusal, which somebody may repair.
pub(crate) const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Takes each round, and sends what the receiver lacks. Rounds that pass during an attempt are skipped.
pub(crate) async fn run(
    alerts: &Alerts,
    receiver: Arc<Object>,
    spec: &Receiver,
    mut rounds: watch::Receiver<Arc<Round>>,
) {
    let mut status = StoredStatus::load(&alerts.term.objects, &receiver).await;
    let (clock, mut tracker) = (Clock::start(), Tracker::new(spec.delay()));
    let (mut retries, mut next_attempt) = (RETRIES, Instant::now());
    while rounds.changed().await.is_ok() {
        let round = Arc::clone(&rounds.borrow_and_update());
        let Some(observation) = round.get(&receiver.key.namespace) else { continue };
        tracker.observe(
            clock.now(),
            &selected(observation, &receiver, spec),
            &mut status.current.alerts,
        );
        status.save().await;
        let message =
            Message::of_unsent(alerts.courier.origin(&receiver.key), &status.current.alerts);
        let Some(message) = message.filter(|_| next_attempt <= Instant::now()) else { continue };
        let Some(outcome) = alerts.send(&receiver, &message).await else { continue };
        if outcome.is_ok() {
            mark_sent(&mut status.current.alerts);
            status.current.last_sent = Some(clock.now().wall.to_string());
        }
        next_attempt = Instant::now() + retries.pause_if(outcome.is_err()).unwrap_or_default();
        status.note(&outcome);
        status.save().await;
    }
}

/// A receiver would hear of its own failure only after the end.
fn selected(observation: &Observation, receiver: &Object, spec: &Receiver) -> Observation {
    let own = receiver.key.title();
    let problems = observation.problems.iter().filter(|it| {
        spec.takes(&receiver.key.namespace, it.kind)
            && !(it.kind == ProblemKind::Alert && it.subject == own)
    });
    Observation {
        problems: problems.cloned().collect(),
        incomplete: observation.incomplete.clone(),
    }
}
