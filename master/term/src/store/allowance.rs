//! A namespace's share of the store: the stores named `NAMESPACE` and `NAMESPACE.…`.
//!
//! The store's leader checks before it proposes, so the replicated rules stay the same for all releases.
//!
//! Only bytes are set aside for a namespace, and names of stores aren't. The store has 10,000 names, so a
//! cluster with more than 2,500 namespaces needs a lower limit `stores` than the default of 4.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use meros_namespaces::{Limit, of_name};
use meros_proto::state::{CommitRequest, change};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tonic::Status;

use super::handle::StoreHandle;
use super::service::unavailable_status;
use super::worker::GroupSizes;
use crate::objects::Objects;

/// Namespaces share so many turns.
const TURNS: usize = 64;
/// However low the limit is, watchers and repeated requests get so much history.
const HISTORY_BYTES_MIN: u64 = 64 << 10;

pub(super) struct Allowances {
    objects: Objects,
    /// A namespace's commits wait for each other, or each could use the same room.
    turns: Vec<Arc<Mutex<()>>>,
    hasher: RandomState,
}

impl Allowances {
    pub(super) fn new(objects: Objects) -> Self {
        let turns = (0..TURNS).map(|_| Arc::default()).collect();
        Self { objects, turns, hasher: RandomState::new() }
    }

    /// Checks a member's transaction, which must be applied before the result is dropped. First cuts the histories of
    /// the namespace's stores to as many bytes as their rows may have.
    pub(super) async fn admit(
        &self,
        store: &StoreHandle,
        request: &CommitRequest,
    ) -> Result<OwnedMutexGuard<()>, Status> {
        let name = of_name(&request.namespace);
        let rules = self.objects.read(|it| it.table.rules(name));
        let rules = rules
            .ok_or_else(|| Status::permission_denied(format!("there is no namespace {name}")))?;
        let turn = &self.turns[self.hasher.hash_one(name) as usize % TURNS];
        let turn = Arc::clone(turn).lock_owned().await;
        let history_bytes = rules.spec.limit(Limit::StoreBytes).max(HISTORY_BYTES_MIN);
        let GroupSizes { stores, compactions } = store.stores_of(name, history_bytes).await?;
        // All masters know this operation, or there would be no namespace. It is never refused.
        for op in compactions {
            drop(store.apply(op, 0).await.map_err(|why| unavailable_status(store, &why))?);
        }
        let is_new = stores.iter().all(|it| *it.0 != *request.namespace);
        let (count, bytes) = (stores.len() as u64, stores.iter().map(|it| it.1).sum::<u64>());
        // What a value replaces isn't subtracted.
        let added = request.changes.iter().map(|it| match &it.action {
            Some(change::Action::Put(put)) => (it.key.len() + put.value.len()) as u64,
            _ => 0,
        });
        (rules.judge_count(Limit::Stores, count, count + u64::from(is_new)))
            .and_then(|()| {
                let fits = rules.judge_count(Limit::StoreBytes, bytes, bytes + added.sum::<u64>());
                fits.map_err(|why| format!("{why}; its stores use {bytes} bytes"))
            })
            .map_err(Status::resource_exhausted)?;
        Ok(turn)
    }

    /// Whether a master's transaction only empties a store of a namespace that is being removed.
    pub(super) async fn is_clearing(&self, request: &CommitRequest) -> bool {
        let only_deletes = request.lease.is_none()
            && request
                .changes
                .iter()
                .all(|it| matches!(it.action, Some(change::Action::Delete(_))));
        let rules = || self.objects.read(|it| it.table.rules(of_name(&request.namespace)));
        only_deletes
            && self.objects.catch_up().await.is_ok()
            && rules().is_some_and(|it| it.spec.removing)
    }
}
