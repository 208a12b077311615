//! Fetches a copy of another master's store, for a master whose own database is damaged.
//!
//! The request is an `Opening` for [`STORE_COPY`] on the stream that otherwise brings snapshots. The answers are an
//! `Opening` and the chunks. Any member answers, also without a leader: its database has only committed entries.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use meros_master_raft::MemberId;
use meros_proto::raft::raft_link_client::RaftLinkClient;
use meros_proto::raft::{Frame, Member, Opening, Snapshot, frame};
use meros_proto::versions::{self, hello};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::tls::connect::MasterConnector;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::info;

use super::node::{MemberInfo, Node};
use super::peer_connection::{PEER_TIMEOUT, check_answer};
use crate::store::StoreStateMachine;

/// Takes the place of the group's name.
pub(super) const STORE_COPY: &str = "store-copy";
/// Chunks that may wait for the stream.
const CHUNKS_MAX: usize = 4;
/// More than a chunk with the largest transaction.
const CHUNK_BYTES_MAX: usize = 16 << 20;
/// How long the sender may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// A copy that is being received.
pub struct StoreCopy(Streaming<Frame>);

impl StoreCopy {
    /// Asks `peer` for its database, as the member `me`.
    pub async fn request(me: MemberId, info: &MemberInfo, peer: &Member) -> io::Result<Self> {
        let connector = MasterConnector::new(info.identities.borrow().clone());
        let channel =
            connector.connect(&peer.address, PEER_TIMEOUT).await.map_err(io::Error::other)?;
        let opening = Opening {
            hello: Some(hello()),
            group: STORE_COPY.to_owned(),
            from: Some(Member { id: me, address: info.address.internal.clone() }),
            to: peer.id,
            ..Opening::default()
        };
        let request = stream::iter([Frame { frame: Some(frame::Frame::Opening(opening)) }]);
        let mut client = RaftLinkClient::new(channel).max_decoding_message_size(CHUNK_BYTES_MAX);
        let answer = timeout(SILENCE_MAX, client.connect(request)).await?.map_err(refusal)?;
        let mut copy = Self(answer.into_inner());
        check_answer(copy.next_frame().await?).map_err(io::Error::other)?;
        Ok(copy)
    }

    /// Returns `None` after the last chunk.
    pub(crate) async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        match self.next_frame().await?.map(|it| it.frame) {
            None => Ok(None),
            Some(Some(frame::Frame::SnapshotPiece(chunk))) => Ok(Some(chunk)),
            Some(_) => Err(io::Error::other("it sent an unexpected message")),
        }
    }

    async fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        timeout(SILENCE_MAX, self.0.message()).await?.map_err(refusal)
    }
}

/// Answers a request. Only members get a copy: the log of a former one wouldn't fit it.
pub(super) fn send(
    store: &Node<StoreStateMachine>,
    request: Opening,
) -> Result<impl Stream<Item = Result<Frame, Status>> + use<>, Status> {
    versions::greeted(request.hello.as_ref()).map_err(Status::failed_precondition)?;
    let members = store.membership();
    let is_member = |from: &Member| members.borrow().votes.contains_key(&from.id);
    let Some(from) = request.from.filter(is_member).filter(|_| request.to == store.id()) else {
        return Err(Status::not_found("the two masters aren't members of the same store"));
    };
    info!(address = from.address, "sending a copy of the store to a master with a damaged one");
    let (frames, queued) = mpsc::channel(CHUNKS_MAX);
    let transfer = store.inbox().snapshot_transfer();
    spawn_blocking(move || {
        let send = |frame| {
            let sent = frames.blocking_send(Ok(Frame { frame: Some(frame) }));
            sent.map_err(|_| io::Error::other("the stream ended"))
        };
        let answer = Opening { hello: Some(hello()), to: from.id, ..Opening::default() };
        let sent = send(frame::Frame::Opening(answer)).and_then(|()| {
            transfer
                .send(&Snapshot::default(), &mut |chunk| send(frame::Frame::SnapshotPiece(chunk)))
        });
        if let Err(error) = sent {
            // The receiver may have gone.
            let _ = frames.blocking_send(Err(Status::aborted(error.to_string())));
        }
    });
    Ok(ReceiverStream::new(queued))
}

fn refusal(status: Status) -> io::Error {
    io::Error::other(status.message().to_owned())
}
