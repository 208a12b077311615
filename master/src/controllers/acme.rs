//! The ACME account, which is registered before it is stored, and the certificates that the leader orders.

use std::sync::Arc;
use std::time::Duration;

use meros_master_gateway::acme::{register, remove_value, store_value};
use meros_master_secrets::{Secrets, remove_credentials};
use meros_objects::kinds::acme::{AcmeAccount, AcmeCertificate};
use meros_objects::{Kind, Object, Spec};
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};

/// Shorter than clients wait for an answer.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Accounts(pub(super) Arc<Secrets>);

impl Controller for Accounts {
    fn kind(&self) -> Kind {
        AcmeAccount::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec: AcmeAccount = new.spec().expect("the spec was validated");
        let variables = spec.dns.as_mut().and_then(|it| it.variables.take());
        new.spec = json!(AcmeAccount { eab_key: None, ..spec.clone() });
        Box::pin(async move {
            self.0.check_protection().map_err(ObjectError::Conflict)?;
            self.0.prepare_key().await?;
            let registered = tokio::time::timeout(REGISTER_TIMEOUT, register(&self.0, &spec)).await;
            let late = |_| Err(format!("{} doesn't answer", spec.directory));
            let (url, credentials) =
                registered.unwrap_or_else(late).map_err(ObjectError::Invalid)?;
            let complete: Completion<'_> = Box::new(move |transaction, new| {
                new.status["url"] = url.as_str().into();
                if spec.dns.is_none() {
                    remove_credentials(transaction, new);
                    new.status.as_object_mut().and_then(|it| it.remove(Object::CREDENTIALS_ID));
                }
                if let Some(variables) = &variables {
                    self.0.store_credentials(transaction, new, &json!(variables).to_string())?;
                }
                store_value(&self.0, transaction, new, &credentials)
            });
            Ok(Some(complete))
        })
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        remove_value(transaction, old);
        remove_credentials(transaction, old);
        Ok(())
    }
}

pub(super) struct Certificates;

impl Controller for Certificates {
    fn kind(&self) -> Kind {
        AcmeCertificate::KIND
    }

    fn put(&self, _: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let why = "only the leader creates these, for the domains of routes";
        if new.status.is_null() { Err(ObjectError::Invalid(why.to_owned())) } else { Ok(()) }
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        remove_value(transaction, old);
        Ok(())
    }
}
