//! Asks the master what its scheduler API doesn't report: which agents exist.

use std::sync::Arc;

use meros_batch_core::Input;
use meros_runtime::inbox::Inbox;
use meros_service::OperatorClient;
use tokio::sync::Notify;
use tracing::warn;

pub(crate) struct MasterClient {
    master: Arc<OperatorClient>,
    agents_wanted: Notify,
}

impl MasterClient {
    pub(crate) fn new(master: Arc<OperatorClient>) -> Self {
        Self { master, agents_wanted: Notify::new() }
    }

    pub(crate) fn want_agents(&self) {
        self.agents_wanted.notify_one();
    }

    /// Lists the agents whenever the core wants them; one request at a time, so that lists are in order.
    pub(crate) async fn serve(self: Arc<Self>, inbox: Inbox<Input>) {
        loop {
            self.agents_wanted.notified().await;
            match self.master.agents().await {
                Ok(agents) => {
                    if inbox.send(Input::Agents(agents)).await.is_err() {
                        return;
                    }
                }
                Err(error) => warn!(%error, "the master did not list its agents"),
            }
        }
    }
}
