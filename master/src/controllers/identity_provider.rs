//! Identity providers: the client secret goes into a row of its own, encrypted as the value of a secret is.

use std::sync::Arc;

use meros_master_secrets::Secrets;
use meros_master_term::objects::row_of;
use meros_objects::kinds::identity_provider::{IdentityProvider, ProviderStatus};
use meros_objects::{Kind, Object, Spec};
use serde::Deserialize as _;
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};
use crate::sso;

const PROVIDERS_MAX: usize = 16;

pub(super) struct IdentityProviders(pub(super) Arc<Secrets>);

impl Controller for IdentityProviders {
    fn kind(&self) -> Kind {
        IdentityProvider::KIND
    }

    fn grants_rights(&self) -> bool {
        true
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec: IdentityProvider = new.spec().expect("the spec was validated");
        let (secret, name) = (spec.client_secret.take(), new.key.name.clone());
        new.spec = json!(spec);
        Box::pin(async move {
            let old = self.0.objects().read(|it| it.table.spec::<IdentityProvider>("", &name));
            // Other changes are possible while the provider is away.
            if old.is_none_or(|old| !is_same_client(&old, &spec)) {
                sso::check_provider(&spec).await.map_err(ObjectError::Invalid)?;
            }
            if secret.as_ref().is_some_and(|it| !it.is_empty()) {
                self.0.prepare_key().await?;
            }
            let complete: Completion<'_> =
                Box::new(move |it, new| self.complete(it, new, &spec, secret.as_deref()));
            Ok(Some(complete))
        })
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let all = transaction.table.list(IdentityProvider::KIND.name, None);
        match all.filter(|it| it.key != new.key).count() < PROVIDERS_MAX {
            true => Ok(()),
            false => Err(ObjectError::Conflict(format!("there are {PROVIDERS_MAX} providers"))),
        }
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        if let Some(id) = status_of(old).client_secret_id {
            transaction.remove_row(row_of(&old.key, &id));
        }
        Ok(())
    }
}

impl IdentityProviders {
    fn complete(
        &self,
        transaction: &mut Transaction<'_>,
        new: &mut Object,
        spec: &IdentityProvider,
        secret: Option<&str>,
    ) -> Result<(), ObjectError> {
        let random = || uuid::Uuid::new_v4().simple().to_string();
        let (old, mut status) = (transaction.table.get(&new.key), status_of(new));
        if old.is_none_or(|old| old.spec != new.spec) {
            status.epoch = random();
        }
        // Otherwise a change of the issuer would reveal the secret.
        let is_kept = secret.is_none()
            && old.and_then(|it| it.spec()).is_some_and(|old| is_same_client(&old, spec));
        if let Some(id) = status.client_secret_id.take_if(|_| !is_kept) {
            transaction.remove_row(row_of(&new.key, &id));
        }
        if let Some(secret) = secret.filter(|it| !it.is_empty()) {
            let row = row_of(&new.key, status.client_secret_id.insert(random()));
            let sealed = self.0.seal(transaction.table, &row, secret.as_bytes())?;
            transaction.put_row(row, sealed);
        }
        new.status = json!(status);
        Ok(())
    }
}

fn is_same_client(one: &IdentityProvider, other: &IdentityProvider) -> bool {
    (&one.issuer, &one.authority, &one.client_id)
        == (&other.issuer, &other.authority, &other.client_id)
}

fn status_of(provider: &Object) -> ProviderStatus {
    ProviderStatus::deserialize(&provider.status).unwrap_or_default()
}
