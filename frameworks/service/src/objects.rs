//! Keeps the mirror of the masters' objects current, for the core and for requests.
//!
//! It watches the master that the framework is subscribed to, and begins again with each subscription. The core gets
//! each event before requests can see it, so what a request has seen, the core knows when it handles that request.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt};
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::kinds::secret_claim::SecretClaim;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Event, Key, Kind, Object, Spec};
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, follow};
use meros_runtime::inbox::Inbox;
use meros_sdk::http::{Method, Response, StatusCode, Streaming};
use meros_service_core::{AwaitedClaims, MasterEvent, Mirror, ObjectEvent};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::OperatorClient;
use crate::operator::Outcome;

const KINDS: [Kind; 5] =
    [Namespace::KIND, Secret::KIND, Config::KIND, SecretClaim::KIND, Volume::KIND];
/// The pause after a watch has ended or failed.
const RETRY: Duration = Duration::from_millis(500);
/// The same after the master has refused the credential.
const RETRY_REFUSED: Duration = Duration::from_secs(30);
/// How long a request waits for the mirror.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest line: that with all objects of a kind.
const LINE_BYTES_MAX: usize = 1 << 30;

/// The masters' objects, for requests. Clones share one mirror.
#[derive(Clone)]
pub struct Objects {
    mirror: Arc<watch::Sender<Mirror>>,
    master: Arc<OperatorClient>,
    /// Further kinds, each with whether the masters show it.
    optional: Arc<[(Kind, AtomicBool)]>,
}

/// Why there is no watch.
enum Ended {
    Absent,
    Refused(StatusCode),
    Broken(String),
}

impl<E: std::fmt::Display> From<E> for Ended {
    fn from(error: E) -> Self {
        Self::Broken(error.to_string())
    }
}

impl Objects {
    pub(crate) fn new(master: Arc<OperatorClient>, optional: &[Kind]) -> Self {
        // Gates need the cluster's version, but the other objects are of use without it.
        let optional = optional.iter().copied().chain([VersionOfCluster::KIND]);
        let optional = optional.map(|kind| (kind, AtomicBool::new(false))).collect();
        Self { mirror: Arc::new(watch::Sender::default()), master, optional }
    }

    /// Whether the mirror has the objects of one of the [optional kinds](crate::Framework::OPTIONAL_KINDS).
    pub fn shows(&self, kind: Kind) -> bool {
        self.optional.iter().any(|it| it.0.name == kind.name && it.1.load(Ordering::Acquire))
    }

    /// Replaces the object that has `version`, or removes it. Returns the master's refusal, if one comes.
    /// Only the mirror tells of a success.
    pub async fn write(&self, key: &Key, version: u64, spec: Option<Value>) -> Option<Response> {
        let path = self.path_of(key)?;
        let (method, path, body) = match spec {
            Some(spec) => {
                (Method::PUT, path, json!({"version": version, "spec": spec}).to_string())
            }
            None => (Method::DELETE, format!("{path}&version={version}"), String::new()),
        };
        let answer = self.master.send(method, &path, body.into()).await;
        let answer = answer.inspect_err(|error| debug!(%error, %key, "an object was not written"));
        answer.ok().filter(|it| !it.status.is_success())
    }

    /// Asks the masters for an object of a kind that isn't mirrored. `name` must be valid for it.
    ///
    /// # Errors
    /// They haven't said whether it exists.
    pub async fn fetch(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Object>, String> {
        let path = format!("/objects/{}/{name}?namespace={namespace}", kind.plural);
        let asking = async {
            // A framework's new leader finds its master a moment after it begins to answer.
            self.until_known().await;
            self.read_from_master(&path).await.map_err(|error| error.to_string())
        };
        timeout(2 * CATCH_UP_TIMEOUT, asking).await.unwrap_or_else(|_| Err("no answer".to_owned()))
    }

    /// Reads the mirror, which can't change meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&Mirror) -> T) -> T {
        read(&self.mirror.borrow())
    }

    /// Waits until the masters have answered in this term. Returns false if they don't in time.
    pub async fn until_known(&self) -> bool {
        self.until(Mirror::is_known).await
    }

    /// Waits until the mirror has what the masters have under `key` now, so that a user's request can rely on their
    /// last one. Returns false if that can't be told in time.
    pub async fn catch_up(&self, key: &Key) -> bool {
        if !self.until_known().await {
            return false;
        }
        if !self.read(Mirror::has_objects) {
            return true;
        }
        let Ok(Ok(version)) = timeout(CATCH_UP_TIMEOUT, self.version(key)).await else {
            return false;
        };
        self.until(|mirror| match (mirror.table().get(key), version) {
            (Some(seen), Some(version)) => seen.version >= version,
            (seen, version) => seen.is_none() && version.is_none(),
        })
        .await
    }

    /// Waits until the masters have written these claims. Returns false if they don't in time.
    pub async fn until_claimed(&self, claims: &AwaitedClaims) -> bool {
        let version = |mirror: &Mirror, key| mirror.table().get(key).map_or(0, |it| it.version);
        self.until(|mirror| claims.iter().all(|(key, seen)| version(mirror, key) > *seen)).await
    }

    async fn until(&self, holds: impl FnMut(&Mirror) -> bool) -> bool {
        let mut mirror = self.mirror.subscribe();
        matches!(timeout(CATCH_UP_TIMEOUT, mirror.wait_for(holds)).await, Ok(Ok(_)))
    }

    async fn version(&self, key: &Key) -> Outcome<Option<u64>> {
        let Some(path) = self.path_of(key) else { return Ok(None) };
        Ok(self.read_from_master(&path).await?.map(|it| it.version))
    }

    async fn read_from_master(&self, path: &str) -> Outcome<Option<Object>> {
        let answer = self.master.send(Method::GET, path, Vec::new()).await?;
        match answer.status {
            StatusCode::OK => Ok(Some(answer.json()?)),
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(status.to_string().into()),
        }
    }

    /// Watches after each change of `subscriptions`, until that is dropped.
    pub(crate) async fn follow<I: From<MasterEvent>>(
        self,
        mut subscriptions: watch::Receiver<()>,
        inbox: Inbox<I>,
    ) {
        if subscriptions.changed().await.is_ok() {
            follow(subscriptions, |()| Some(()), Watches { objects: self, inbox }).await;
        }
    }

    async fn watch<I: From<MasterEvent>>(&self, inbox: &Inbox<I>) -> Result<Infallible, Ended> {
        let (mut all, mut streams) = (Vec::new(), Vec::new());
        let (usual, optional) = tokio::try_join!(
            try_join_all(KINDS.map(|kind| self.open(kind))),
            self.open_optional(),
        )?;
        for (objects, lines) in usual.into_iter().chain(optional) {
            all.extend(objects);
            let next = |mut lines: Lines| async { Some((lines.next().await, lines)) };
            streams.push(Box::pin(stream::unfold(lines, next)));
        }
        self.publish(ObjectEvent::Changed(Event::All(all)), inbox).await;
        let mut events = stream::select_all(streams);
        loop {
            match events.next().await.ok_or("no stream")?? {
                Event::All(_) => return Err("the master has read its objects again".into()),
                event => self.publish(ObjectEvent::Changed(event), inbox).await,
            }
        }
    }

    async fn open_optional(&self) -> Result<Vec<(Vec<Arc<Object>>, Lines)>, Ended> {
        let mut all = Vec::new();
        for (kind, is_shown) in &*self.optional {
            let opened = match self.open(*kind).await {
                Err(Ended::Absent | Ended::Refused(_)) => None,
                other => Some(other?),
            };
            is_shown.store(opened.is_some(), Ordering::Release);
            all.extend(opened);
        }
        Ok(all)
    }

    async fn open(&self, kind: Kind) -> Result<(Vec<Arc<Object>>, Lines), Ended> {
        let body = self
            .master
            .stream(&format!("/objects/{}?watch=true&removed=true", kind.plural))
            .await?;
        match body.status {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Err(Ended::Absent),
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                return Err(Ended::Refused(status));
            }
            status => return Err(status.into()),
        }
        let mut lines = Lines { body, buffer: bytes::BytesMut::new() };
        match lines.next().await? {
            Event::All(objects) => Ok((objects, lines)),
            _ => Err("the watch doesn't begin with all objects".into()),
        }
    }

    async fn publish<I: From<MasterEvent>>(&self, event: ObjectEvent, inbox: &Inbox<I>) {
        if inbox.send(MasterEvent::Objects(event.clone()).into()).await.is_ok() {
            self.mirror.send_modify(|mirror| drop(mirror.apply(&event)));
        }
    }

    /// The path and query of an object, if a mirrored one can have this key.
    fn path_of(&self, key: &Key) -> Option<String> {
        let mut kinds = KINDS.into_iter().chain(self.optional.iter().map(|it| it.0));
        let kind = kinds.find(|it| it.name == key.kind)?;
        (kind.check_name)(&key.name).ok()?;
        Some(format!("/objects/{}/{}?namespace={}", kind.plural, key.name, key.namespace))
    }
}

/// Those of all kinds, at the master of one subscription.
struct Watches<I> {
    objects: Objects,
    inbox: Inbox<I>,
}

impl<I: From<MasterEvent>> MasterStream<(), String> for Watches<I> {
    const PAUSES: Backoff = Backoff::new(RETRY, RETRY);

    async fn carry(&mut self, (): &(), pauses: &mut Backoff) -> Result<Infallible, String> {
        let Self { objects, inbox } = self;
        let Err(ended) = objects.watch(inbox).await;
        match ended {
            Ended::Absent => {
                objects.publish(ObjectEvent::Absent, inbox).await;
                std::future::pending().await
            }
            Ended::Refused(status) => {
                if !objects.read(Mirror::is_known) {
                    warn!(%status, "the master shows no objects: namespaces and new values of secrets are ignored");
                    objects.publish(ObjectEvent::Absent, inbox).await;
                }
                pauses.postpone(RETRY_REFUSED);
                Err(status.to_string())
            }
            Ended::Broken(why) => Err(why),
        }
    }

    async fn close(&mut self, why: Option<String>) {
        debug!(why, "the watch of objects has ended");
    }
}

/// The events of one watch.
struct Lines {
    body: Streaming,
    buffer: bytes::BytesMut,
}

impl Lines {
    async fn next(&mut self) -> Result<Event, Ended> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.buffer[searched..].iter().position(|it| *it == b'\n') {
                return Ok(serde_json::from_slice(&self.buffer.split_to(searched + end + 1))?);
            }
            searched = self.buffer.len();
            if searched > LINE_BYTES_MAX {
                return Err("a line is too long".into());
            }
            self.buffer.extend_from_slice(&self.body.chunk().await?.ok_or("the master ended it")?);
        }
    }
}
