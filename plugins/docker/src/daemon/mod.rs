//! The connection to the Docker daemon.
//!
//! Every request has a limit. A request without an answer is [`Failure::NoAnswer`]: it may have had its effect, so
//! inspect the container before repeating it. [`Daemon::watch`] reports whether the daemon is available.

mod access;
mod failure;
mod inventory;
mod legacy_plugins;
mod presence;
mod requests;
mod streams;
mod volumes;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use bollard::Docker;
use meros_runtime::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(crate) use failure::{Failure, Refusal, is_out_of_service};
pub(crate) use presence::DaemonInfo;
pub(crate) use streams::{Conversation, Frames};

/// bollard counts its own limit until the head of an answer, which comes late for some requests. Ours are below.
const BOLLARD_LIMIT: Duration = Duration::from_hours(1);

/// One daemon, behind its socket.
#[derive(Debug)]
pub(crate) struct Daemon {
    socket: PathBuf,
    /// How long a simple request may take.
    limit: Duration,
    client: OnceLock<Docker>,
    /// What the daemon has; `None` while it is away.
    info: watch::Sender<Option<DaemonInfo>>,
    /// Entries for the agent's list of runtimes.
    inventory: watch::Sender<Vec<String>>,
    last_answer: Mutex<Instant>,
    /// False from a failed attempt to reach it until the next answer.
    is_available: watch::Sender<bool>,
    /// A request got no answer. The stream of events doesn't break if the daemon only hangs.
    doubt: Notify,
}

impl Daemon {
    pub(crate) fn new(socket: PathBuf, limit: Duration) -> Self {
        let (info, _) = watch::channel(None);
        Self {
            socket,
            limit,
            client: OnceLock::new(),
            info,
            inventory: watch::Sender::default(),
            last_answer: Mutex::new(Instant::now()),
            is_available: watch::Sender::new(true),
            doubt: Notify::new(),
        }
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    pub(crate) fn availability(&self) -> watch::Receiver<bool> {
        self.is_available.subscribe()
    }

    /// The client can only be made once the socket exists.
    fn client(&self) -> Result<Docker, Failure> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        // Made this way, it names no version of the API, so each daemon answers in its own.
        let client = Docker::connect_with_host(&format!("unix://{}", self.socket.display()))?;
        let client = client.with_timeout(BOLLARD_LIMIT);
        Ok(self.client.get_or_init(|| client).clone())
    }

    fn note_answer(&self) {
        *lock(&self.last_answer) = Instant::now();
    }

    fn last_answer(&self) -> Instant {
        *lock(&self.last_answer)
    }

    /// Sends a request and waits for the whole answer, at most as long as `limit`.
    async fn ask<T, F, A>(&self, limit: Duration, request: F) -> Result<T, Failure>
    where
        F: FnOnce(Docker) -> A,
        A: Future<Output = Result<T, bollard::errors::Error>>,
    {
        let answer = tokio::time::timeout(limit, request(self.client()?)).await;
        let answer = answer
            .unwrap_or(Err(bollard::errors::Error::RequestTimeoutError))
            .map_err(Failure::from);
        match answer {
            Err(Failure::NoAnswer(_)) => self.doubt.notify_waiters(),
            _ => self.note_answer(),
        }
        answer
    }
}
