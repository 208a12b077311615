//! Identity providers: each client secret goes into a row of its own, encrypted as the value of a secret is.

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
        let secrets = [spec.client_secret.take(), spec.device_client_secret.take()];
        let name = new.key.name.clone();
        new.spec = json!(spec);
        Box::pin(async move {
            let old = self.0.objects().read(|it| it.table.spec::<IdentityProvider>("", &name));
            // Other changes are possible while the provider is away.
            if old.is_none_or(|old| !is_same_client(&old, &spec)) {
                sso::check_provider(&spec).await.map_err(ObjectError::Invalid)?;
            }
            if secrets.iter().flatten().any(|it| !it.is_empty()) {
                self.0.prepare_key().await?;
            }
            let complete: Completion<'_> =
                Box::new(move |it, new| self.complete(it, new, &spec, &secrets));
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
        let status = status_of(old);
        for id in status.client_secret_id.into_iter().chain(status.device_client_secret_id) {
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
        [secret, device_secret]: &[Option<String>; 2],
    ) -> Result<(), ObjectError> {
        let random = || uuid::Uuid::new_v4().simple().to_string();
        let (old, mut status) = (transaction.table.get(&new.key), status_of(new));
        if old.is_none_or(|old| old.spec != new.spec) {
            status.epoch = random();
        }
        // Otherwise a change of the issuer would reveal the secret.
        let same = old
            .and_then(|it| it.spec::<IdentityProvider>())
            .filter(|old| is_same_client(old, spec));
        let has_same_device_client =
            same.as_ref().is_some_and(|old| old.device_client_id == spec.device_client_id);
        for (secret, id, may_stay) in [
            (secret, &mut status.client_secret_id, same.is_some()),
            (device_secret, &mut status.device_client_secret_id, has_same_device_client),
        ] {
            if let Some(id) = id.take_if(|_| secret.is_some() || !may_stay) {
                transaction.remove_row(row_of(&new.key, &id));
            }
            if let Some(secret) = secret.as_ref().filter(|it| !it.is_empty()) {
                let row = row_of(&new.key, id.insert(random()));
                let sealed = self.0.seal(transaction.table, &row, secret.as_bytes())?;
                transaction.put_row(row, sealed);
            }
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
