//! A receiver's status, as the leader keeps and stores it.

use std::sync::Arc;
use std::time::Duration;

use meros_master_term::objects::{ObjectError, Objects};
use meros_objects::Object;
use meros_objects::kinds::alert_receiver::{Failure, Status};
use meros_runtime::clock::Clock;
use serde_json::json;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::courier::Undelivered;
use crate::receivers::is_same;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct StoredStatus<'a> {
    /// It counts also if it can't be stored: a full store must not silence alerts.
    pub(crate) current: Status,
    stored: Status,
    receiver: Arc<Object>,
    objects: &'a Objects,
    has_warned: bool,
}

impl<'a> StoredStatus<'a> {
    /// Waits until this master has all that earlier leaders have stored.
    pub(crate) async fn load(objects: &'a Objects, receiver: &Arc<Object>) -> Self {
        while objects.catch_up().await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        let latest = objects.read(|it| it.table.get(&receiver.key).cloned());
        let stored = latest.as_ref().unwrap_or(receiver).receiver_status();
        let receiver = Arc::clone(receiver);
        Self { current: stored.clone(), stored, receiver, objects, has_warned: false }
    }

    /// Notes the outcome of an attempt, for `meros status`.
    pub(crate) fn note(&mut self, outcome: &Result<(), Undelivered>) {
        let (receiver, failure) = (self.receiver.key.title(), &mut self.current.failure);
        match (outcome, failure.as_mut()) {
            (Ok(()), None) => {}
            (Ok(()), Some(_)) => {
                info!(receiver, "a receiver of alerts works again");
                *failure = None;
            }
            (Err(error), Some(known)) => known.message = error.to_string(),
            (Err(error), None) => {
                let (since, message) = (Clock::start().now().wall.to_string(), error.to_string());
                warn!(receiver, why = message, "a receiver of alerts takes nothing");
                *failure = Some(Failure { since, message });
            }
        }
    }

    /// Stores a change. After a failure, the next call tries again.
    pub(crate) async fn save(&mut self) {
        if self.current == self.stored {
            return;
        }
        let change = self.objects.change(|transaction| {
            let old = transaction.table.get(&self.receiver.key);
            if let Some(old) = old.filter(|it| is_same(&self.receiver, it)) {
                transaction.put(Object { status: json!(self.current), ..Object::clone(old) });
            }
            Ok::<_, ObjectError>(())
        });
        match change.await {
            Ok(_) => (self.stored, self.has_warned) = (self.current.clone(), false),
            Err(_) if self.has_warned => {}
            Err(error) => {
                warn!(receiver = self.receiver.key.title(), %error, "cannot store which alerts were sent");
                self.has_warned = true;
            }
        }
    }
}
