//! Backups, and their destinations, whose credentials go into a row of their own, encrypted as a secret is.

use std::sync::Arc;

use meros_master_backup::scheduled::{destination_of, plan_next_run, plan_next_verification};
use meros_master_secrets::{Secrets, remove_credentials};
use meros_objects::kinds::backup::Verification;
use meros_objects::kinds::backup_destination::Destination;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Kind, Object, Spec};
use meros_proto::cluster_version::Gate;
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};

/// The most backups of a namespace other than `default`: their statuses grow without a check of its space.
const BACKUPS_MAX: usize = 100;

pub(super) struct Backups(pub(super) Kind);

impl Controller for Backups {
    fn kind(&self) -> Kind {
        self.0
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let (table, namespace) = (transaction.table, &new.key.namespace);
        let spec = new.backup().expect("the spec was validated");
        destination_of(table, &new.key, &spec)?;
        let old = table.get(&new.key).and_then(|it| it.backup());
        let is_full = table.total(self.0.name, namespace).count >= BACKUPS_MAX;
        if old.is_none() && is_full && table.rules(namespace).is_some() {
            return Err(ObjectError::Conflict(format!("{namespace} has {BACKUPS_MAX} backups")));
        }
        let (mut status, now) = (new.backup_status(), transaction.now);
        let mut planned = status.clone();
        plan_next_run(&spec, &mut planned, now)
            .and_then(|()| plan_next_verification(&spec, &mut planned.verification, now))
            .map_err(ObjectError::Invalid)?;
        // The end of a run or verification plans the next.
        if !status.is_due(now) {
            (status.due, status.overdue) = (planned.due, planned.overdue);
        }
        if !status.verification.is_due(now) {
            status.verification.due = planned.verification.due;
        }
        // What is known of the former repository says nothing of the new one.
        if old.is_some_and(|old| old.destination != spec.destination) {
            let Verification { due, is_by_hand, runs, .. } = status.verification;
            status.verification = Verification { due, is_by_hand, runs, ..Verification::default() };
            status.saved.clear();
        }
        new.status = json!(status);
        Ok(())
    }
}

pub(super) struct Destinations(pub(super) Arc<Secrets>);

impl Controller for Destinations {
    fn kind(&self) -> Kind {
        Destination::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec: Destination = new.spec().expect("the spec was validated");
        let credentials = spec.credentials.take().map(|it| json!(it).to_string());
        new.spec = json!(spec);
        Box::pin(async move {
            self.0.check_protection().map_err(ObjectError::Conflict)?;
            self.0.prepare_key().await?;
            let complete: Completion<'_> =
                Box::new(move |it, new| self.store(it, new, credentials.as_deref()));
            Ok(Some(complete))
        })
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let spec: Destination = new.spec().expect("the spec was validated");
        if spec.is_external {
            let allowed = transaction.table.cluster_version().require(Gate::JUDGED_BACKUPS);
            allowed.map_err(|refusal| ObjectError::Conflict(refusal.to_string()))?;
        }
        let missing = spec.namespaces.iter().find(|it| !transaction.table.has_namespace(it));
        missing.map_or(Ok(()), |it| Err(ObjectError::Missing(Key::of::<Namespace>("", it))))
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        let table = transaction.table;
        if let Some(user) = table.backups().find(|it| it.spec["destination"] == old.key.name) {
            return Err(ObjectError::Conflict(format!("the {} uses the {}", user.key, old.key)));
        }
        remove_credentials(transaction, old);
        Ok(())
    }
}

impl Destinations {
    fn store(
        &self,
        transaction: &mut Transaction<'_>,
        new: &mut Object,
        credentials: Option<&str>,
    ) -> Result<(), ObjectError> {
        let Some(credentials) = credentials else {
            let old =
                transaction.table.get(&new.key).filter(|it| it.spec["url"] == new.spec["url"]);
            let why = "credentials: a new URL needs a password, and for S3 an access key";
            return old.map(drop).ok_or_else(|| ObjectError::Invalid(why.to_owned()));
        };
        self.0.store_credentials(transaction, new, credentials)
    }
}
