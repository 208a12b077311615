//! The stream of endpoints from a master. Any master serves it, so agents choose one at random.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::services::endpoints_client::EndpointsClient;
use meros_proto::services::{Endpoint, Filter, Update, WatchRequest};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, keep_open};
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use meros_services::{HeldAgents, NAMES_MAX};
use rand::seq::SliceRandom;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Status, Streaming};
use tracing::info;

use crate::directory::Directory;
use crate::heartbeat::Heartbeats;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Masters send a heartbeat at least every 5 s.
const SILENCE_MAX: Duration = Duration::from_secs(12);
/// A master's host that acknowledges no packet for so long is left sooner.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(5);
const REQUESTS_MAX: usize = 16;
const NAMES_PER_REQUEST: usize = 256;

#[derive(Clone)]
pub(crate) struct Masters {
    pub(crate) addresses: watch::Receiver<Vec<String>>,
    pub(crate) lost_leader: watch::Receiver<String>,
    pub(crate) identities: Identities,
}

/// An open stream with its first update.
struct Session {
    master: String,
    requests: mpsc::Sender<WatchRequest>,
    updates: Streaming<Update>,
    first: Update,
}

impl Masters {
    /// The whole table, as far as a user with this `Authorization` header may see it.
    pub(crate) async fn fetch_all(
        &self,
        credential: Option<AsciiMetadataValue>,
    ) -> Result<Vec<Endpoint>, Status> {
        let filter = Some(Filter { all: true, ..Filter::default() });
        let session =
            self.open(&WatchRequest { filter, ..WatchRequest::default() }, credential, "").await?;
        Ok(session.first.endpoints)
    }

    /// Tries each master once, and the one that has `failed` last.
    async fn open(
        &self,
        request: &WatchRequest,
        credential: Option<AsciiMetadataValue>,
        failed: &str,
    ) -> Result<Session, Status> {
        let mut addresses = self.addresses.borrow().clone();
        addresses.shuffle(&mut rand::rng());
        addresses.sort_by_key(|address| address == failed);
        let mut failure = Status::unavailable("no master is known");
        for address in addresses {
            let opening = self.open_at(&address, request.clone(), credential.clone());
            match timeout(SILENCE_MAX, opening).await {
                Ok(Ok(session)) => return Ok(session),
                Ok(Err(status)) => failure = status,
                Err(_) => failure = Status::unavailable(format!("{address} doesn't answer")),
            }
        }
        Err(failure)
    }

    async fn open_at(
        &self,
        address: &str,
        first: WatchRequest,
        credential: Option<AsciiMetadataValue>,
    ) -> Result<Session, Status> {
        let connector = MasterConnector::new(self.identities.borrow().clone());
        let connecting = connector.connect_with(address, CONNECT_TIMEOUT, Some(UNACKNOWLEDGED_MAX));
        let channel = connecting.await.map_err(Status::unavailable)?;
        let (requests, queued) = mpsc::channel(REQUESTS_MAX);
        requests.try_send(first).expect("the queue is new");
        let mut request = tonic::Request::new(ReceiverStream::new(queued));
        if let Some(credential) = credential {
            request.metadata_mut().insert("authorization", credential);
        }
        let mut client = EndpointsClient::new(channel).max_decoding_message_size(usize::MAX);
        let mut updates = client.watch(request).await?.into_inner();
        let first =
            updates.message().await?.ok_or_else(|| Status::unavailable("the stream ended"))?;
        Ok(Session { master: address.to_owned(), requests, updates, first })
    }
}

/// Passes updates on, and asks for the names that the directory wants. Never returns.
pub(crate) async fn run(
    masters: Masters,
    filter: Filter,
    directory: Arc<Directory>,
    wanted: mpsc::Receiver<String>,
    updates: mpsc::Sender<Update>,
    heartbeats: Heartbeats,
) {
    let (master, is_reported) = (String::new(), false);
    let held = directory.held_agents();
    let mut stream =
        Subscription { filter, directory, held, wanted, updates, heartbeats, master, is_reported };
    keep_open(&masters, &mut stream).await;
}

struct Subscription {
    filter: Filter,
    directory: Arc<Directory>,
    held: HeldAgents,
    wanted: mpsc::Receiver<String>,
    updates: mpsc::Sender<Update>,
    heartbeats: Heartbeats,
    /// The last one that has served the stream.
    master: String,
    /// Whether the current outage is in the log.
    is_reported: bool,
}

impl MasterStream<Masters> for Subscription {
    const PAUSES: Backoff = Backoff::new(RETRY_MIN, RETRY_MAX).gentle();

    async fn carry(&mut self, to: &Masters, pauses: &mut Backoff) -> Result<Infallible, Status> {
        let Self { filter, directory, held, wanted, updates, heartbeats, master, is_reported } =
            self;
        let (request, mut lost_leader) =
            (start_over(filter, directory, held), to.lost_leader.clone());
        lost_leader.mark_unchanged();
        let session = to.open(&request, None, master).await?;
        info!("receiving the endpoint table");
        pauses.reset();
        (*master, *is_reported) = (session.master.clone(), false);
        directory.set_connected(true);
        let _beating = session
            .first
            .takes_heartbeats
            .then(|| heartbeats.send_over(session.requests.clone(), to.identities.clone()));
        let failure = tokio::select! {
            failure = follow(session, request, directory, held, wanted, updates) => failure,
            () = is_lost(master, &mut lost_leader) => Status::unavailable("another master leads"),
        };
        directory.set_connected(false);
        Err(failure)
    }

    async fn close(&mut self, failure: Option<Status>) {
        if !std::mem::replace(&mut self.is_reported, true) {
            // The agent's link warns of a lost master.
            let why = failure.as_ref().map(Status::message);
            info!(why, "no endpoint table from a master; keeping the last one");
        }
    }
}

/// Returns when the agent leaves `master` as a silent leader.
async fn is_lost(master: &str, lost_leader: &mut watch::Receiver<String>) {
    while lost_leader.changed().await.is_ok() {
        if *lost_leader.borrow_and_update() == master {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Leaves room for new names: those that weren't looked up for the longest time are dropped.
fn start_over(filter: &Filter, directory: &Directory, held: &HeldAgents) -> WatchRequest {
    let names = directory.recent_names(NAMES_MAX / 2);
    let held_agents = held.listed();
    WatchRequest { filter: Some(filter.clone()), names, held_agents, ..WatchRequest::default() }
}

/// Returns why the stream ended.
async fn follow(
    mut session: Session,
    first: WatchRequest,
    directory: &Directory,
    held: &mut HeldAgents,
    wanted: &mut mpsc::Receiver<String>,
    updates: &mpsc::Sender<Update>,
) -> Status {
    let filter = first.filter.unwrap_or_default();
    let mut requested = HashSet::<String>::from_iter(first.names);
    held.note(&session.first);
    // Fails only while the agent stops, here and below.
    let _ = updates.send(session.first).await;
    let mut deadline = Instant::now() + SILENCE_MAX;
    loop {
        let mut names = Vec::new();
        let asking = async {
            let permit = session.requests.reserve().await.ok()?;
            (wanted.recv_many(&mut names, NAMES_PER_REQUEST).await > 0).then_some(permit)
        };
        tokio::select! {
            update = session.updates.message() => match update {
                Ok(Some(update)) => {
                    if update != Update::default() {
                        held.note(&update);
                        let _ = updates.send(update).await;
                    }
                    deadline = Instant::now() + SILENCE_MAX;
                }
                Ok(None) => return Status::unavailable("the stream ended"),
                Err(status) => return status,
            },
            Some(permit) = asking => {
                let mut request = WatchRequest::default();
                if requested.len() + names.len() > NAMES_MAX {
                    request = start_over(&filter, directory, held);
                    requested = request.names.iter().cloned().collect();
                }
                request.names.extend(names.into_iter().filter(|name| requested.insert(name.clone())));
                if request != WatchRequest::default() {
                    permit.send(request);
                }
            }
            () = sleep_until(deadline) => return Status::unavailable("the master is silent"),
        }
    }
}
