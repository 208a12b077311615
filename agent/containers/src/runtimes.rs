//! The way to the runtimes beside the built-in one.

use std::sync::Arc;
use std::time::Duration;

use meros_agent_core::effect::{Launch, LaunchExecutor};
use meros_plugin_api::container_runtime::{AtShutdown, ContainerRuntime};
use meros_plugin_api::pulls::Pulls;
use meros_proto::containers::{Limits, RuntimeKind};
use meros_proto::ids::ContainerId;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// The runtimes beside the built-in one. Clones lead to the same ones.
#[derive(Debug, Clone, Default)]
pub struct Runtimes(Arc<[Entry]>);

#[derive(Debug)]
pub struct Entry {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub orders: mpsc::UnboundedSender<Order>,
    /// Cancelled when the agent can't wait for an answer to `recover` any more.
    pub hurry: CancellationToken,
}

/// What a runtime is to do.
#[derive(Debug)]
pub enum Order {
    Launch(Box<Launch>),
    /// With what it authenticates with.
    LaunchExecutor(Box<LaunchExecutor>, Option<String>),
    Update {
        container: ContainerId,
        limits: Limits,
    },
    Kill {
        container: ContainerId,
        grace: Duration,
    },
    Forget(ContainerId),
    ShutDown {
        containers: AtShutdown,
        done: oneshot::Sender<()>,
    },
}

impl Runtimes {
    pub fn new(entries: Vec<Entry>) -> Self {
        Self(entries.into())
    }

    /// The runtime of a kind; `None` for the built-in one.
    pub fn get(&self, kind: RuntimeKind) -> Option<&Arc<dyn ContainerRuntime>> {
        self.entry(kind).map(|entry| &entry.runtime)
    }

    /// Those of the runtimes that report any.
    pub fn pulls(&self) -> impl Iterator<Item = &Pulls> {
        self.0.iter().filter_map(|entry| entry.runtime.pulls())
    }

    /// Ends their containers or leaves them running, and lets go of the runtimes.
    pub async fn shut_down(&self, containers: AtShutdown) {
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

    pub fn kinds(&self) -> impl Iterator<Item = RuntimeKind> {
        self.0.iter().map(|entry| entry.runtime.kind())
    }

    pub fn order(&self, kind: RuntimeKind, order: Order) {
        if let Some(entry) = self.entry(kind) {
            // Fails once the runtime was shut down, which the agent does last.
            let _ = entry.orders.send(order);
        }
    }
}
