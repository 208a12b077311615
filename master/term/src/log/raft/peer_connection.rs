//! A connection to another member that is reopened whenever it breaks.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meros_proto::raft::{Frame, Message, Opening, frame};
use meros_proto::versions;
use meros_runtime::sync::lock;
use meros_runtime::tls::connect::{FramedStream, MasterConnector};
use meros_runtime::tls::framed::{self, Closed, FrameWriter};
use meros_runtime::tls::identity::Identities;
use prost::Message as _;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};

use super::inbox::GroupInbox;

/// Messages that may wait until the connection is open.
const WAITING_MAX: usize = 1_024;
/// Timeout for the handshake, and for another member to acknowledge data.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between attempts to connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Dropping it closes the connection.
pub(super) struct PeerConnection {
    connection: Arc<Connection>,
    _task: AbortOnDropHandle<()>,
}

/// Shared with the task that connects. The group's thread writes to the socket itself, because
/// waking another task would add latency.
struct Connection {
    address: String,
    state: Mutex<State>,
}

enum State {
    /// Queued messages, sent once the connection is open.
    Opening(Vec<Message>),
    Open(Box<FrameWriter>),
}

impl PeerConnection {
    /// Connects to the member at `address` in the background. `inbox` is notified when messages may
    /// be lost.
    pub(super) fn new(
        runtime: &Handle,
        address: String,
        identities: Identities,
        opening: Opening,
        inbox: GroupInbox,
    ) -> Self {
        let connection =
            Arc::new(Connection { address, state: Mutex::new(State::Opening(Vec::new())) });
        let task = Arc::clone(&connection).run(identities, opening, inbox);
        Self { connection, _task: AbortOnDropHandle::new(runtime.spawn(task)) }
    }

    pub(super) fn address(&self) -> &str {
        &self.connection.address
    }

    /// Sends a message without waiting. False: it is lost.
    pub(super) fn send(&self, message: Message) -> bool {
        match &mut *self.connection.state() {
            State::Opening(waiting) => {
                let has_room = waiting.len() < WAITING_MAX;
                if has_room {
                    waiting.push(message);
                }
                has_room
            }
            State::Open(writer) => writer.write(&message.encode_to_vec()).is_ok(),
        }
    }

    /// Sends data that the socket didn't accept before.
    pub(super) fn flush(&self) {
        if let State::Open(writer) = &mut *self.connection.state() {
            // A broken connection is reopened.
            let _ = writer.flush();
        }
    }
}

impl Connection {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Reconnects until dropped.
    async fn run(self: Arc<Self>, identities: Identities, opening: Opening, inbox: GroupInbox) {
        let address = &self.address;
        let mut was_logged = false;
        loop {
            let connector = MasterConnector::new(identities.borrow().clone());
            let reason = match connect(&connector, address, opening.clone()).await {
                Ok((writer, closed)) => {
                    debug!(address, "connected to another master");
                    let opened = Instant::now();
                    self.open(writer);
                    closed.wait().await;
                    // The others end each connection of a removed master at once.
                    was_logged &= opened.elapsed() < PEER_TIMEOUT;
                    "it closed the connection".to_owned()
                }
                Err(reason) => reason,
            };
            if !was_logged {
                // Log once per outage.
                info!(address, reason, "can't reach another master; trying until it is there");
                was_logged = true;
            }
            *self.state() = State::Opening(Vec::new());
            inbox.unreachable(opening.to);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn open(&self, mut writer: FrameWriter) {
        let mut state = self.state();
        if let State::Opening(waiting) = &mut *state {
            // If the connection has broken already, `closed` reports it.
            let _ =
                waiting.drain(..).try_for_each(|message| writer.write(&message.encode_to_vec()));
        }
        *state = State::Open(Box::new(writer));
    }
}

async fn connect(
    connector: &MasterConnector,
    address: &str,
    opening: Opening,
) -> Result<(FrameWriter, Closed), String> {
    let (stream, _) = greet(connector, address, opening).await?;
    FrameWriter::new(stream).map_err(|error| error.to_string())
}

/// Connects and exchanges Hello messages. Also returns the other master's.
pub(super) async fn greet(
    connector: &MasterConnector,
    address: &str,
    opening: Opening,
) -> Result<(FramedStream, Opening), String> {
    let mut stream = connector.connect_framed(address, PEER_TIMEOUT).await?;
    let handshake = async {
        let opening = Frame { frame: Some(frame::Frame::Opening(opening)) };
        framed::write_frame(&mut stream, &opening.encode_to_vec()).await?;
        framed::read_frame(&mut stream).await
    };
    let answer = match timeout(PEER_TIMEOUT, handshake).await {
        Ok(answer) => answer.map_err(|error| error.to_string())?,
        Err(_) => return Err(format!("no answer within {PEER_TIMEOUT:?}")),
    };
    Ok((stream, check_answer(Frame::decode(&*answer).ok())?))
}

/// Checks another master's answer to the handshake.
///
/// # Errors
/// Why it refused the connection.
pub(super) fn check_answer(answer: Option<Frame>) -> Result<Opening, String> {
    match answer.and_then(|answer| answer.frame) {
        Some(frame::Frame::Opening(opening)) => {
            versions::greeted(opening.hello.as_ref()).map(|()| opening)
        }
        Some(frame::Frame::Refused(reason)) => Err(reason),
        _ => Err("it speaks another version of the protocol".to_owned()),
    }
}
