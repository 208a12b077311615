//! What the parts of this crate share during one leadership.

use std::sync::Arc;

use meros_master_alerts_core::Message;
use meros_master_secrets::Secrets;
use meros_master_term::Term;
use meros_objects::Object;
use tokio::sync::Semaphore;

use crate::courier::{Courier, Undelivered};

/// The messages to namespaces' receivers that are sent at once. Those of the cluster wait for none of them.
const CONCURRENT_MAX: usize = 64;
/// The same for tests.
const TESTS_MAX: usize = 8;

pub struct Alerts {
    pub(crate) term: Arc<Term>,
    pub(crate) courier: Courier,
    pub(crate) tests: Semaphore,
    turns: Semaphore,
}

impl Alerts {
    pub fn new(term: &Arc<Term>, secrets: Arc<Secrets>) -> Arc<Self> {
        Arc::new(Self {
            term: Arc::clone(term),
            courier: Courier::new(secrets, &term.identity),
            tests: Semaphore::new(TESTS_MAX),
            turns: Semaphore::new(CONCURRENT_MAX),
        })
    }

    /// `None` if another master may lead, and send it too.
    pub(crate) async fn send(
        &self,
        receiver: &Object,
        message: &Message,
    ) -> Option<Result<(), Undelivered>> {
        let _turn = match receiver.key.namespace.is_empty() {
            true => None,
            false => Some(self.turns.acquire().await),
        };
        self.term.confirm_leadership().await.ok()?;
        Some(self.courier.send(receiver, message).await)
    }
}
