//! The client of the masters' store (`meros.state.v1`).

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meros_proto::state::state_store_client::StateStoreClient;
use meros_proto::state::{self as wire, change, commit_request, commit_response};
use meros_proto::versions::MASTERS_HEADER;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::Lease;
use super::connections::Connections;
use crate::authorization::Authorization;
use crate::backoff::Backoff;
use crate::context::Context;
use crate::driver::{AddressError, Credential, DiscoveredMasters};
use crate::state::store::check_keys;
use crate::state::{Change, Expect, Row, StateError, StateStore, Transaction};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call is retried by default.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response: a transaction of the maximum size with its overhead.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// A namespace of the masters' store. Cheap to clone.
///
/// Its own methods are async. Those of [`StateStore`] block and must not be called on a thread of
/// an async runtime.
#[derive(Debug, Clone)]
pub struct Masters {
    shared: Arc<Shared>,
    patience: Duration,
    /// Transactions apply only while this lease is valid.
    under: Option<Lease>,
}

#[derive(Debug)]
struct Shared {
    namespace: String,
    masters: Connections,
    /// The index of the last master that answered.
    current: AtomicUsize,
    authorization: Authorization,
    runtime: Handle,
}

impl Masters {
    /// Uses `namespace`, which belongs to the principal that first writes to it. Connects on first
    /// use. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// See [`AddressError`].
    pub fn new(
        masters: &[String],
        namespace: impl Into<String>,
        credential: Option<&Credential>,
    ) -> Result<Self, AddressError> {
        Self::with(masters, namespace.into(), Authorization::of(credential))
    }

    /// The store `name` of the context's namespace. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// See [`AddressError`].
    pub fn of(context: &Context, name: &str) -> Result<Self, AddressError> {
        Self::with(context.masters(), context.qualified(name), context.authorization.clone())
    }

    fn with(
        masters: &[String],
        namespace: String,
        authorization: Authorization,
    ) -> Result<Self, AddressError> {
        let shared = Shared {
            namespace,
            masters: Connections::new(masters)?,
            current: AtomicUsize::new(0),
            authorization,
            runtime: Handle::current(),
        };
        Ok(Self { shared: Arc::new(shared), patience: RETRY_TIMEOUT, under: None })
    }

    /// The masters that are tried in addition to the configured ones. Every response updates them.
    pub fn discovered(&self) -> &DiscoveredMasters {
        &self.shared.masters.discovered
    }

    /// The same store, whose calls fail if no master answers for `patience`. The default is 30 s.
    #[must_use]
    pub fn patient_for(&self, patience: Duration) -> Self {
        Self { patience, ..self.clone() }
    }

    /// The same store, whose transactions apply only while `lease` is valid. So a process that has
    /// lost its lease without noticing can't write any more.
    #[must_use]
    pub fn under(&self, lease: Lease) -> Self {
        Self { under: Some(lease), ..self.clone() }
    }

    /// The row with `key`, if it exists, and the store's revision.
    ///
    /// # Errors
    /// See [`StateError`].
    pub async fn get(&self, key: &str) -> Result<(Option<Row>, u64), StateError> {
        let request =
            wire::GetRequest { namespace: self.shared.namespace.clone(), key: key.to_owned() };
        let ask = async |mut client: Client, request| client.get(request).await;
        let answer = self.ask(request, ask).await?;
        Ok((answer.row.map(row), answer.revision))
    }

    /// All rows whose keys start with `prefix`, sorted, at one revision. Use it for
    /// [`Masters::watch`].
    ///
    /// # Errors
    /// See [`StateError`].
    pub async fn list(&self, prefix: &str) -> Result<(Vec<Row>, u64), StateError> {
        'restart: loop {
            let (mut rows, mut revision) = (Vec::<Row>::new(), 0);
            loop {
                let after = rows.last().map(|row| row.key.clone()).unwrap_or_default();
                let (namespace, prefix) = (self.shared.namespace.clone(), prefix.to_owned());
                let request = wire::ListRequest { namespace, prefix, after, revision, limit: 0 };
                let ask = async |mut client: Client, request| client.list(request).await;
                let page = match self.ask(request, ask).await {
                    Ok(page) => page,
                    // The revision of the first page was compacted in the meantime, so start again.
                    Err(StateError::OutOfReach(_)) if revision != 0 => continue 'restart,
                    Err(error) => return Err(error),
                };
                revision = page.revision;
                rows.extend(page.rows.into_iter().map(row));
                if !page.more {
                    return Ok((rows, revision));
                }
            }
        }
    }

    /// Applies `transaction` atomically and returns its revision. It is durable then.
    ///
    /// # Errors
    /// See [`StateError`]. After [`StateError::Unreachable`] the transaction may have been applied.
    pub async fn commit(&self, transaction: Transaction) -> Result<u64, StateError> {
        let lease = self.under.map(|lease| commit_request::Lease::Under(lease.id));
        self.send(transaction, lease, false).await
    }

    /// Applies `transaction` and creates a lease for the rows that it writes. They are deleted if
    /// the lease isn't renewed for `ttl`.
    ///
    /// # Errors
    /// As [`Masters::commit`].
    pub async fn begin_lease(
        &self,
        ttl: Duration,
        transaction: Transaction,
    ) -> Result<Lease, StateError> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let begin = commit_request::Lease::BeginMs(ttl_ms);
        let id = self.send(transaction, Some(begin), true).await?;
        Ok(Lease { id, ttl })
    }

    /// Renews a lease for its full `ttl`, starting before this call.
    ///
    /// # Errors
    /// [`StateError::LeaseEnded`], and as [`Masters::commit`].
    pub async fn keep_alive(&self, lease: Lease) -> Result<(), StateError> {
        let namespace = self.shared.namespace.clone();
        let request = wire::KeepAliveRequest { namespace, lease: lease.id };
        let ask = async |mut client: Client, request| client.keep_alive(request).await;
        self.ask(request, ask).await.map(drop)
    }

    /// Ends a lease and deletes its rows.
    ///
    /// # Errors
    /// [`StateError::LeaseEnded`], and as [`Masters::commit`].
    pub async fn end_lease(&self, lease: Lease) -> Result<(), StateError> {
        let namespace = self.shared.namespace.clone();
        let request = wire::EndLeaseRequest { namespace, lease: lease.id };
        let ask = async |mut client: Client, request| client.end_lease(request).await;
        self.ask(request, ask).await.map(drop)
    }

    async fn send(
        &self,
        transaction: Transaction,
        lease: Option<commit_request::Lease>,
        leased: bool,
    ) -> Result<u64, StateError> {
        check_keys(&transaction)?;
        let request = wire::CommitRequest {
            namespace: self.shared.namespace.clone(),
            id: Bytes::copy_from_slice(uuid::Uuid::new_v4().as_bytes()),
            lease,
            changes: transaction.changes().iter().map(|change| message(change, leased)).collect(),
        };
        let ask = async |mut client: Client, request| client.commit(request).await;
        match self.ask(request, ask).await?.result {
            Some(commit_response::Result::Revision(revision)) => Ok(revision),
            Some(commit_response::Result::Conflict(wire::Conflict { key, version })) => {
                Err(StateError::Conflict { key, found: (version != 0).then_some(version) })
            }
            None => Err(StateError::Refused("it answered nothing".to_owned())),
        }
    }

    /// Asks one master after the other until one answers.
    pub(super) async fn ask<Q: Clone, A, F>(
        &self,
        message: Q,
        call: impl Fn(Client, Request<Q>) -> F,
    ) -> Result<A, StateError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let began = Instant::now();
        let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        let mut rng = StdRng::seed_from_u64(uuid::Uuid::new_v4().as_u64_pair().1);
        loop {
            let at = self.shared.current.load(Ordering::Relaxed);
            let master = self.shared.masters.nth(at);
            let (address, channel) =
                master.map_err(|error| StateError::Refused(error.to_string()))?;
            let client = StateStoreClient::new(channel);
            let mut request = Request::new(message.clone());
            let caller = &self.shared.authorization;
            if let Some(header) = caller.header().and_then(|it| it.parse().ok()) {
                request.metadata_mut().insert("authorization", header);
            }
            let call = call(client.max_decoding_message_size(ANSWER_BYTES_MAX), request);
            let answer = timeout(ANSWER_TIMEOUT, call).await;
            if let Ok(answer) = &answer {
                let headers = answer.as_ref().map_or_else(Status::metadata, Response::metadata);
                let masters = headers.get(MASTERS_HEADER).and_then(|value| value.to_str().ok());
                self.discovered().learn(&address, masters);
            }
            let why = match answer {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status))
                    if status.code() == Code::Unauthenticated && caller.is_renewed() =>
                {
                    status.message().to_owned()
                }
                Ok(Err(status)) => match interpret_error(&status, self.under) {
                    Some(error) => return Err(error),
                    None => status.message().to_owned(),
                },
                Err(_) => format!("no answer within {ANSWER_TIMEOUT:?}"),
            };
            // Another call may have switched to the next master already.
            let next = at.wrapping_add(1);
            let _ = self.shared.current.compare_exchange(
                at,
                next,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
            let wait = backoff.next(&mut rng);
            if began.elapsed() + wait > self.patience {
                return Err(StateError::Unreachable { master: address.to_string(), why });
            }
            sleep(wait).await;
        }
    }

    pub(super) fn namespace(&self) -> &str {
        &self.shared.namespace
    }
}

type Client = StateStoreClient<Channel>;

/// Interprets an error. `None`: retry, possibly with another master.
fn interpret_error(status: &Status, under: Option<Lease>) -> Option<StateError> {
    let why = status.message().to_owned();
    match status.code() {
        Code::FailedPrecondition => Some(StateError::LeaseEnded(under.map(|lease| lease.id))),
        Code::OutOfRange => Some(StateError::OutOfReach(why)),
        Code::Unimplemented => Some(StateError::NoStore),
        Code::InvalidArgument
        | Code::Unauthenticated
        | Code::PermissionDenied
        | Code::ResourceExhausted => Some(StateError::Refused(why)),
        _ => None,
    }
}

fn message(change: &Change, leased: bool) -> wire::Change {
    let action = match change {
        Change::Put { value, .. } => {
            change::Action::Put(wire::Put { value: value.clone(), leased })
        }
        Change::Delete { .. } => change::Action::Delete(wire::Delete {}),
    };
    let expect = match change.expect() {
        Expect::Any => None,
        Expect::Absent => Some(change::Expect::Absent(true)),
        Expect::Version(version) => Some(change::Expect::Version(version)),
    };
    wire::Change { key: change.key().to_owned(), expect, action: Some(action) }
}

fn row(row: wire::Row) -> Row {
    Row { key: row.key, value: row.value, version: row.version }
}

impl Masters {
    /// The call runs as a task: a timer that another thread polls panics when its runtime shuts down.
    fn block_on<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, StateError>> + Send + 'static,
    ) -> Result<T, StateError> {
        let runtime = &self.shared.runtime;
        runtime.block_on(runtime.spawn(call)).unwrap_or_else(|error| {
            Err(StateError::Storage { doing: "reach", why: error.to_string() })
        })
    }
}

impl StateStore for Masters {
    fn get(&self, key: &str) -> Result<Option<Row>, StateError> {
        let (store, key) = (self.clone(), key.to_owned());
        self.block_on(async move { Ok(Self::get(&store, &key).await?.0) })
    }

    fn list(&self, prefix: &str) -> Result<Vec<Row>, StateError> {
        let (store, prefix) = (self.clone(), prefix.to_owned());
        self.block_on(async move { Ok(Self::list(&store, &prefix).await?.0) })
    }

    fn commit(&self, transaction: Transaction) -> Result<u64, StateError> {
        let store = self.clone();
        self.block_on(async move { Self::commit(&store, transaction).await })
    }
}
