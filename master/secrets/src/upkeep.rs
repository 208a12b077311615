//! Keeps this master's keys in step with the keyring. After a rotation the leader encrypts all values again.
//! After a theft it begins one by itself.

use std::sync::Arc;
use std::time::Duration;

use meros_master_term::log::raft::{RaftStatus, Registry};
use meros_master_term::objects::{ObjectError, VALUES, put_row};
use meros_master_term::trust::theft::time_of_theft;
use meros_objects::Object;
use meros_objects::kinds::keyring::{Keyring, KeysInUse};
use meros_proto::state::{Change, change};
use meros_runtime::backoff::Backoff;
use serde_json::json;
use tracing::{info, warn};

use super::handle::not_stored;
use super::{Secrets, keys};

/// Fewer than a transaction may have.
const ROWS_AT_ONCE: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl Secrets {
    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.changes.follow(&self.objects), self.follow_keyring());
    }

    async fn follow_keyring(&self) {
        let (mut status, mut backoff) =
            (self.peers.registry.status(), Backoff::new(PAUSE_MIN, PAUSE_MAX));
        let Ok(mut trust) = self.peers.registry.read_state(Registry::trust) else { return };
        loop {
            let changed = self.changes.next(&Keyring::key());
            let theft = trust.borrow_and_update().as_deref().and_then(time_of_theft);
            let leads = matches!(*status.borrow_and_update(), RaftStatus::Leading { .. });
            let failure = self.settle(leads, theft).await.err();
            let pause = backoff.pause_if(failure.is_some()).unwrap_or_default();
            // The first attempts of a new master may come before it knows the others.
            if let Some(error) = failure.as_ref().filter(|_| pause > PAUSE_MAX / 4) {
                warn!(%error, "cannot bring the keys of the secrets up to date");
            }
            tokio::select! {
                () = changed.cancelled() => {}
                Ok(()) = status.changed() => {}
                Ok(()) = trust.changed() => {}
                () = tokio::time::sleep(pause), if failure.is_some() => {}
            }
        }
    }

    async fn settle(&self, leads: bool, theft: Option<String>) -> Result<(), ObjectError> {
        let Some((generation, keys)) = self.objects.read(|it| it.table.keyring()) else {
            return Ok(());
        };
        if leads && theft.is_some() && theft != keys.after_theft {
            return self.replace_stolen_key(generation + 1, theft).await;
        }
        self.get_key(&keys.current).await?;
        if keys.previous.is_empty() {
            // One more is kept, for a backup that has just copied the store.
            return self.keys.remove_before(generation.saturating_sub(1)).await.map_err(not_stored);
        }
        if !leads {
            for id in &keys.previous {
                self.get_key(id).await?;
            }
            return Ok(());
        }
        self.encrypt_again(&keys.current).await?;
        let done = json!(KeysInUse { previous: Vec::new(), ..keys.clone() });
        let finish = self.objects.change(|transaction| {
            let old = transaction.table.get(&Keyring::key());
            if let Some(old) = old.filter(|it| it.status["current"] == keys.current) {
                transaction.put(Object { status: done.clone(), ..Object::clone(old) });
            }
            Ok(())
        });
        finish.await?;
        info!(generation, "all secrets are encrypted with the new key");
        Ok(())
    }

    async fn replace_stolen_key(
        &self,
        generation: u64,
        theft: Option<String>,
    ) -> Result<(), ObjectError> {
        let id = self.key_for(generation).await?.ok_or_else(changed)?;
        let rotate = self.objects.change(|transaction| {
            let keyring = transaction.table.keyring().filter(|it| it.0 + 1 == generation);
            let ((_, keys), old) =
                keyring.zip(transaction.table.get(&Keyring::key())).ok_or_else(changed)?;
            let keys = KeysInUse { after_theft: theft.clone(), ..keys.rotated_to(id.clone()) };
            transaction.put(Object {
                spec: json!(Keyring { generation }),
                status: json!(keys),
                ..Object::clone(old)
            });
            Ok(())
        });
        rotate.await.map(drop)
    }

    /// Values that are stored from now on have the current key, because their transactions have seen the keyring.
    async fn encrypt_again(&self, current: &str) -> Result<(), ObjectError> {
        let (mut after, mut outcome) = (String::new(), Ok(()));
        loop {
            let rows = self.rows.page(VALUES, after, ROWS_AT_ONCE).await?;
            let Some(last) = rows.last() else { return outcome };
            after = last.key.clone();
            let mut changes = Vec::new();
            for row in rows {
                if keys::split(&row.value).is_some_and(|it| it.0 == current) {
                    continue;
                }
                let value = match outcome {
                    Ok(()) => self.unseal(&row.key, &row.value).await,
                    // The other masters were asked for a key in vain.
                    Err(_) => self.keys.unseal(&row.key, &row.value).ok_or_else(changed),
                };
                match value
                    .and_then(|it| self.keys.seal(current, &row.key, &it).ok_or_else(changed))
                {
                    Ok(sealed) => {
                        let expect = Some(change::Expect::Version(row.version));
                        changes.push(Change { expect, ..put_row(row.key, sealed) });
                    }
                    Err(error) => outcome = outcome.and(Err(error)),
                }
            }
            if self.objects.read(|it| it.table.keyring()).is_none_or(|it| it.1.current != current) {
                return Err(changed());
            }
            if !changes.is_empty() && self.rows.commit(changes).await?.is_none() {
                outcome = outcome.and(Err(changed()));
            }
        }
    }
}

fn changed() -> ObjectError {
    ObjectError::Unavailable("a secret or the key has changed during the rotation".to_owned())
}
