//! The part of the store that only masters use. It holds the [cluster objects](crate::objects).
//!
//! Any master reads its own replica. Writes go to the store's leader, which takes them only from masters.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_proto::state::state_store_client::StateStoreClient;
use meros_proto::state::{
    Change, CommitRequest, Delete, GetRequest, ListRequest, Row, WatchResponse, change,
    commit_response,
};
use meros_runtime::sync::lock;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::handle::StoreHandle;
use super::service;
use super::view::View;

/// The store's namespace with this part.
pub(super) const NAMESPACE: &str = "meros:objects";
/// Its owner. No caller has this name, since a principal of HTTP basic can't contain a colon.
pub(super) const OWNER: &str = "meros:masters";

/// How long a call waits for a leader of the store: several elections.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause before the same leader is asked again.
const RETRY: Duration = Duration::from_millis(200);

/// The rows that one transaction deletes when a store is cleared.
const CLEARED_AT_ONCE: u32 = 100;

#[derive(Clone)]
pub struct ReservedRows {
    store: StoreHandle,
    identities: Identities,
    /// The address of the last leader, and a connection to it.
    connection: Arc<Mutex<Option<(String, Channel)>>>,
}

impl ReservedRows {
    pub fn new(store: StoreHandle, identities: Identities) -> Self {
        Self { store, identities, connection: Arc::default() }
    }

    /// Changes whenever these rows may have changed in this master's replica.
    pub fn changed(&self) -> watch::Receiver<()> {
        self.store.shared.reserved_changed.subscribe()
    }

    /// If no other master has the store: completes when that ends.
    pub fn while_alone(&self) -> Option<impl Future<Output = ()> + use<>> {
        let node = self.store.node();
        let mut membership = node.membership();
        node.sole_member_term().map(|_| async move {
            // It fails when this master stops.
            let _ = membership.wait_for(|it| it.votes.len() != 1).await.map(drop);
        })
    }

    /// This replica's rows that begin with `prefix`, and its revision.
    pub async fn list(&self, prefix: &'static str) -> Result<(Vec<Row>, u64), Status> {
        service::read_from(&self.store, move |transaction| {
            let view = View::open(transaction, NAMESPACE, Some(OWNER), 0)?;
            let mut request = ListRequest { prefix: prefix.into(), ..ListRequest::default() };
            let mut rows = Vec::new();
            loop {
                let page = view.page(&request)?;
                rows.extend(page.rows);
                match rows.last().filter(|_| page.more) {
                    Some(last) => request.after.clone_from(&last.key),
                    None => return Ok((rows, view.revision())),
                }
            }
        })
        .await
    }

    /// This replica's next rows that begin with `prefix` and follow `after`; none at the end.
    pub async fn page(&self, prefix: &str, after: String, limit: u32) -> Result<Vec<Row>, Status> {
        let request = ListRequest { prefix: prefix.into(), after, limit, ..ListRequest::default() };
        service::read_from(&self.store, move |transaction| {
            Ok(View::open(transaction, NAMESPACE, Some(OWNER), 0)?.page(&request)?.rows)
        })
        .await
    }

    /// A row of this replica.
    pub async fn local(&self, key: String) -> Result<Option<Row>, Status> {
        service::read_from(&self.store, move |transaction| {
            View::open(transaction, NAMESPACE, Some(OWNER), 0)?.row(&key)
        })
        .await
    }

    /// A row of a framework's store in this replica.
    pub async fn row_of(&self, store: &str, key: &'static str) -> Result<Option<Row>, Status> {
        let store = store.to_owned();
        service::read_from(&self.store, move |transaction| {
            View::open(transaction, &store, None, 0)?.row(key)
        })
        .await
    }

    /// This replica's next transactions on such rows, and the revision up to which there are no others.
    pub async fn changes(
        &self,
        prefix: &'static str,
        after: u64,
    ) -> Result<(Vec<WatchResponse>, u64), Status> {
        service::read_from(&self.store, move |transaction| {
            View::open(transaction, NAMESPACE, Some(OWNER), 0)?.changes(prefix, after)
        })
        .await
    }

    /// A row after all acknowledged writes.
    pub async fn latest(&self, key: &str) -> Result<Option<Row>, Status> {
        let request = GetRequest { namespace: NAMESPACE.into(), key: key.into() };
        let response = self.at_leader(|leader| {
            let request = request.clone();
            async move {
                match leader {
                    Some(mut leader) => Ok(leader.get(request).await?.into_inner()),
                    None => service::get(&self.store, Some(OWNER.into()), request).await,
                }
            }
        });
        Ok(response.await?.row)
    }

    /// Commits a transaction. Returns its revision, or `None` if a precondition didn't hold.
    pub async fn commit(&self, changes: Vec<Change>) -> Result<Option<u64>, Status> {
        self.commit_to(NAMESPACE, changes).await
    }

    /// The names and sizes of a namespace's stores in this replica.
    pub async fn stores_of(&self, namespace: &str) -> Result<Vec<(Arc<str>, u64)>, Status> {
        Ok(self.store.stores_of(namespace, u64::MAX).await?.stores)
    }

    /// Deletes the rows that this replica has in a store of a namespace that is being removed.
    pub async fn clear(&self, store: &Arc<str>) -> Result<(), Status> {
        let mut after = String::new();
        loop {
            let request = ListRequest { after, limit: CLEARED_AT_ONCE, ..ListRequest::default() };
            let name = Arc::clone(store);
            let page = service::read_from(&self.store, move |transaction| {
                View::open(transaction, &name, None, 0)?.page(&request)
            });
            let rows = page.await?.rows;
            let Some(last) = rows.last() else { return Ok(()) };
            after = last.key.clone();
            let action = Some(change::Action::Delete(Delete {}));
            let delete = |row: Row| Change { key: row.key, expect: None, action: action.clone() };
            self.commit_to(store, rows.into_iter().map(delete).collect()).await?;
        }
    }

    async fn commit_to(&self, store: &str, changes: Vec<Change>) -> Result<Option<u64>, Status> {
        let owner = (store == NAMESPACE).then_some(OWNER);
        // With an id, a transaction whose answer was lost is applied once.
        let id = uuid::Uuid::new_v4().as_bytes().to_vec().into();
        let request = CommitRequest { namespace: store.into(), id, lease: None, changes };
        let response = self.at_leader(|leader| {
            let request = request.clone();
            async move {
                match leader {
                    Some(mut leader) => Ok(leader.commit(request).await?.into_inner()),
                    None => service::commit(&self.store, owner.map(Arc::from), request).await,
                }
            }
        });
        Ok(match response.await?.result {
            Some(commit_response::Result::Revision(revision)) => Some(revision),
            _ => None,
        })
    }

    /// Repeats `call` until a leader answers it. Its argument is `None` unless another master leads.
    async fn at_leader<T, F: Future<Output = Result<T, Status>>>(
        &self,
        call: impl Fn(Option<StateStoreClient<Channel>>) -> F,
    ) -> Result<T, Status> {
        let mut status = self.store.node().status();
        let attempts = async {
            loop {
                status.mark_unchanged();
                let attempt = async {
                    match call(self.leader().await?).await {
                        Err(error) if is_transient(&error) => Err(error),
                        answered => Ok(answered),
                    }
                };
                let attempt_or_pause = async {
                    let answered = attempt.await.ok();
                    if answered.is_none() {
                        *lock(&self.connection) = None;
                        sleep(RETRY).await;
                    }
                    answered
                };
                tokio::select! {
                    answered = attempt_or_pause => if let Some(answered) = answered { return answered },
                    // A silent leader never answers.
                    Ok(()) = status.changed() => {}
                }
            }
        };
        let none = |_| Err(Status::unavailable("no master leads the store"));
        timeout(LEADER_WAIT_MAX, attempts).await.unwrap_or_else(none)
    }

    async fn leader(&self) -> Result<Option<StateStoreClient<Channel>>, Status> {
        let Some(address) = self.store.leader() else { return Ok(None) };
        let known = lock(&self.connection).clone();
        if let Some((_, channel)) = known.filter(|known| known.0 == address) {
            return Ok(Some(StateStoreClient::new(channel)));
        }
        let connector = MasterConnector::new(self.identities.borrow().clone());
        let channel =
            connector.connect(&address, LEADER_WAIT_MAX).await.map_err(Status::unavailable)?;
        let known = Some((address, channel.clone()));
        *lock(&self.connection) = known;
        Ok(Some(StateStoreClient::new(channel)))
    }
}

/// Whether the leader has changed, is busy, or the connection to it broke.
fn is_transient(error: &Status) -> bool {
    matches!(error.code(), Code::Unavailable | Code::Unknown | Code::Cancelled)
}
