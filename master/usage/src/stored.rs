//! The history's file. The leader replaces it regularly and sends it to the standbys, and a new leader starts from its copy.
//!
//! The leader writes it when it stops and after every four intervals, and a large one less often. A
//! master that can't read it warns, and starts with an empty history.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use futures_util::stream::{self, BoxStream, StreamExt};
use meros_link::usage::history_copies_client::HistoryCopiesClient;
use meros_link::usage::history_copies_server::{HistoryCopies, HistoryCopiesServer};
use meros_link::usage::{FollowRequest, HistoryChunk};
use meros_master_term::log::raft::{Node, RaftStatus, Registry};
use meros_master_usage_core::History;
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, follow};
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_runtime::tls::Party;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use meros_runtime::whole_file;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};
use tracing::{debug, warn};

use super::handle::{Service, Usage};

/// In the work directory.
pub(super) const FILE: &str = "usage-history";
const INTERVALS_PER_SAVE: u32 = 4;
/// A large history is saved less often, because the registry is on the same disk.
const SAVED_BYTES_PER_SECOND: usize = 256 << 10;
/// More than the largest history.
const FILE_BYTES_MAX: usize = 256 << 20;
const CHUNK_BYTES: usize = 256 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time without a copy, the connection may have broken unnoticed.
const SILENCE_MAX: Duration = Duration::from_mins(20);
const RETRY: Duration = Duration::from_secs(2);

/// A file that can't be read is not worth stopping the master for. Blocks.
pub(super) fn load(file: &Path) -> History {
    let read = fs::read(file).and_then(|bytes| History::decode(&bytes).map_err(io::Error::other));
    read.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            warn!(file = %file.display(), %error, "the history of usage starts empty");
        }
        History::default()
    })
}

impl Usage {
    /// Writes the history, and returns its size.
    pub async fn save(self: &Arc<Self>) -> usize {
        let usage = Arc::clone(self);
        let saving = spawn_blocking(move || {
            let bytes = lock(&usage.history).as_ref()?.encode();
            write(&usage.file, &bytes);
            usage.saved.send_replace(());
            Some(bytes.len())
        });
        saving.await.ok().flatten().unwrap_or(0)
    }
}

pub(super) async fn keep_saving(usage: &Arc<Usage>) {
    // Between two surveys, so that it has the latest.
    sleep(usage.interval / 4).await;
    let mut bytes = 0;
    loop {
        let for_size = Duration::from_secs((bytes / SAVED_BYTES_PER_SECOND) as u64);
        sleep(for_size.max(usage.interval * INTERVALS_PER_SAVE)).await;
        bytes = usage.save().await;
    }
}

/// Blocks.
fn write(file: &Path, bytes: &[u8]) {
    // The lock also keeps a deposed leader's last save apart from its first copy.
    static HAS_FAILED: Mutex<bool> = Mutex::new(false);
    let mut has_failed = lock(&HAS_FAILED);
    let written = whole_file::replace(file, bytes, 0o600);
    if let (false, Err(error)) = (std::mem::replace(&mut *has_failed, written.is_err()), written) {
        warn!(file = %file.display(), %error, "could not save the history of usage");
    }
}

pub(super) fn server(service: Service) -> HistoryCopiesServer<Service> {
    HistoryCopiesServer::new(service)
}

#[tonic::async_trait]
impl HistoryCopies for Service {
    type FollowStream = BoxStream<'static, Result<HistoryChunk, Status>>;

    async fn follow(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        if request.extensions().get::<Connection>().and_then(|it| it.party) != Some(Party::Master) {
            return Err(Status::permission_denied("only masters get copies of the history"));
        }
        let (file, saves) = (self.usage.file.clone(), self.usage.saved.subscribe());
        let files = WatchStream::new(saves).then(move |()| tokio::fs::read(file.clone()));
        let chunks = files.flat_map(|read| stream::iter(chunks(read.unwrap_or_default())));
        let deposed = self.term.ended();
        Ok(Response::new(chunks.map(Ok).take_until(deposed).boxed()))
    }
}

fn chunks(bytes: Vec<u8>) -> impl Iterator<Item = HistoryChunk> {
    (0..bytes.len()).step_by(CHUNK_BYTES).map(move |start| {
        let end = bytes.len().min(start + CHUNK_BYTES);
        HistoryChunk { data: bytes[start..end].to_vec(), is_last: end == bytes.len() }
    })
}

/// Keeps a copy of the file of whichever other master leads.
pub fn follow_leader(work_dir: &Path, node: &Node<Registry>) -> impl Future<Output = ()> + use<> {
    let copying = Copying { file: work_dir.join(FILE), identities: node.identities() };
    follow(node.status(), RaftStatus::other_leader, copying)
}

struct Copying {
    file: PathBuf,
    identities: Identities,
}

impl MasterStream<String> for Copying {
    const PAUSES: Backoff = Backoff::new(Duration::ZERO, Duration::ZERO);

    async fn carry(&mut self, leader: &String, _: &mut Backoff) -> Result<Infallible, Status> {
        // Also before the first attempt: a new leader is busy with its agents.
        sleep(RETRY).await;
        let connector = MasterConnector::new(self.identities.borrow().clone());
        copy(self.file.clone(), leader, connector).await?;
        Err(Status::unavailable("the stream ended"))
    }

    async fn close(&mut self, failure: Option<Status>) {
        debug!(?failure, "lost the leader's history of usage");
    }
}

async fn copy(file: PathBuf, leader: &str, connector: MasterConnector) -> Result<(), Status> {
    let silent = |_| Status::unavailable("the leader is silent");
    let channel = connector.connect(leader, CONNECT_TIMEOUT).await.map_err(Status::unavailable)?;
    let mut client = HistoryCopiesClient::new(channel);
    let opened = timeout(CONNECT_TIMEOUT, client.follow(FollowRequest {})).await;
    let (mut chunks, mut bytes) = (opened.map_err(silent)??.into_inner(), Vec::new());
    while let Some(chunk) = timeout(SILENCE_MAX, chunks.message()).await.map_err(silent)?? {
        bytes.extend(chunk.data);
        if bytes.len() > FILE_BYTES_MAX {
            return Err(Status::out_of_range("the history is too large"));
        }
        if chunk.is_last {
            let (file, bytes) = (file.clone(), std::mem::take(&mut bytes));
            // It fails only while the runtime stops.
            let _ = spawn_blocking(move || write(&file, &bytes)).await;
        }
    }
    Ok(())
}
