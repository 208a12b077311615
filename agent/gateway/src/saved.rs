//! The file from which a gateway serves until it reaches a leader: a line with the format, and one `Update`
//! with a checksum.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use meros_integrity::message;
use meros_link::gateway::Update;
use meros_proxy::Proxy;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::whole_file;
use prost::Message as _;
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;
use tracing::warn;

const HEADER: &[u8] = b"meros gateway routes 1\n";
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The pause after a write is this many times as long as the write.
const PAUSE_FACTOR: u32 = 50;

pub(crate) struct Saved {
    path: PathBuf,
    is_outdated: AtomicBool,
    changed: Notify,
    /// Held by the thread that writes, which outlives a cancelled caller.
    writing: Arc<Mutex<()>>,
}

impl Saved {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            path: folder.join("routes"),
            is_outdated: false.into(),
            changed: Notify::new(),
            writing: Arc::default(),
        }
    }

    /// An unreadable file doesn't stop the start, since the leader has all that was in it.
    pub(crate) fn load(&self) -> Option<Update> {
        let why = match std::fs::read(&self.path) {
            Ok(bytes) if message::verify(&bytes).is_err() => "it is damaged".to_owned(),
            Ok(bytes) => match bytes.strip_prefix(HEADER).map(Update::decode) {
                Some(Ok(update)) => return Some(update),
                Some(Err(error)) => error.to_string(),
                None => "this version doesn't know its format".to_owned(),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
        };
        warn!(path = %self.path.display(), why, "can't read the saved routes; waiting for the leader");
        None
    }

    pub(crate) fn mark_changed(&self) {
        self.is_outdated.store(true, SeqCst);
        self.changed.notify_one();
    }

    /// Writes after changes, several at a time.
    pub(crate) async fn keep(&self, proxy: &Arc<Proxy>) -> Infallible {
        loop {
            self.changed.notified().await;
            let began = Instant::now();
            let pause =
                if self.write(proxy).await { began.elapsed() * PAUSE_FACTOR } else { PAUSE_MAX };
            sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// Writes the last changes. Afterwards another process may write.
    pub(crate) async fn close(&self, proxy: &Arc<Proxy>) {
        self.write(proxy).await;
    }

    async fn write(&self, proxy: &Arc<Proxy>) -> bool {
        let writing = Arc::clone(&self.writing).lock_owned().await;
        if !self.is_outdated.swap(false, SeqCst) {
            return true;
        }
        let (proxy, path) = (Arc::clone(proxy), self.path.clone());
        let written = spawn_blocking(move || {
            let _writing = writing;
            let update = Update { challenges: Vec::new(), ..proxy.snapshot() };
            let bytes = message::with_checksum([HEADER, &update.encode_to_vec()].concat());
            whole_file::replace(&path, &bytes, 0o600)
        });
        let Ok(Err(error)) = written.await else { return true };
        warn!(path = %self.path.display(), %error, "can't save the routes");
        self.mark_changed();
        false
    }
}
