//! Answers the requests for values that come over one agent's link.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use meros_master_term::callers::is_private;
use meros_objects::Key;
use meros_plugin_api::secret_resolver::{Lookup, ResolveError};
use meros_proto::link::{FromMaster, SecretAnswer, SecretRequest, from_master};
use meros_proto::phrase::MISSING_SECRET;
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use meros_secrets::{Reference, Store, VALUE_BYTES_MAX, split_grant};
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::Secrets;
use super::grants::{Grant, Subject};
use super::launches::{LinkGrants, minutes_now};

/// The open requests of an agent. Each file that is replaced in place has one.
const REQUESTS_MAX: usize = 16_384;
/// Longer than any request with a valid grant.
const REQUEST_BYTES_MAX: usize = 4_096;
/// So many values are in memory for a link.
const VALUES_MAX: usize = 8;
/// How long after its launch a task gets an external secret, whose grant names no version.
const EXTERNAL_MINUTES_MAX: u64 = 60;

/// Dropping it ends the open requests.
pub struct Delivery {
    link: Arc<Link>,
    open: HashMap<u64, AbortOnDropHandle<()>>,
    /// At this size, `open` loses the requests that were answered.
    sweep_at: usize,
}

struct Link {
    grants: Arc<LinkGrants>,
    /// Nobody on the way can read it.
    is_private: bool,
    turns: Semaphore,
    /// Boxed, because each link's channel has room for 32 from the start.
    answers: mpsc::Sender<Box<FromMaster>>,
}

impl Delivery {
    /// Also returns the answers.
    pub fn new(
        grants: Arc<LinkGrants>,
        connection: &Connection,
    ) -> (Self, mpsc::Receiver<Box<FromMaster>>) {
        let (answers, receiver) = mpsc::channel(1);
        let is_private = is_private(connection);
        let link =
            Arc::new(Link { grants, is_private, turns: Semaphore::new(VALUES_MAX), answers });
        (Self { link, open: HashMap::new(), sweep_at: 0 }, receiver)
    }

    /// Doesn't wait. False: the agent asks for more than any valid one does.
    pub fn take(&mut self, request: SecretRequest) -> bool {
        if request.reference.is_empty() {
            self.open.remove(&request.id);
            return true;
        }
        if self.open.len() >= self.sweep_at {
            self.open.retain(|_, task| !task.is_finished());
            self.sweep_at = REQUESTS_MAX.min(2 * self.open.len());
        }
        if self.open.len() >= REQUESTS_MAX
            || prost::Message::encoded_len(&request) > REQUEST_BYTES_MAX
        {
            return false;
        }
        let (id, link) = (request.id, Arc::clone(&self.link));
        self.open.insert(id, AbortOnDropHandle::new(spawn(link.answer(request))));
        true
    }
}

impl Link {
    async fn answer(self: Arc<Self>, request: SecretRequest) {
        if let Err(error) = self.deliver(&request).await {
            self.send(SecretAnswer {
                id: request.id,
                error: Some(error),
                ..SecretAnswer::default()
            })
            .await;
        }
    }

    async fn deliver(&self, request: &SecretRequest) -> Result<(), String> {
        let (secrets, id, field) = (&*self.grants.secrets, request.id, request.key.as_deref());
        let (reference, grant) = self.admit(request).await?;
        if reference.store == Store::Identity {
            let next = secrets.next_context(&reference.path, grant, request.after.as_deref());
            let (value, version) = next.await?;
            self.send(SecretAnswer { id, value, version, error: None }).await;
            return Ok(());
        }
        let Some(key) = Key::of_reference(&reference, grant.namespace) else {
            let value = secrets.look_up(&reference, field, grant).await?;
            self.send(SecretAnswer { id, value, ..SecretAnswer::default() }).await;
            return Ok(());
        };
        let version = match (reference.file.signal, &request.after) {
            (Some(_), Some(known)) => secrets.next_version(&key, known).await,
            _ => secrets.granted_version(&reference, &key, grant).await?,
        };
        let _turn = self.turns.acquire().await;
        let value = secrets.read(&key, &version).await;
        let value = value.map_err(|error| format!("cannot read the {key}: {error}"))?;
        let value = field.map_or(Ok(value.clone()), |field| field_of(&value, field, &key))?;
        self.send(SecretAnswer { id, value, version, error: None }).await;
        Ok(())
    }

    async fn admit<'a>(
        &self,
        request: &'a SecretRequest,
    ) -> Result<(Reference, Grant<'a>), String> {
        let secrets = &self.grants.secrets;
        let agent = self.grants.agent().ok_or("the agent is not registered")?;
        let unavailable = |error| format!("cannot look up secrets: {error}");
        secrets.objects.until_founded().await;
        secrets.grants.load(&secrets.rows).await.map_err(unavailable)?;
        let (text, grant) = split_grant(&request.reference);
        let subject = Subject { agent: &agent, reference: text, key: request.key.as_deref() };
        let Some(grant) = grant.and_then(|it| secrets.grants.verify(subject, it)) else {
            warn!(%agent, "an agent asked for a secret that none of its tasks was given");
            return Err("no task of this agent was given that secret".to_owned());
        };
        let reference: Reference = text.parse()?;
        if reference.store != Store::Config {
            secrets.check_protection()?;
            self.is_private.then_some(()).ok_or("an agent needs a certificate to get secrets")?;
        }
        Ok((reference, grant))
    }

    async fn send(&self, answer: SecretAnswer) {
        let message = Some(from_master::Message::SecretAnswer(answer));
        // If the link is gone, the agent asks again.
        let _ = self.answers.send(Box::new(FromMaster { message })).await;
    }
}

impl Secrets {
    /// The id of the version that was current at the launch; for a file that follows changes, of the current one.
    async fn granted_version(
        &self,
        reference: &Reference,
        key: &Key,
        grant: Grant<'_>,
    ) -> Result<String, String> {
        let is_kept = || {
            self.versions(key).is_some_and(|it| it.versions.iter().any(|it| it.id == grant.scope))
        };
        if !is_kept() {
            // An earlier leader may have been ahead of this master.
            self.objects.catch_up().await.map_err(|error| error.to_string())?;
        }
        match reference.file.signal {
            None if is_kept() => Ok(grant.scope.to_owned()),
            None => {
                self.version_of(reference, grant.namespace)?;
                Err(format!("the {key} has changed since the task was launched"))
            }
            Some(_) => Ok(self.version_of(reference, grant.namespace)?.id),
        }
    }

    /// Waits until the current version is another than `known`.
    async fn next_version(&self, key: &Key, known: &str) -> String {
        let is_kept =
            || self.versions(key).is_some_and(|it| it.versions.iter().any(|it| it.id == known));
        // A master that lags must not go back to an earlier version.
        while !is_kept() && self.objects.catch_up().await.is_err() {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        loop {
            let changed = self.changes.next(key);
            let current = self.versions(key).and_then(|mut it| it.versions.pop());
            match current.filter(|it| it.id != known) {
                Some(current) => return current.id,
                None => changed.cancelled().await,
            }
        }
    }

    async fn look_up(
        &self,
        reference: &Reference,
        key: Option<&str>,
        grant: Grant<'_>,
    ) -> Result<Bytes, String> {
        let Store::External(scheme) = &reference.store else {
            return Err("it is not external".to_owned());
        };
        if grant
            .scope
            .parse()
            .is_ok_and(|at: u64| minutes_now().saturating_sub(at) > EXTERNAL_MINUTES_MAX)
        {
            return Err(format!("the task was launched too long ago to get '{reference}'"));
        }
        let (resolver, mut lookup) = (self.resolver(scheme)?, Lookup::default());
        (lookup.namespace, lookup.path) = (grant.namespace, &reference.path);
        (lookup.version, lookup.key) = (reference.version, key);
        // Each plugin has turns of its own, so that one that hangs takes none from the others.
        let is_built_in = self.resolvers.iter().any(|it| it.scheme() == scheme);
        let _turn = if is_built_in { Some(self.lookups.acquire().await) } else { None };
        match resolver.resolve(lookup).await {
            Ok(value) if value.len() <= VALUE_BYTES_MAX => Ok(value),
            Ok(_) => Err(format!("'{reference}' has more than {} KiB", VALUE_BYTES_MAX >> 10)),
            Err(ResolveError::Missing(why)) => Err(format!("{MISSING_SECRET}{why}")),
            Err(ResolveError::Failed(why)) => Err(format!("cannot read '{reference}': {why}")),
            Err(_) => Err(format!("cannot read '{reference}'")),
        }
    }
}

/// A field of a value that is a JSON object.
fn field_of(value: &[u8], field: &str, key: &Key) -> Result<Bytes, String> {
    // The parser's error may quote the value.
    let fields: Result<serde_json::Map<String, Value>, _> = serde_json::from_slice(value);
    let mut fields =
        fields.map_err(|_| format!("the {key} is no JSON object, so it has no keys"))?;
    match fields.remove(field) {
        Some(Value::String(text)) => Ok(text.into()),
        Some(other) => Ok(other.to_string().into()),
        None => Err(format!("{MISSING_SECRET}the {key} has no key {field:?}")),
    }
}
