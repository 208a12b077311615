//! The policy for alerts, whose mail password goes into a row of its own, encrypted as a secret is.

use std::sync::Arc;

use meros_master_secrets::{Secrets, remove_credentials};
use meros_notify::{AllowedHost, BadRecipient, Destination, parse_mailbox};
use meros_objects::kinds::alert_policy::AlertPolicy;
use meros_objects::{Kind, Object, Spec};
use serde_json::{Value, json};

use super::{Completion, Controller, Later, ObjectError, Transaction};

pub(super) struct AlertPolicies(pub(super) Arc<Secrets>);

impl Controller for AlertPolicies {
    fn kind(&self) -> Kind {
        AlertPolicy::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec: AlertPolicy = new.spec().expect("the spec was validated");
        let password = spec.mail.as_mut().and_then(|it| it.password.take());
        new.spec = json!(spec);
        Box::pin(async move {
            check(&spec)?;
            if password.is_some() {
                self.0.check_protection().map_err(ObjectError::Conflict)?;
                self.0.prepare_key().await?;
            }
            let complete: Completion<'_> = Box::new(move |transaction, new| match &password {
                Some(password) => self.0.store_credentials(transaction, new, password),
                None => keep_password(transaction, new),
            });
            Ok(Some(complete))
        })
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        remove_credentials(transaction, old);
        Ok(())
    }
}

fn check(spec: &AlertPolicy) -> Result<(), ObjectError> {
    let invalid = |field: &str, why: BadRecipient| ObjectError::Invalid(format!("{field}: {why}"));
    for host in &spec.notify_hosts {
        host.parse::<AllowedHost>()
            .map_err(|why| invalid(&format!("notifyHosts: '{host:.80}'"), why))?;
    }
    let Some(mail) = &spec.mail else { return Ok(()) };
    Destination::parse(&mail.server).map_err(|why| invalid("mail.server", why))?;
    parse_mailbox(&mail.from).map(drop).map_err(|why| invalid("mail.from", why))
}

/// With another server, the stored password would be revealed to it.
fn keep_password(transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
    let login = |it: &Object| ["server", "user"].map(|field| it.spec["mail"][field].clone());
    if new.spec["mail"]["user"].is_null() {
        remove_credentials(transaction, new);
        new.status = Value::Null;
    } else if transaction.table.get(&new.key).is_none_or(|old| login(old) != login(new)) {
        return Err(ObjectError::Invalid(
            "mail.password: a new server or user needs one".to_owned(),
        ));
    }
    Ok(())
}
