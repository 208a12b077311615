//! Asks the leading master for values over the agent's link.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use meros_agent_containers::additions::SecretId;
use meros_proto::link::{SecretAnswer, SecretRequest};
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_secrets::identity;
use tokio::sync::{OnceCell, Semaphore, oneshot};

use crate::link::{LinkHandle, Order};

/// Tasks that start within this time of each other share a request.
const CACHE_TIME: Duration = Duration::from_secs(10);
const CACHE_BYTES_MAX: usize = 16 << 20;
/// Without those that wait for a change. The master disconnects an agent that has too many.
const REQUESTS_MAX: usize = 1_024;

pub(crate) struct SecretClient {
    link: LinkHandle,
    turns: Semaphore,
    requests: Mutex<Requests>,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default)]
struct Requests {
    last_id: u64,
    open: HashMap<u64, (SecretRequest, oneshot::Sender<SecretAnswer>)>,
}

#[derive(Default)]
struct Cache {
    values: HashMap<SecretId, Arc<OnceCell<Bytes>>>,
    bytes: usize,
}

/// Withdraws a request for which nobody waits any more.
struct Withdrawal<'a>(&'a SecretClient, u64);

impl SecretClient {
    pub(crate) fn new(link: LinkHandle) -> Arc<Self> {
        Arc::new(Self {
            link,
            turns: Semaphore::new(REQUESTS_MAX),
            requests: Mutex::default(),
            cache: Arc::default(),
        })
    }

    /// The agent has registered over a new stream.
    pub(crate) fn repeat_requests(&self) {
        for (request, _) in lock(&self.requests).open.values() {
            self.link.order(Order::Secret(request.clone()));
        }
    }

    pub(crate) fn take_answer(&self, answer: SecretAnswer) {
        if let Some((_, waiting)) = lock(&self.requests).open.remove(&answer.id) {
            // Fails if it has just been withdrawn.
            let _ = waiting.send(answer);
        }
    }

    /// For a reference whose grant names one version, so that its value never changes.
    pub(super) async fn get_fixed(&self, id: &SecretId) -> Result<Bytes, String> {
        let cell = self.cell(id);
        let get = async || {
            let (value, _) = self.get(id, None).await?;
            lock(&self.cache).bytes += value.len();
            Ok(value)
        };
        cell.get_or_try_init(get).await.cloned()
    }

    /// A value and its version, once that is another than `after`. Waits while no master leads.
    pub(crate) async fn get(
        &self,
        (reference, key): &SecretId,
        after: Option<String>,
    ) -> Result<(Bytes, String), String> {
        let _turn = if after.is_none() { self.turns.acquire().await.ok() } else { None };
        let (sender, answer) = oneshot::channel();
        let _withdrawal = {
            let mut requests = lock(&self.requests);
            requests.last_id += 1;
            let (id, reference, key) = (requests.last_id, reference.clone(), key.clone());
            let request = SecretRequest { id, reference, key, after };
            requests.open.insert(id, (request.clone(), sender));
            self.link.order(Order::Secret(request));
            Withdrawal(self, id)
        };
        let answer = answer.await.map_err(|error| error.to_string())?;
        // The copy doesn't keep the stream's buffer.
        answer
            .error
            .map_or_else(|| Ok((Bytes::copy_from_slice(&answer.value), answer.version)), Err)
    }

    /// Tells the leader that the task with this identity has ended. If that gets lost, its token expires.
    pub(super) fn report_end(&self, (reference, key): SecretId) {
        let mut requests = lock(&self.requests);
        requests.last_id += 1;
        let (id, after) = (requests.last_id, Some(identity::ENDED.to_owned()));
        self.link.order(Order::Secret(SecretRequest { id, reference, key, after }));
    }

    fn cell(&self, id: &SecretId) -> Arc<OnceCell<Bytes>> {
        let mut cache = lock(&self.cache);
        if cache.values.is_empty() {
            let cache = Arc::clone(&self.cache);
            spawn(async move {
                tokio::time::sleep(CACHE_TIME).await;
                *lock(&cache) = Cache::default();
            });
        } else if cache.bytes > CACHE_BYTES_MAX {
            *cache = Cache::default();
        }
        Arc::clone(cache.values.entry(id.clone()).or_default())
    }
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        let Self(client, id) = *self;
        if lock(&client.requests).open.remove(&id).is_some() {
            client.link.order(Order::Secret(SecretRequest { id, ..SecretRequest::default() }));
        }
    }
}

impl fmt::Debug for SecretClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretClient")
    }
}
