//! Receivers of alerts, whose URLs go into rows of their own, encrypted as a secret is.

use std::sync::Arc;

use meros_master_secrets::{Secrets, remove_credentials};
use meros_notify::{BadRecipient, Destination, Webhook, parse_mailbox};
use meros_objects::kinds::alert_receiver::{Channel, Status};
use meros_objects::{DEFAULT_NAMESPACE, Key, Kind, Object};
use serde_json::json;

use super::{Completion, Controller, Later, ObjectError, Transaction};

/// The most receivers of a namespace: their statuses grow without a check of its space.
const OF_NAMESPACE_MAX: usize = 5;
const OF_CLUSTER_MAX: usize = 32;

pub(super) struct Receivers {
    pub(super) kind: Kind,
    pub(super) secrets: Arc<Secrets>,
}

/// The URL in a PUT.
struct Given {
    url: String,
    destination: Destination,
    /// The id of the stored credentials, if they are the same.
    same_as: Option<String>,
}

impl Controller for Receivers {
    fn kind(&self) -> Kind {
        self.kind
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let mut spec = new.receiver().expect("the spec was validated");
        let (key, url) = (new.key.clone(), spec.url.take());
        new.spec = json!(spec);
        Box::pin(async move {
            for address in &spec.to {
                parse_mailbox(address)
                    .map_err(|why| invalid(&format!("to: '{address:.80}'"), &why))?;
            }
            let given = match url {
                Some(url) => Some(self.prepare_url(&key, url).await?),
                None => None,
            };
            let complete: Completion<'_> = Box::new(move |transaction, new| match &given {
                Some(given) => self.store_url(transaction, new, given),
                None if spec.channel == Channel::Mail => use_mail(transaction, new),
                None => {
                    new.credentials_id().map(drop).ok_or_else(|| invalid("url", &BadRecipient::Url))
                }
            });
            Ok(Some(complete))
        })
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let (table, namespace) = (transaction.table, &*new.key.namespace);
        if namespace == DEFAULT_NAMESPACE {
            let why = "the namespace default has no members: create a receiver of the cluster";
            return Err(ObjectError::Invalid(why.to_owned()));
        }
        let most = if namespace.is_empty() { OF_CLUSTER_MAX } else { OF_NAMESPACE_MAX };
        match table.get(&new.key) {
            None if table.total(self.kind.name, namespace).count >= most => {
                Err(ObjectError::Conflict(format!("there are {most} receivers: remove one")))
            }
            Some(old) if old.spec["type"] != new.spec["type"] => {
                Err(ObjectError::Conflict(format!("the type of the {} can't be changed", new.key)))
            }
            _ => Ok(()),
        }
    }

    fn remove(&self, transaction: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        remove_credentials(transaction, old);
        Ok(())
    }
}

impl Receivers {
    async fn prepare_url(&self, key: &Key, url: String) -> Result<Given, ObjectError> {
        let Webhook { destination, .. } = url.parse().map_err(|why| invalid("url", &why))?;
        self.secrets.check_protection().map_err(ObjectError::Conflict)?;
        self.secrets.prepare_key().await?;
        let mut same_as = None;
        if let Some(old) = self.secrets.objects().read(|it| it.table.get(key).cloned())
            && self.secrets.read_credentials(&old).await.is_ok_and(|stored| stored == url)
        {
            same_as = old.credentials_id().map(str::to_owned);
        }
        Ok(Given { url, destination, same_as })
    }

    /// Another URL knows of no alert yet.
    fn store_url(
        &self,
        transaction: &mut Transaction<'_>,
        new: &mut Object,
        Given { url, destination, same_as }: &Given,
    ) -> Result<(), ObjectError> {
        if !new.key.namespace.is_empty() {
            let hosts = transaction.table.alert_policy().notify_hosts;
            destination.check(&Vec::from_iter(hosts.iter().flat_map(|it| it.parse()))).map_err(
                |why| {
                    let remedy = "the cluster's admin allows it with `meros alert configure`";
                    ObjectError::Forbidden(format!("url: {why}; {remedy}"))
                },
            )?;
        }
        if same_as.is_some() && same_as.as_deref() == new.credentials_id() {
            return Ok(());
        }
        remove_credentials(transaction, new);
        new.status = json!(Status { host: destination.host.clone(), ..Status::default() });
        self.secrets.store_credentials(transaction, new, url)
    }
}

/// Other addresses know of no alert yet.
fn use_mail(transaction: &Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
    if transaction.table.alert_policy().mail.is_none() {
        return Err(ObjectError::Conflict(meros_master_alerts::NO_MAIL_SERVER.to_owned()));
    }
    if transaction.table.get(&new.key).is_none_or(|old| old.spec["to"] != new.spec["to"]) {
        new.status = json!(Status::default());
    }
    Ok(())
}

fn invalid(field: &str, why: &BadRecipient) -> ObjectError {
    ObjectError::Invalid(format!("{field}: {why}"))
}
