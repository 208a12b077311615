//! Receives messages of other masters: over framed TLS connections, and by the gRPC service
//! `meros.raft.v1.RaftLink`.

use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use meros_master_raft::{MemberId, RequestError};
use meros_proto::raft::change::Kind;
use meros_proto::raft::raft_link_server::RaftLink;
use meros_proto::raft::{
    Change, Frame, JoinReply, JoinRequest, Member, Message, Opening, ReplaceRequest, frame,
};
use meros_proto::versions::{self, hello};
use meros_runtime::server::Connection;
use meros_runtime::tls::Party;
use meros_runtime::tls::framed::{self, FrameReader, FramedConnection};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, info, warn};

use super::driver::PeerInfo;
use super::inbox::GroupInbox;
use super::node::{MasterAddress, Node, RaftStatus};
use super::registry::Registry;
use super::snapshot_transfer::IncomingSnapshot;
use super::store_copy::{self, STORE_COPY};
use super::{REGISTRY, STORE, moves};
use crate::store::StoreStateMachine;

const HELLO_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves this master's members of both groups.
pub struct RaftService {
    registry: Node<Registry>,
    store: Node<StoreStateMachine>,
    /// Ends all streams.
    stopping: CancellationToken,
}

impl RaftService {
    pub fn new(
        registry: Node<Registry>,
        store: Node<StoreStateMachine>,
        stopping: CancellationToken,
    ) -> Self {
        Self { registry, store, stopping }
    }
}

#[tonic::async_trait]
impl RaftLink for RaftService {
    type ConnectStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

    async fn connect(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        check_master(&request)?;
        let mut frames = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, frames.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no Hello came"))??;
        if let Some(Frame { frame: Some(frame::Frame::Opening(opening)) }) = &first
            && opening.group == STORE_COPY
        {
            let copy = store_copy::send(&self.store, opening.clone())?;
            let stopping = self.stopping.clone().cancelled_owned();
            return Ok(Response::new(Box::pin(copy.take_until(stopping))));
        }
        let (answer, group) = self.handshake(first).await?;
        let reading = receive_snapshot(frames, group.inbox());
        let stopping = self.stopping.clone();
        // The stream of answers ends with the stream of requests.
        let last_answer = stream::once(async move {
            match stopping.run_until_cancelled(reading).await {
                Some(status) => Err(status),
                None => Err(Status::unavailable("the master stops")),
            }
        });
        Ok(Response::new(Box::pin(stream::once(async { Ok(answer) }).chain(last_answer))))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        check_master(&request)?;
        self.admit(request.into_inner(), None).await
    }

    async fn replace(
        &self,
        request: Request<ReplaceRequest>,
    ) -> Result<Response<JoinReply>, Status> {
        check_master(&request)?;
        let ReplaceRequest { successor, damaged } = request.into_inner();
        self.admit(successor.unwrap_or_default(), Some(damaged)).await
    }
}

impl RaftService {
    /// Adds a new member, in the place of `damaged` if there is one, or of a silent one with its address.
    async fn admit(
        &self,
        JoinRequest { hello, group, member, knows }: JoinRequest,
        damaged: Option<MemberId>,
    ) -> Result<Response<JoinReply>, Status> {
        versions::greeted(hello.as_ref()).map_err(Status::failed_precondition)?;
        if group != REGISTRY {
            return Err(Status::not_found(format!("there is no group '{group}' here")));
        }
        let member = member.ok_or_else(|| Status::invalid_argument("nobody wants to join"))?;
        let status = self.registry.status().borrow().clone();
        match status {
            RaftStatus::Leading { .. } => {}
            RaftStatus::Following { leader, .. } => {
                return Ok(Response::new(JoinReply { leader: leader.internal }));
            }
            RaftStatus::Electing => {
                return Err(Status::unavailable("no master leads at the moment"));
            }
            RaftStatus::Ended(why) => return Err(Status::unavailable(why)),
        }
        let version =
            self.registry.read_state(|it| it.state().cluster().map(|cluster| cluster.version));
        let version = version.map_err(|error| Status::internal(error.to_string()))?;
        if version.is_some_and(|version| version > knows) {
            return Err(Status::failed_precondition(
                "the cluster was run by a later release already: start this one with that",
            ));
        }
        let known = self.registry.members().map_err(|error| Status::internal(error.to_string()))?;
        let find = |id| known.all.iter().find(|it| it.member.id == id);
        let under_way = || Status::unavailable("the replacement is under way");
        // The successor is added first, so that a removed master can't return in this way.
        match (find(member.id), damaged.map(find)) {
            (Some(_), None | Some(None)) => {}
            (None, None) => match known.all.iter().find(|it| it.member.address == member.address) {
                None => self.change(Kind::Learner, member).await?,
                Some(old) if old.is_active || old.member.id == known.me => {
                    return Err(Status::unavailable(format!(
                        "another master answers at {}",
                        member.address
                    )));
                }
                Some(old) => {
                    self.change(Kind::Removed, old.member.clone()).await?;
                    return Err(under_way());
                }
            },
            (None, Some(None)) => return Err(Status::failed_precondition("it is no member")),
            // The request may come from a copy of its disk.
            (_, Some(Some(old))) if old.is_active || old.member.id == known.me => {
                return Err(Status::unavailable("the damaged member still answers"));
            }
            (None, Some(Some(_))) => {
                self.change(Kind::Learner, member).await?;
                return Err(under_way());
            }
            (Some(_), Some(Some(old))) => {
                self.change(Kind::Removed, old.member.clone()).await?;
                return Err(under_way());
            }
        }
        Ok(Response::new(JoinReply::default()))
    }

    async fn change(&self, kind: Kind, member: Member) -> Result<(), Status> {
        let address = member.address.clone();
        match self.registry.change(Change { kind: kind.into(), member: Some(member) }).await {
            Ok(()) if kind == Kind::Removed => {
                warn!(address, "a master with a damaged or lost log is replaced");
            }
            Ok(()) => info!(address, "a new master joins"),
            Err(RequestError::Invalid(why)) => return Err(Status::failed_precondition(why)),
            Err(not_now) => return Err(Status::unavailable(not_now.to_string())),
        }
        Ok(())
    }

    /// Serves connections until no more are accepted and all have ended.
    pub async fn receive(self: Arc<Self>, mut accepted: mpsc::Receiver<FramedConnection>) {
        let connections = TaskTracker::new();
        while let Some(connection) = accepted.recv().await {
            let service = Arc::clone(&self);
            connections.spawn(async move {
                if let Err(error) = service.receive_from(connection).await {
                    debug!(%error, "the connection from another master ended");
                }
            });
        }
        connections.close();
        connections.wait().await;
    }

    async fn receive_from(&self, connection: FramedConnection) -> io::Result<()> {
        let FramedConnection { party, mut stream, shut_out } = connection;
        if party != Some(Party::Master) {
            return Err(io::Error::other(NOT_A_MASTER));
        }
        let first = timeout(HELLO_TIMEOUT, framed::read_frame(&mut stream)).await??;
        let (answer, group) = match self.handshake(Frame::decode(&*first).ok()).await {
            Ok(accepted) => accepted,
            Err(why) => {
                let refused = frame::Frame::Refused(why.message().to_owned());
                let refused = Frame { frame: Some(refused) };
                return framed::write_frame(&mut stream, &refused.encode_to_vec()).await;
            }
        };
        framed::write_frame(&mut stream, &answer.encode_to_vec()).await?;
        let mut reader = FrameReader::new(*stream)?;
        let socket = reader.socket()?;
        let (ended_sender, mut ended) = oneshot::channel::<()>();
        thread::Builder::new().name("raft-receive".to_owned()).spawn(move || {
            let _ended_sender = ended_sender;
            while let Ok(message) = reader.read() {
                match Message::decode(&*message) {
                    Ok(message) => group.receive(message),
                    Err(error) => return warn!(%error, "another master sent an invalid message"),
                }
            }
        })?;
        tokio::select! {
            _ = self.stopping.run_until_cancelled(shut_out) => {
                // The thread may have ended by itself.
                let _ = socket.shutdown(Shutdown::Both);
                let _ = ended.await;
            }
            _ = &mut ended => {}
        }
        Ok(())
    }

    /// Checks the first message of another master. Returns the answer, and the member that it wants
    /// to talk to.
    async fn handshake(&self, first: Option<Frame>) -> Result<(Frame, GroupNode), Status> {
        let Some(frame::Frame::Opening(opening)) = first.and_then(|first| first.frame) else {
            return Err(Status::invalid_argument("the first message must be Hello"));
        };
        versions::greeted(opening.hello.as_ref()).map_err(Status::failed_precondition)?;
        let group = opening.group;
        let member = match group.as_str() {
            REGISTRY => GroupNode::Registry(self.registry.clone()),
            STORE => GroupNode::Store(self.store.clone()),
            other => return Err(Status::not_found(format!("there is no group '{other}' here"))),
        };
        let Some(from) = opening.from.filter(|_| opening.to == member.id()) else {
            // A master with an empty disk has replaced the previous one at this address.
            return Err(Status::not_found("the master that is meant is no longer here"));
        };
        if let Some(original) = member.original_of(&from).await {
            return Err(Status::already_exists(format!(
                "this master is a copy of the one at {original}"
            )));
        }
        let own =
            self.registry.opening(from.id).map_err(|error| Status::internal(error.to_string()))?;
        let answer = Opening {
            hello: Some(hello()),
            to: from.id,
            group,
            from: own.from,
            ..Opening::default()
        };
        let Opening { hello, knows, observes, name, .. } = opening;
        let release = format!("{:.32}", hello.unwrap_or_default().version);
        let address = MasterAddress::new(from.address, &name);
        let info = PeerInfo { address, registry_version: knows, is_observer: observes, release };
        member.inbox().peer_info(from.id, info);
        Ok((Frame { frame: Some(frame::Frame::Opening(answer)) }, member))
    }
}

/// This master's member of a group.
enum GroupNode {
    Registry(Node<Registry>),
    Store(Node<StoreStateMachine>),
}

impl GroupNode {
    fn id(&self) -> MemberId {
        match self {
            Self::Registry(node) => node.id(),
            Self::Store(node) => node.id(),
        }
    }

    fn inbox(&self) -> GroupInbox {
        match self {
            Self::Registry(node) => node.inbox(),
            Self::Store(node) => node.inbox(),
        }
    }

    async fn original_of(&self, member: &Member) -> Option<String> {
        match self {
            Self::Registry(node) => moves::original_of(node, member).await,
            Self::Store(node) => moves::original_of(node, member).await,
        }
    }

    fn receive(&self, message: Message) {
        match self {
            Self::Registry(node) => node.receive(message),
            Self::Store(node) => node.receive(message),
        }
    }
}

const NOT_A_MASTER: &str = "it shows no certificate of a master of this cluster";

/// Other clients must not be able to vote.
fn check_master<T>(request: &Request<T>) -> Result<(), Status> {
    let connection = request.extensions().get::<Connection>();
    match connection.and_then(|connection| connection.party) {
        Some(Party::Master) => Ok(()),
        _ => Err(Status::permission_denied(NOT_A_MASTER)),
    }
}

/// Receives a snapshot and the message that it belongs to. Returns the status that ends the stream.
async fn receive_snapshot(mut frames: Streaming<Frame>, inbox: GroupInbox) -> Status {
    let mut incoming = IncomingSnapshot::new(inbox.snapshot_transfer());
    loop {
        let frame = match frames.message().await {
            Ok(Some(frame)) => frame.frame,
            Ok(None) => return Status::ok("it was the last"),
            Err(status) => {
                debug!(status = status.message(), "the stream from another master ended");
                return status;
            }
        };
        match frame {
            Some(frame::Frame::SnapshotPiece(piece)) => {
                if let Err(error) = incoming.take(piece).await {
                    warn!(%error, "could not receive a snapshot from another master");
                    return Status::aborted(error.to_string());
                }
            }
            Some(frame::Frame::Message(mut message)) => {
                if let Some(snapshot) = message.snapshot.take() {
                    match incoming.end(snapshot).await {
                        Ok(snapshot) => message.snapshot = Some(snapshot),
                        Err(error) => {
                            warn!(%error, "could not receive a snapshot from another master");
                            return Status::aborted(error.to_string());
                        }
                    }
                }
                inbox.message(message);
            }
            Some(frame::Frame::Opening(_) | frame::Frame::Refused(_)) | None => {
                return Status::invalid_argument("unexpected message");
            }
        }
    }
}
