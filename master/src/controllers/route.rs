//! Routes of the gateways.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_master_gateway::login::renew_key;
use meros_master_secrets::Secrets;
use meros_objects::kinds::login_key::LoginKey;
use meros_objects::kinds::route::Route;
use meros_objects::{Kind, Object, Spec};
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};

pub(super) struct Routes {
    pub(super) secrets: Arc<Secrets>,
    pub(super) has_members: bool,
}

impl Controller for Routes {
    fn kind(&self) -> Kind {
        Route::KIND
    }

    /// Creates the key of logins. A login that can't work isn't refused, or the route would stay as open as it was.
    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let needs_key =
            self.has_members && new.spec().is_some_and(|it: Route| it.has_cluster_login());
        Box::pin(async move {
            if !needs_key {
                return Ok(None);
            }
            self.secrets.prepare_key().await?;
            let create: Completion<'_> = Box::new(|transaction, _| {
                if transaction.table.get(&LoginKey::key()).is_none() {
                    let mut key =
                        Object { key: LoginKey::key(), spec: json!({}), ..Object::default() };
                    renew_key(&self.secrets, transaction, &mut key)?;
                    transaction.put(key);
                }
                Ok(())
            });
            Ok(Some(create))
        })
    }

    /// A domain whose grant was revoked may stay, so that the rest can still be changed. No gateway gets it.
    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let (table, spec) =
            (transaction.table, new.spec::<Route>().expect("the spec was validated"));
        let old: Route = table.get(&new.key).and_then(|it| it.spec()).unwrap_or_default();
        let kept = BTreeSet::from_iter(old.domains());
        let mut added = spec.domains().filter(|it| !kept.contains(it));
        added
            .try_for_each(|it| table.check_domain_use(it, &new.key.namespace))
            .map_err(ObjectError::Forbidden)
    }
}
