//! The leader's task for one heartbeat.

use std::sync::Arc;

use meros_objects::Object;
use meros_objects::kinds::alert_receiver::Receiver;
use tokio::time::{Instant, sleep_until};

use crate::handle::Alerts;
use crate::stored::StoredStatus;
use crate::worker::RETRIES;

/// Calls the URL at once and then at intervals, but only while both of the masters' logs have a majority.
pub(crate) async fn run(alerts: &Alerts, receiver: Arc<Object>, spec: &Receiver) {
    let (term, mut retries) = (&alerts.term, RETRIES);
    let mut status = StoredStatus::load(&term.objects, &receiver).await;
    loop {
        let (began, mut has_failed) = (Instant::now(), true);
        if term.objects.catch_up().await.is_ok() && term.confirm_leadership().await.is_ok() {
            let outcome = alerts.courier.beat(&receiver).await;
            has_failed = outcome.is_err();
            status.note(&outcome);
            status.save().await;
        }
        let retry = retries.pause_if(has_failed).unwrap_or(spec.delay());
        sleep_until(began + retry.min(spec.delay())).await;
    }
}
