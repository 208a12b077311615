//! The gRPC service `meros.state.v1.StateStore`. Masters that don't lead the store redirect to the
//! leader.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use meros_access::{Guard, Subject, api_token};
use meros_master_store::{Commit, LeaseId, Op, Refused};
use meros_objects::Policy;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::state::state_store_server::{StateStore, StateStoreServer};
use meros_proto::state::{
    CommitRequest, CommitResponse, Conflict, EndLeaseRequest, EndLeaseResponse, GetRequest,
    GetResponse, KeepAliveRequest, KeepAliveResponse, ListRequest, ListResponse, WatchRequest,
    WatchResponse, commit_response,
};
use meros_runtime::server::Connection;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::tls::Party;
use prost::Message;
use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tracing::error;

use super::allowance::Allowances;
use super::handle::{StoreHandle, StoreUnavailable};
use super::reserved;
use super::view::{ReadError, View};
use crate::callers::grpc_caller;
use crate::log::raft::redirect_to_leader;
use crate::objects::Objects;

/// The largest request: a transaction of the maximum size with its overhead.
const REQUEST_BYTES_MAX: usize = 5 << 20;

fn is_master<T>(request: &Request<T>) -> bool {
    request.extensions().get::<Connection>().is_some_and(|it| it.party == Some(Party::Master))
}

pub struct StoreService {
    handle: StoreHandle,
    guard: Guard,
    allowances: Allowances,
}

impl StoreService {
    pub fn new(handle: StoreHandle, guard: Guard, objects: Objects) -> Arc<Self> {
        Arc::new(Self { handle, guard, allowances: Allowances::new(objects) })
    }

    pub fn into_server(self: Arc<Self>) -> StateStoreServer<Self> {
        StateStoreServer::from_arc(self).max_decoding_message_size(REQUEST_BYTES_MAX)
    }

    /// Authorizes the use of a namespace. Returns the caller's principal.
    fn authorize<T>(
        &self,
        request: &Request<T>,
        namespace: &str,
    ) -> Result<Option<Arc<str>>, Status> {
        match (namespace == reserved::NAMESPACE, is_master(request)) {
            (true, true) => return Ok(Some(reserved::OWNER.into())),
            (false, false) => {}
            _ => return Err(Status::permission_denied("the masters' namespace is only for them")),
        }
        let caller = grpc_caller(request.extensions())?;
        if !self.guard.permits(caller, Action::UseState, Object::Path(namespace)) {
            return Err(Status::permission_denied(format!(
                "not authorized to use {namespace}: missing right use_state"
            )));
        }
        Ok(caller.principal.as_deref().map(Arc::from))
    }

    fn note_attendance<T>(&self, request: &Request<T>) {
        let subject = grpc_caller(request.extensions()).ok().and_then(Subject::of);
        let header = request.metadata().get("authorization").and_then(|it| it.to_str().ok());
        if subject.is_some_and(|it| it.holds(Policy::SystemFramework))
            && let Some(token) = header.and_then(api_token::in_header)
        {
            self.handle.note_call(api_token::hash(&token));
        }
    }
}

#[tonic::async_trait]
impl StateStore for StoreService {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        self.note_attendance(&request);
        get(&self.handle, principal, request.into_inner()).await.map(Response::new)
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        let request = request.into_inner();
        let page = read(&self.handle, move |transaction| {
            let (namespace, revision) = (&request.namespace, request.revision);
            View::open(transaction, namespace, principal.as_deref(), revision)?.page(&request)
        });
        page.await.map(Response::new)
    }

    async fn commit(
        &self,
        request: Request<CommitRequest>,
    ) -> Result<Response<CommitResponse>, Status> {
        let is_reserved = request.get_ref().namespace == reserved::NAMESPACE;
        if is_master(&request)
            && !is_reserved
            && self.allowances.is_clearing(request.get_ref()).await
        {
            return commit(&self.handle, None, request.into_inner()).await.map(Response::new);
        }
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        if is_reserved || !self.guard.is_confined(grpc_caller(request.extensions())?) {
            return commit(&self.handle, principal, request.into_inner()).await.map(Response::new);
        }
        let turn = self.allowances.admit(&self.handle, request.get_ref()).await?;
        let (handle, request) = (self.handle.clone(), request.into_inner());
        // The turn lasts until the transaction is applied, also if the client hangs up.
        let committing = spawn(async move {
            let result = commit(&handle, principal, request).await;
            drop(turn);
            result
        });
        committing.await.map_err(|error| Status::internal(error.to_string()))?.map(Response::new)
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        let WatchRequest { namespace, prefix, after } = request.into_inner();
        let watcher = Watcher {
            revisions: self
                .handle
                .shared
                .notifier
                .subscribe(&namespace)
                .ok_or_else(|| redirect(&self.handle))?,
            handle: self.handle.clone(),
            namespace: namespace.into(),
            principal,
            prefix: prefix.into(),
            after,
        };
        self.handle.catch_up().await.map_err(|why| unavailable_status(&self.handle, &why))?;
        // Before the response starts, so that an error such as a compacted revision is its status.
        let (watcher, first) = watcher.read_changes().await?;
        let rest = stream::unfold(Some(watcher), |watcher| async {
            match watcher?.next().await {
                Ok((watcher, found)) => Some((found, Some(watcher))),
                Err(status) => Some((vec![Err(status)], None)),
            }
        });
        let found = stream::iter([first]).chain(rest).flat_map(stream::iter);
        Ok(Response::new(Box::pin(found)))
    }

    async fn keep_alive(
        &self,
        request: Request<KeepAliveRequest>,
    ) -> Result<Response<KeepAliveResponse>, Status> {
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        self.note_attendance(&request);
        let KeepAliveRequest { namespace, lease } = request.into_inner();
        let ttl = self.handle.keep_alive(namespace.into(), principal, LeaseId(lease)).await;
        let ttl = ttl.map_err(|why| unavailable_status(&self.handle, &why))?.map_err(status_of)?;
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        Ok(Response::new(KeepAliveResponse { ttl_ms }))
    }

    async fn end_lease(
        &self,
        request: Request<EndLeaseRequest>,
    ) -> Result<Response<EndLeaseResponse>, Status> {
        let principal = self.authorize(&request, &request.get_ref().namespace)?;
        let EndLeaseRequest { namespace, lease } = request.into_inner();
        let bytes = namespace.len();
        let op = Op::End { namespace: namespace.into(), principal, lease: LeaseId(lease) };
        self.handle
            .apply(op, bytes)
            .await
            .map_err(|why| unavailable_status(&self.handle, &why))?
            .map_err(status_of)?;
        Ok(Response::new(EndLeaseResponse {}))
    }
}

/// A client's watch. It reads changes from the database at its own pace, so the store neither waits
/// nor keeps anything for it beyond the shared history.
struct Watcher {
    handle: StoreHandle,
    revisions: watch::Receiver<u64>,
    namespace: Arc<str>,
    principal: Option<Arc<str>>,
    prefix: Arc<str>,
    /// The last revision that was sent.
    after: u64,
}

type WatchItems = Vec<Result<WatchResponse, Status>>;

impl Watcher {
    /// Waits for changes.
    async fn next(mut self) -> Result<(Self, WatchItems), Status> {
        loop {
            let (watcher, found) = self.read_changes().await?;
            if !found.is_empty() {
                return Ok((watcher, found));
            }
            self = watcher;
            let after = self.after;
            let revisions = self.revisions.wait_for(|latest| *latest > after).await;
            revisions.map(drop).map_err(|_| redirect(&self.handle))?;
        }
    }

    /// Reads the changes since `after`.
    async fn read_changes(mut self) -> Result<(Self, WatchItems), Status> {
        let (namespace, prefix) = (Arc::clone(&self.namespace), Arc::clone(&self.prefix));
        let (principal, after) = (self.principal.clone(), self.after);
        let reading = read_from(&self.handle, move |transaction| {
            View::open(transaction, &namespace, principal.as_deref(), 0)?.changes(&prefix, after)
        });
        let (found, seen) = reading.await?;
        self.after = seen;
        Ok((self, found.into_iter().map(Ok).collect()))
    }
}

pub(super) async fn get(
    handle: &StoreHandle,
    principal: Option<Arc<str>>,
    GetRequest { namespace, key }: GetRequest,
) -> Result<GetResponse, Status> {
    read(handle, move |transaction| {
        let view = View::open(transaction, &namespace, principal.as_deref(), 0)?;
        Ok(GetResponse { row: view.row(&key)?, revision: view.revision() })
    })
    .await
}

pub(super) async fn commit(
    handle: &StoreHandle,
    principal: Option<Arc<str>>,
    request: CommitRequest,
) -> Result<CommitResponse, Status> {
    let bytes = request.encoded_len();
    let commit = Commit::from_wire(principal, request).map_err(status_of)?;
    commit.check(&handle.limits).map_err(status_of)?;
    let result = handle
        .apply(Op::Commit(commit), bytes)
        .await
        .map_err(|why| unavailable_status(handle, &why))?;
    let result = match result {
        Ok(revision) => commit_response::Result::Revision(revision),
        Err(Refused::Conflict { key, found }) => {
            let version = found.unwrap_or(0);
            commit_response::Result::Conflict(Conflict { key, version })
        }
        Err(other) => return Err(status_of(other)),
    };
    Ok(CommitResponse { result: Some(result) })
}

/// Runs a linearizable read on a blocking thread.
async fn read<T: Send + 'static>(
    handle: &StoreHandle,
    read: impl FnOnce(redb::ReadTransaction) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, Status> {
    handle.catch_up().await.map_err(|why| unavailable_status(handle, &why))?;
    read_from(handle, read).await
}

pub(super) async fn read_from<T: Send + 'static>(
    handle: &StoreHandle,
    read: impl FnOnce(redb::ReadTransaction) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, Status> {
    let database = handle.shared.database();
    let reading = spawn_blocking(move || read(database.read()?));
    let result = reading.await.map_err(|error| Status::internal(error.to_string()))?;
    result.map_err(|unread| match unread {
        ReadError::OutOfReach { .. } => Status::out_of_range(unread.to_string()),
        ReadError::NotOwner(_) => Status::permission_denied(unread.to_string()),
        ReadError::Database(_) => {
            error!(error = &unread as &dyn std::error::Error, "a read failed");
            handle.report_failed_read();
            // Another master takes over.
            Status::unavailable(unread.to_string())
        }
    })
}

fn status_of(refused: Refused) -> Status {
    let why = refused.to_string();
    match refused {
        Refused::Malformed(_) => Status::invalid_argument(why),
        Refused::NotOwner(_) => Status::permission_denied(why),
        Refused::Conflict { .. } => Status::aborted(why),
        Refused::LeaseEnded(_) => Status::failed_precondition(why),
        Refused::LeaseFull(_) | Refused::Full { .. } | Refused::TooManyNamespaces(_) => {
            Status::resource_exhausted(why)
        }
    }
}

pub(super) fn unavailable_status(handle: &StoreHandle, why: &StoreUnavailable) -> Status {
    match why {
        StoreUnavailable::Busy => Status::unavailable(why.to_string()),
        StoreUnavailable::NotLeader => redirect(handle),
    }
}

fn redirect(handle: &StoreHandle) -> Status {
    redirect_to_leader(handle.leader().as_deref())
}
