//! A standby's source of the endpoint table: a subscription to the leader.

use std::convert::Infallible;
use std::time::Duration;

use meros_master_term::log::raft::RaftStatus;
use meros_proto::services::endpoints_client::EndpointsClient;
use meros_proto::services::{Filter, WatchRequest};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, follow};
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::heartbeats::HeartbeatOrder;
use super::hub::Hub;
use super::hub_state::{Order, SOURCE_TIMEOUT};

const RETRY: Duration = Duration::from_millis(500);
/// A whole table may take this long to be derived and sent.
const FIRST_UPDATE_TIMEOUT: Duration = Duration::from_secs(60);
/// Batches of heartbeats that may wait for the leader.
const REQUESTS_MAX: usize = 64;

/// Copies the table of whichever other master leads.
pub async fn follow_leader(hub: Hub, status: watch::Receiver<RaftStatus>, identities: Identities) {
    follow(status, RaftStatus::other_leader, Relay { hub, identities }).await;
}

struct Relay {
    hub: Hub,
    identities: Identities,
}

impl MasterStream<String, String> for Relay {
    const PAUSES: Backoff = Backoff::new(RETRY, RETRY);

    async fn carry(&mut self, leader: &String, _: &mut Backoff) -> Result<Infallible, String> {
        let connector = MasterConnector::new(self.identities.borrow().clone());
        copy(&self.hub, leader, connector).await
    }

    async fn close(&mut self, error: Option<String>) {
        debug!(error, "lost the leader's endpoint table");
    }
}

async fn copy(hub: &Hub, leader: &str, connector: MasterConnector) -> Result<Infallible, String> {
    let channel = connector.connect(leader, SOURCE_TIMEOUT).await?;
    let mut client = EndpointsClient::new(channel).max_decoding_message_size(usize::MAX);
    let filter = Some(Filter { all: true, ..Filter::default() });
    let (to_leader, requests) = mpsc::channel(REQUESTS_MAX);
    let first = WatchRequest { filter, relays_heartbeats: true, ..WatchRequest::default() };
    to_leader.try_send(first).expect("the queue is new");
    let requests = ReceiverStream::new(requests);
    let opened =
        timeout(SOURCE_TIMEOUT, client.watch(requests)).await.map_err(|it| it.to_string())?;
    let mut updates = opened.map_err(|status| status.to_string())?.into_inner();
    let mut limit = FIRST_UPDATE_TIMEOUT;
    loop {
        let next = timeout(limit, updates.message()).await.map_err(|it| it.to_string())?;
        let update = next.map_err(|status| status.to_string())?.ok_or("the stream ended")?;
        hub.wanted.cancel();
        if update.takes_heartbeats {
            hub.send(Order::Heartbeats(HeartbeatOrder::Follow(to_leader.clone()))).await;
        }
        hub.send(Order::Apply(update)).await;
        limit = SOURCE_TIMEOUT;
    }
}
