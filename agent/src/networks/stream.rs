//! The `Join` stream to the master with which the agent is registered.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::networks::networks_client::NetworksClient;
use meros_proto::networks::{Report, Update};
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status};

use crate::registration::Registration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The leader sends something every 10 s. That another one leads, the agent's link finds out sooner.
const SILENCE_MAX: Duration = Duration::from_secs(35);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// The leader splits updates at about 1 MiB.
const UPDATE_BYTES_MAX: usize = 64 << 20;

pub(super) const NO_LEADER: &str = "the agent is registered with no master";

/// The way to the leading master.
#[derive(Debug, Clone)]
pub(crate) struct Leader {
    pub(crate) registration: watch::Receiver<Option<Registration>>,
    pub(crate) identities: Identities,
}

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

impl Leader {
    /// Keeps a stream open while the agent is registered. `hurry` ends a pause between attempts.
    pub(super) async fn follow(mut self, events: mpsc::Sender<Event>, hurry: Arc<Notify>) {
        loop {
            let registration = self.registration.borrow_and_update().clone();
            if let Some(registration) = registration {
                let staying = stay(&registration, &self.identities, &events, &hurry);
                tokio::select! {
                    () = staying => return,
                    _ = self.registration.changed() => {}
                }
                // Fails only while the agent stops.
                let _ = events.send(Event::Closed(NO_LEADER.to_owned())).await;
            } else if self.registration.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Returns when the agent stops.
async fn stay(
    registration: &Registration,
    identities: &Identities,
    events: &mpsc::Sender<Event>,
    hurry: &Notify,
) {
    let mut pause = RETRY_MIN;
    loop {
        let Err(status) = carry(registration, identities, events, &mut pause).await;
        let why = match status.code() {
            Code::Unimplemented => "the leading master is of a release without them".to_owned(),
            _ => status.message().to_owned(),
        };
        if status.code() == Code::FailedPrecondition {
            // The next send fails too.
            let _ = events.send(Event::Refused(why.clone())).await;
        }
        if events.send(Event::Closed(why)).await.is_err() {
            return;
        }
        pause = tokio::select! {
            () = sleep(rand::random_range(pause / 2..=pause)) => pause.mul_f32(1.5).min(RETRY_MAX),
            () = hurry.notified() => RETRY_MIN,
        };
    }
}

async fn carry(
    Registration { master, agent, .. }: &Registration,
    identities: &Identities,
    events: &mpsc::Sender<Event>,
    pause: &mut Duration,
) -> Result<std::convert::Infallible, Status> {
    let pass = async |event| events.send(event).await.map_err(|_| Status::cancelled("stopping"));
    let silent = |_| Status::unavailable(format!("the master {master} is silent"));
    let connector = MasterConnector::new(identities.borrow().clone());
    let channel = connector.connect(master, CONNECT_TIMEOUT).await.map_err(Status::unavailable)?;
    let (reports, queued) = mpsc::unbounded_channel();
    pass(Event::Opened(agent.to_string(), reports)).await?;
    let mut client = NetworksClient::new(channel).max_decoding_message_size(UPDATE_BYTES_MAX);
    let joining = client.join(UnboundedReceiverStream::new(queued));
    let mut updates = timeout(SILENCE_MAX, joining).await.map_err(silent)??.into_inner();
    while let Some(update) = timeout(SILENCE_MAX, updates.message()).await.map_err(silent)?? {
        // A stream that ends at each first report must not be repeated quickly.
        if update.acknowledged > 0 {
            *pause = RETRY_MIN;
        }
        pass(Event::Update(Box::new(update))).await?;
    }
    Err(Status::unavailable("the master ended the stream"))
}
