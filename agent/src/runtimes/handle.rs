//! The way to the runtimes beside the built-in one.

use std::sync::{Arc, OnceLock, Weak};

use meros_agent_core::Input;
use meros_plugin_api::container_runtime::{
    AtShutdown, ContainerRuntime, EventSink, RuntimeFactory, RuntimeHost,
};
use meros_plugin_api::pulls::Pulls;
use meros_proto::containers::RuntimeKind;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::driver::{Driver, Order};
use super::events;
use crate::config::LaunchSettings;
use crate::error::RunError;
use crate::host::Host;

/// The runtimes beside the built-in one. Clones lead to the same ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct Runtimes(Arc<[Entry]>);

#[derive(Debug)]
struct Entry {
    runtime: Arc<dyn ContainerRuntime>,
    orders: mpsc::UnboundedSender<Order>,
    /// Cancelled when the agent can't wait for an answer to `recover` any more.
    hurry: CancellationToken,
}

impl Runtimes {
    /// Makes a runtime by each factory. `inputs` takes what they report.
    ///
    /// # Errors
    /// [`RunError::Runtime`] when a runtime's configuration is wrong.
    pub(crate) fn start(
        factories: &[Arc<dyn RuntimeFactory>],
        agent: &RuntimeHost,
        (host, settings): (&Arc<Host>, &Arc<LaunchSettings>),
        inputs: &mpsc::UnboundedSender<Input>,
    ) -> Result<(Self, Vec<Driver>), RunError> {
        let mut entries = Vec::new();
        let mut drivers = Vec::new();
        for factory in factories {
            let (kind, sink) = (factory.kind(), inputs.clone());
            let created = Arc::new(OnceLock::<Weak<dyn ContainerRuntime>>::new());
            let source = Arc::clone(&created);
            let events: EventSink = Arc::new(move |event| {
                let runtime = source.get().and_then(Weak::upgrade);
                let inputs = events::inputs_of(kind, runtime.as_deref(), event);
                // The receiver lives as long as the agent takes inputs.
                inputs.into_iter().for_each(|it| drop(sink.send(it)));
            });
            let runtime = factory
                .create(agent.clone(), events)
                .map_err(|reason| RunError::Runtime { kind, reason })?;
            created.get_or_init(|| Arc::downgrade(&runtime));
            let (sender, orders) = mpsc::unbounded_channel();
            let hurry = CancellationToken::new();
            drivers.push(Driver {
                runtime: Arc::clone(&runtime),
                host: Arc::clone(host),
                settings: Arc::clone(settings),
                orders,
                hurry: hurry.clone(),
                inputs: inputs.clone(),
            });
            entries.push(Entry { runtime, orders: sender, hurry });
        }
        Ok((Self(entries.into()), drivers))
    }

    /// The runtime of a kind; `None` for the built-in one.
    pub(crate) fn get(&self, kind: RuntimeKind) -> Option<&Arc<dyn ContainerRuntime>> {
        self.entry(kind).map(|entry| &entry.runtime)
    }

    /// Those of the runtimes that report any.
    pub(crate) fn pulls(&self) -> impl Iterator<Item = &Pulls> {
        self.0.iter().filter_map(|entry| entry.runtime.pulls())
    }

    /// Ends their containers or leaves them running, and lets go of the runtimes.
    pub(crate) async fn shut_down(&self, containers: AtShutdown) {
        for entry in self.0.iter() {
            let (done, is_done) = oneshot::channel();
            entry.hurry.cancel();
            // An error says that the driver is gone: then there is nothing to let go of.
            if entry.orders.send(Order::ShutDown { containers, done }).is_ok() {
                let _ = is_done.await;
            }
        }
    }

    fn entry(&self, kind: RuntimeKind) -> Option<&Entry> {
        self.0.iter().find(|entry| entry.runtime.kind() == kind)
    }

    pub(super) fn kinds(&self) -> impl Iterator<Item = RuntimeKind> {
        self.0.iter().map(|entry| entry.runtime.kind())
    }

    pub(super) fn order(&self, kind: RuntimeKind, order: Order) {
        if let Some(entry) = self.entry(kind) {
            // Fails once the runtime was shut down, which the agent does last.
            let _ = entry.orders.send(order);
        }
    }
}
