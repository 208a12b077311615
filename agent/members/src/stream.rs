//! The `Join` stream to the master with which the agent is registered.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::registration::Registration;
use meros_proto::networks::networks_client::NetworksClient;
use meros_proto::networks::{Report, Update};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::MasterStream;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status};

/// The leader sends something every 10 s. That another one leads, the agent's link finds out sooner.
const SILENCE_MAX: Duration = Duration::from_secs(35);
/// The leader splits updates at about 1 MiB.
const UPDATE_BYTES_MAX: usize = 64 << 20;

pub(super) const NO_LEADER: &str = "the agent is registered with no master";

#[derive(Debug)]
pub(super) enum Event {
    /// For the agent with this id. The queue holds no more than the host's containers cause.
    Opened(String, mpsc::UnboundedSender<Report>),
    Update(Box<Update>),
    /// With the reason.
    Closed(String),
    /// Precedes that if the leader doesn't let this host join.
    Refused(String),
}

pub(super) struct Joining {
    pub(super) events: mpsc::Sender<Event>,
    /// Ends a pause between attempts.
    pub(super) hurry: Arc<Notify>,
}

impl MasterStream<Registration> for Joining {
    const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

    async fn carry(
        &mut self,
        to: &Registration,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Status> {
        let (Registration { master, agent, channel }, events) = (to, &self.events);
        let pass =
            async |event| events.send(event).await.map_err(|_| Status::cancelled("stopping"));
        let silent = |_| Status::unavailable(format!("the master {master} is silent"));
        let (reports, queued) = mpsc::unbounded_channel();
        pass(Event::Opened(agent.to_string(), reports)).await?;
        let mut client =
            NetworksClient::new(channel.clone()).max_decoding_message_size(UPDATE_BYTES_MAX);
        let joining = client.join(UnboundedReceiverStream::new(queued));
        let mut updates = timeout(SILENCE_MAX, joining).await.map_err(silent)??.into_inner();
        while let Some(update) = timeout(SILENCE_MAX, updates.message()).await.map_err(silent)?? {
            // A stream that ends at each first report must not be repeated quickly.
            if update.acknowledged > 0 {
                pauses.reset();
            }
            pass(Event::Update(Box::new(update))).await?;
        }
        Err(Status::unavailable("the master ended the stream"))
    }

    async fn close(&mut self, failure: Option<Status>) {
        let why = failure.as_ref().map_or(NO_LEADER, Status::message);
        // Sending fails only while the agent stops.
        if failure.as_ref().is_some_and(|it| it.code() == Code::FailedPrecondition) {
            let _ = self.events.send(Event::Refused(why.to_owned())).await;
        }
        let _ = self.events.send(Event::Closed(why.to_owned())).await;
    }

    async fn hurry(&mut self) {
        self.hurry.notified().await;
    }
}
