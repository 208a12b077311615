//! Removes ended containers when their time has come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use crate::daemon::Daemon;

/// So many are removed at the same time.
const AT_ONCE: usize = 4;

/// Most requests are carried out in this time.
const SOON: Duration = Duration::from_secs(1);

/// Takes the names of containers to remove.
#[derive(Debug, Clone)]
pub(crate) struct Removals(mpsc::UnboundedSender<(Instant, String)>);

impl Removals {
    /// The future removes them, as long as it is polled.
    pub(crate) fn new(daemon: Arc<Daemon>) -> (Self, impl Future<Output = ()> + Send) {
        // The daemon's ended containers bound the queue.
        let (sender, names) = mpsc::unbounded_channel();
        (Self(sender), run(daemon, names))
    }

    /// Removes a container that may not exist yet: a daemon may carry out a request whose sender has gone.
    pub(crate) fn remove_late(&self, limit: Duration, name: &str) {
        for delay in [SOON, limit] {
            self.remove_after(delay, name.to_owned());
        }
    }

    pub(crate) fn remove_after(&self, delay: Duration, name: String) {
        // It fails when the runtime shuts down. The next one finds the container.
        let _ = self.0.send((Instant::now() + delay, name));
    }
}

async fn run(daemon: Arc<Daemon>, mut names: mpsc::UnboundedReceiver<(Instant, String)>) {
    let mut waiting = BTreeMap::<(Instant, u64), String>::new();
    let mut removing = JoinSet::new();
    let mut count = 0;
    loop {
        let next = waiting.first_key_value().map(|((at, _), _)| *at);
        let has_room = removing.len() < AT_ONCE;
        tokio::select! {
            new = names.recv() => match new {
                Some((at, name)) => {
                    count += 1;
                    waiting.insert((at, count), name);
                }
                None => return,
            },
            () = tokio::time::sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() && has_room => {
                if let Some((_, name)) = waiting.pop_first() {
                    removing.spawn(remove(Arc::clone(&daemon), name));
                }
            }
            Some(_) = removing.join_next() => {}
        }
    }
}

/// Removes containers at once.
pub(crate) async fn remove_all(daemon: &Arc<Daemon>, names: Vec<String>) {
    let removals = stream::iter(names).map(|name| remove(Arc::clone(daemon), name));
    removals.buffer_unordered(AT_ONCE).collect::<()>().await;
}

/// Removes a container, however long its daemon is away.
pub(crate) async fn remove(daemon: Arc<Daemon>, name: String) {
    match daemon.until_answered(|| daemon.remove(&name)).await {
        // A conflict: it is being removed already.
        Err(refusal) if !refusal.is_not_found() && !refusal.is_conflict() => {
            warn!(name, %refusal, "the container can't be removed");
        }
        _ => {}
    }
}
