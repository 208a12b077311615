//! Connections to the other members of a group.
//!
//! A message that can't be sent now is dropped, because Raft repeats what matters. The group is
//! notified, so that it doesn't wait for an answer. Snapshots use a separate stream, so that they
//! don't delay other messages: first the chunks, then the message.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use meros_master_raft::MemberId;
use meros_proto::raft::raft_link_client::RaftLinkClient;
use meros_proto::raft::{Frame, Member, Message, Opening, Snapshot, frame};
use meros_proto::versions::hello;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::tls::connect::MasterConnector;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;
use tracing::info;

use super::inbox::GroupInbox;
use super::node::MemberInfo;
use super::peer_connection::{PEER_TIMEOUT, PeerConnection, check_answer};
use super::snapshot_transfer::SnapshotTransfer;

/// Chunks of a snapshot that may wait for the stream.
const CHUNKS_MAX: usize = 4;

pub(super) struct Peers {
    group: &'static str,
    me: MemberId,
    info: MemberInfo,
    runtime: Handle,
    /// Notified when messages are lost.
    inbox: GroupInbox,
    connections: BTreeMap<MemberId, PeerConnection>,
    /// Snapshots that are being sent.
    snapshots: BTreeMap<MemberId, AbortOnDropHandle<()>>,
}

impl Peers {
    pub(super) fn new(
        group: &'static str,
        me: MemberId,
        info: MemberInfo,
        runtime: Handle,
        inbox: GroupInbox,
    ) -> Self {
        let (connections, snapshots) = (BTreeMap::new(), BTreeMap::new());
        Self { group, me, info, runtime, inbox, connections, snapshots }
    }

    /// Sends a message to the member at `address`, or drops it. Never blocks.
    pub(super) fn send(&mut self, address: &str, mut message: Message) {
        let to = message.to;
        if let Some(snapshot) = message.snapshot.take() {
            let connector = MasterConnector::new(self.info.identities.borrow().clone());
            let (address, opening) = (address.to_owned(), self.opening(to));
            let inbox = self.inbox.clone();
            let sending = self.runtime.spawn(async move {
                let index = snapshot.index;
                info!(address, index, "sending a snapshot to another master");
                let transfer = inbox.snapshot_transfer();
                let sent =
                    send_snapshot(&connector, &address, opening, message, snapshot, transfer).await;
                match sent {
                    Ok(()) => info!(address, index, "sent a snapshot to another master"),
                    Err(why) => {
                        info!(address, index, why, "could not send a snapshot to another master");
                        inbox.snapshot_lost(to);
                    }
                }
            });
            self.snapshots.insert(to, AbortOnDropHandle::new(sending));
            return;
        }
        if self.connections.get(&to).is_none_or(|peer| peer.address() != address) {
            let (identities, opening) = (self.info.identities.clone(), self.opening(to));
            let (address, inbox) = (address.to_owned(), self.inbox.clone());
            self.connections.insert(
                to,
                PeerConnection::new(&self.runtime, address, identities, opening, inbox),
            );
        }
        if !self.connections[&to].send(message) {
            self.inbox.unreachable(to);
        }
    }

    /// Sends data that sockets didn't accept before.
    pub(super) fn flush(&self) {
        self.connections.values().for_each(PeerConnection::flush);
    }

    /// The members to which snapshots are being sent.
    pub(super) fn sent_snapshots(&mut self) -> impl Iterator<Item = MemberId> {
        self.snapshots.retain(|_, sending| !sending.is_finished());
        self.snapshots.keys().copied()
    }

    pub(super) fn opening(&self, to: MemberId) -> Opening {
        let MemberInfo { address, is_observer, registry_version, .. } = &self.info;
        Opening {
            hello: Some(hello()),
            group: self.group.to_owned(),
            from: Some(Member { id: self.me, address: address.internal.clone() }),
            to,
            knows: *registry_version,
            observes: *is_observer,
            name: address.public.clone(),
        }
    }
}

/// Sends a snapshot and then its message over a new stream.
async fn send_snapshot(
    connector: &MasterConnector,
    address: &str,
    opening: Opening,
    message: Message,
    snapshot: Snapshot,
    transfer: Arc<dyn SnapshotTransfer>,
) -> Result<(), String> {
    let (frames, queued) = mpsc::channel(CHUNKS_MAX);
    let first = Frame { frame: Some(frame::Frame::Opening(opening)) };
    frames.try_send(first).expect("the queue was made for more than one frame");
    let mut answers = connect(connector, address, queued).await?;
    let outline = Snapshot { data: Bytes::new(), ..snapshot.clone() };
    let chunks = frames.clone();
    let sending = spawn_blocking(move || {
        transfer.send(&snapshot, &mut |chunk| {
            let frame = Frame { frame: Some(frame::Frame::SnapshotPiece(chunk)) };
            chunks.blocking_send(frame).map_err(|_| io::Error::other("the stream ended"))
        })
    });
    sending.await.map_err(io::Error::from).flatten().map_err(|error| error.to_string())?;
    let message = Message { snapshot: Some(outline), ..message };
    // The answer tells whether it arrived.
    let _ = frames.send(Frame { frame: Some(frame::Frame::Message(message)) }).await;
    drop(frames);
    match answers.message().await {
        Ok(_) => Ok(()),
        Err(status) => Err(status.message().to_owned()),
    }
}

/// Opens a stream for the frames in `queued` and waits for the answer to the first one.
async fn connect(
    connector: &MasterConnector,
    address: &str,
    queued: mpsc::Receiver<Frame>,
) -> Result<Streaming<Frame>, String> {
    let channel = connector.connect(address, PEER_TIMEOUT).await?;
    let mut client = RaftLinkClient::new(channel);
    let handshake = async {
        let answer = client.connect(ReceiverStream::new(queued)).await?;
        let mut answers = answer.into_inner();
        answers.message().await.map(|hello| (hello, answers))
    };
    let (first, answers) = match timeout(PEER_TIMEOUT, handshake).await {
        Ok(answered) => answered.map_err(|status| status.message().to_owned())?,
        Err(_) => return Err(format!("no answer within {PEER_TIMEOUT:?}")),
    };
    check_answer(first)?;
    Ok(answers)
}
