//! The key of logins. Putting it makes a new one, which ends all logins in front of apps.

use std::sync::Arc;

use meros_master_gateway::login::renew_key;
use meros_master_secrets::Secrets;
use meros_objects::kinds::login_key::LoginKey;
use meros_objects::{Kind, Object, Spec};

use super::{Completion, Controller, Later, ObjectError, Transaction};

pub(super) struct LoginKeys(pub(super) Arc<Secrets>);

impl Controller for LoginKeys {
    fn kind(&self) -> Kind {
        LoginKey::KIND
    }

    fn prepare_put<'a>(&'a self, _: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        Box::pin(async move {
            self.0.check_protection().map_err(ObjectError::Conflict)?;
            self.0.prepare_key().await?;
            let renew: Completion<'_> =
                Box::new(|transaction, new| renew_key(&self.0, transaction, new));
            Ok(Some(renew))
        })
    }

    fn remove(&self, _: &mut Transaction<'_>, _: &Object) -> Result<(), ObjectError> {
        Err(ObjectError::Conflict("the key of logins stays; a PUT replaces it".to_owned()))
    }
}
