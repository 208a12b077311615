//! Renders views of the whole cluster on a separate low-priority thread.
//!
//! The thread takes all waiting requests, gets one snapshot from the core, and renders each
//! distinct view once. So a snapshot is never older than the requests that it answers, and any
//! number of readers costs the core one snapshot at a time.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread::{self, JoinHandle};

use meros_access::Guard;
use meros_master_core::{Answer, Input, Snapshot};
use meros_master_gateway::Gateways;
use meros_master_term::Term;
use meros_master_term::connections::Connections;
use meros_master_term::identity::Identity;
use meros_master_term::log::raft::{Node, Registry};
use meros_master_term::low_priority::lower_priority;
use meros_master_term::metrics::Counters;
use meros_master_term::respond::Rendered;
use meros_proto::caller::Caller;
use meros_runtime::inbox::Inbox;
use meros_runtime::runner::RunnerMetrics;
use tokio::sync::{mpsc, oneshot, watch};

use crate::api::legacy::{self, View};

/// Requests that may wait while a batch is rendered.
const QUEUE_MAX: usize = 1_024;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ViewRequest {
    pub(crate) view: View,
    /// Without the address. It determines what is filtered out.
    pub(crate) viewer: Caller,
    /// Whether the response may be compressed.
    pub(crate) gzip: bool,
}

/// The core is overloaded or stopped.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unavailable;

type Reply = oneshot::Sender<Result<Rendered, Unavailable>>;

/// Sends requests to the rendering thread.
pub(crate) struct Views {
    jobs: mpsc::Sender<(ViewRequest, Reply)>,
}

/// What the rendering thread needs.
pub(crate) struct ViewSource {
    pub(crate) masters: Node<Registry>,
    pub(crate) store_usage: watch::Receiver<meros_master_store::Usage>,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) objects: meros_master_term::objects::Objects,
    pub(crate) inbox: Inbox<Input>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) guard: Guard,
    pub(crate) counters: Arc<Counters>,
    pub(crate) metrics: Arc<RunnerMetrics>,
    /// The size of the last `/state`, to allocate the next one.
    pub(crate) state_bytes: AtomicUsize,
}

impl ViewSource {
    pub(crate) fn new(term: &Term, gateways: Arc<Gateways>, metrics: Arc<RunnerMetrics>) -> Self {
        Self {
            masters: term.masters.clone(),
            store_usage: term.store.usage(),
            gateways,
            objects: term.objects.clone(),
            inbox: term.inbox.clone(),
            connections: Arc::clone(&term.connections),
            identity: Arc::clone(&term.identity),
            guard: term.guard.clone(),
            counters: Arc::clone(&term.counters),
            metrics,
            state_bytes: AtomicUsize::new(0),
        }
    }
}

impl Views {
    /// Starts the thread, which ends when the returned `Views` is dropped.
    ///
    /// # Errors
    /// The operating system refused a thread.
    pub(crate) fn start(source: ViewSource) -> std::io::Result<(Self, JoinHandle<()>)> {
        let (jobs, waiting) = mpsc::channel(QUEUE_MAX);
        let thread = thread::Builder::new().name("master-views".to_owned()).spawn(move || {
            lower_priority();
            render_all(&source, waiting);
        })?;
        Ok((Self { jobs }, thread))
    }

    /// Renders a view, together with equal requests.
    ///
    /// # Errors
    /// [`Unavailable`]: try again later.
    pub(crate) async fn render(&self, wanted: ViewRequest) -> Result<Rendered, Unavailable> {
        let (reply, rendered) = oneshot::channel();
        self.jobs.try_send((wanted, reply)).map_err(|_| Unavailable)?;
        rendered.await.unwrap_or(Err(Unavailable))
    }
}

fn render_all(source: &ViewSource, mut waiting: mpsc::Receiver<(ViewRequest, Reply)>) {
    while let Some(first) = waiting.blocking_recv() {
        let mut batch = vec![first];
        while let Ok(next) = waiting.try_recv() {
            batch.push(next);
        }
        let snapshot = snapshot(source, batch.iter().any(|(wanted, _)| wanted.view.needs_tasks()));
        let mut done: Vec<(ViewRequest, Result<Rendered, Unavailable>)> = Vec::new();
        for (wanted, reply) in batch {
            let same = done.iter().find(|(other, _)| *other == wanted);
            let rendered = match same {
                Some((_, rendered)) => rendered.clone(),
                None => {
                    let rendered = snapshot
                        .as_ref()
                        .ok_or(Unavailable)
                        .map(|snapshot| legacy::render(source, snapshot, &wanted));
                    done.push((wanted, rendered.clone()));
                    rendered
                }
            };
            // The client may have disconnected.
            let _ = reply.send(rendered);
        }
    }
}

/// Gets a snapshot from the core, or `None` if it is overloaded or stopped.
fn snapshot(source: &ViewSource, has_tasks: bool) -> Option<Arc<Snapshot>> {
    let (reply, answer) = source.connections.register_call();
    let input = if has_tasks { Input::View { reply } } else { Input::ViewWithoutTasks { reply } };
    if source.inbox.try_send(input).is_err() {
        source.connections.remove_call(reply);
        return None;
    }
    match answer.blocking_recv() {
        Ok(Answer::View(snapshot)) => Some(snapshot),
        _ => None,
    }
}
