//! The keyring: its next generation gets a new key. The leader then encrypts all values again.

use std::sync::Arc;

use meros_master_secrets::Secrets;
use meros_objects::kinds::keyring::Keyring;
use meros_objects::{Kind, Object, Spec};
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};

pub(super) struct Keyrings(pub(super) Arc<Secrets>);

impl Controller for Keyrings {
    fn kind(&self) -> Kind {
        Keyring::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let wanted = new.spec::<Keyring>().unwrap_or_default().generation;
        Box::pin(async move {
            let key = self.0.key_for(wanted).await?;
            let rotate: Completion<'_> = Box::new(move |transaction, new| {
                let (generation, old) = transaction.table.keyring().unwrap_or_default();
                if wanted == generation {
                    return Ok(());
                }
                let current =
                    key.clone().filter(|_| wanted == generation + 1).ok_or_else(|| {
                        ObjectError::Conflict(format!("the next generation is {}", generation + 1))
                    })?;
                new.status = json!(old.rotated_to(current));
                Ok(())
            });
            Ok(Some(rotate))
        })
    }

    fn remove(&self, _: &mut Transaction<'_>, _: &Object) -> Result<(), ObjectError> {
        Err(ObjectError::Conflict("the keyring can't be removed".to_owned()))
    }
}
