//! Connects the core and the APIs to the shell that all frameworks share.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join};
use meros_batch_core::{BadRow, Batch, Effect, FRAMEWORK_ROW, Input, Row};
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::pause::Pause;
use meros_objects::{Kind, Spec};
use meros_plugin_api::Plugins;
use meros_proto::ids::FrameworkId;
use meros_proto::time::Now;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_runtime::server::Bound;
use meros_service::{
    CallSender, Framework, Names, PendingReplies, RecordStore, RunError, Started, Term,
};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::context::Api;
use crate::master::MasterClient;
use crate::native::views;
use crate::notify::Notifier;

/// Runs the batch framework until `shutdown`. Says where it listens on `ready`.
///
/// # Errors
/// See [`RunError`].
pub fn run(
    config: Config,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> BoxFuture<'static, Result<(), RunError>> {
    let service = config.service.clone();
    Box::pin(meros_service::run(BatchFramework(config), service, plugins, shutdown, ready))
}

struct BatchFramework(Config);

impl Framework for BatchFramework {
    const NAMES: Names = Names {
        party: meros_runtime::tls::Party::Batch,
        audience: meros_service::Audience::Batch,
        title: "batch framework",
        kind: "batch",
        via_header: "x-via",
        leader_header: "x-leader",
        events_path: "/v1/batch/events",
        preview_path: "/v1/batch/preview",
    };
    const USES_JOURNAL: bool = true;
    const USES_GPUS: bool = true;
    const OPTIONAL_KINDS: &'static [Kind] = &[Pause::KIND, NetworkPool::KIND];
    type Core = Batch;
    type Input = Input;
    type Record = Row;
    type RecoverError = BadRow;

    fn recover(
        &self,
        seed: u64,
        now: Now,
        rows: impl Iterator<Item = (String, Vec<u8>)>,
    ) -> Result<Batch, BadRow> {
        Batch::recover(&self.0.role, seed, now, rows)
    }

    fn row(record: Row) -> Row {
        record
    }

    /// Attempts stay: reconciliation finds their tasks unknown, and they end as lost.
    fn ends_with_framework(key: &str) -> bool {
        key == FRAMEWORK_ROW
    }

    fn subscription(core: &Batch) -> (Option<FrameworkId>, BTreeSet<String>) {
        (core.framework().cloned(), [core.role().to_owned()].into())
    }

    fn start(
        &self,
        term: Arc<Term>,
        mut core: Batch,
        store: RecordStore<Row>,
        mut calls: CallSender,
    ) -> io::Result<Started<Input>> {
        let (replies, responder) = PendingReplies::new();
        let (event_hub, changes) = (term.event_hub.clone(), term.changes.clone());
        let Config { service, notify, .. } = &self.0;
        core.set_name(&service.framework_name);
        if term.gate.is_cluster() {
            core.require_namespaces();
        }
        if service.state != meros_service::StateIn::File {
            core.await_objects();
        }
        core.set_chronos_recipients(notify.chronos_hooks().map(|(to, ..)| to).collect());
        let master = Arc::new(MasterClient::new(Arc::clone(&term.master)));
        let lister = Arc::clone(&master);
        // The core's limit of pending notices bounds the queue.
        let (notices, queue) = mpsc::unbounded_channel();
        let perform = move |effect| match effect {
            Effect::ListAgents => lister.want_agents(),
            // Fails only at the end of the term. The notice is stored.
            Effect::Notify(notice, job) => drop(notices.send((notice, job))),
            Effect::Call(call) => {
                changes.notify();
                calls.perform(call);
            }
            Effect::ClockSetBack { jobs } => tracing::warn!(
                jobs,
                "the clock was set back, or is behind an earlier leader's: next times were computed again"
            ),
            Effect::Reply(to, answer) => responder.answer(to, answer),
            Effect::Publish(run) => {
                changes.notify();
                event_hub.publish_with(move || ("run", serde_json::json!(views::run(&run))));
            }
        };
        let runner = Runner::spawn("batch", core, Bounds::default(), store, perform)?;
        let notifier = Notifier {
            flags: notify.clone(),
            hostname: service.hostname.clone(),
            inbox: runner.inbox(),
        };
        let workers = join(notifier.serve(queue), master.serve(runner.inbox()));
        term.tasks.spawn(term.stopping.clone().run_until_cancelled_owned(workers));
        let api = Api { inbox: runner.inbox(), replies, term, config: self.0.clone() };
        Ok(Started { runner, handler: Arc::new(api) })
    }
}
