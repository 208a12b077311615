//! The way to the runtimes beside the built-in one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_core::effect::{Launch, LaunchExecutor};
use meros_agent_core::{Agent, Input};
use meros_plugin_api::container_runtime::{
    AtShutdown, ContainerRuntime, EventSink, RuntimeFactory, RuntimeHost,
};
use meros_proto::containers::{Limits, RuntimeKind};
use meros_proto::ids::ContainerId;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::driver::{Driver, Order};
use super::events;
use crate::config::LaunchSettings;
use crate::containerizer::Containerizer;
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
            let events: EventSink = Arc::new(move |event| {
                // The receiver lives as long as the agent takes inputs.
                events::inputs_of(kind, event).into_iter().for_each(|it| drop(sink.send(it)));
            });
            let runtime = factory
                .create(agent.clone(), events)
                .map_err(|reason| RunError::Runtime { kind, reason })?;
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

    fn order(&self, kind: RuntimeKind, order: Order) {
        if let Some(entry) = self.entry(kind) {
            // Fails once the runtime was shut down, which the agent does last.
            let _ = entry.orders.send(order);
        }
    }
}

/// Containers of runtimes beside the built-in one, and what the core asks of them. Only queues.
#[derive(Debug)]
pub(crate) struct Placed {
    runtimes: Runtimes,
    containers: HashMap<ContainerId, RuntimeKind>,
}

impl Placed {
    /// Begins with the containers that `core` expects of an earlier life. Returns them, by runtime.
    pub(crate) fn new(
        runtimes: Runtimes,
        core: &Agent,
        built_in: &Containerizer,
    ) -> (Self, HashMap<RuntimeKind, Vec<ContainerId>>) {
        let kinds = runtimes.0.iter().map(|entry| entry.runtime.kind());
        // An earlier agent may have run a DOCKER container without a daemon.
        let of_runtime = |kind| {
            core.expected_containers(kind).into_iter().filter(|it| built_in.get(it).is_none())
        };
        let expected: HashMap<_, Vec<_>> =
            kinds.map(|kind| (kind, of_runtime(kind).collect())).collect();
        let of_kind = |(kind, containers): (&RuntimeKind, &Vec<ContainerId>)| {
            let kind = *kind;
            containers.iter().map(move |container| (container.clone(), kind)).collect::<Vec<_>>()
        };
        let containers = expected.iter().flat_map(of_kind).collect();
        (Self { runtimes, containers }, expected)
    }

    /// Whether containers of a type have a runtime beside the built-in one.
    pub(crate) fn has(&self, kind: RuntimeKind) -> bool {
        self.runtimes.get(kind).is_some()
    }

    /// Starts a task's container, unless it is one for the built-in runtime: then returns the launch.
    pub(crate) fn launch(&mut self, launch: Launch) -> Option<Launch> {
        let kind = launch.task.needs.runtime;
        if !self.has(kind) {
            return Some(launch);
        }
        self.containers.insert(launch.container.clone(), kind);
        self.runtimes.order(kind, Order::Launch(Box::new(launch)));
        None
    }

    /// The same for an executor. `token`: what it authenticates with.
    pub(crate) fn launch_executor(&mut self, launch: Box<LaunchExecutor>, token: Option<String>) {
        let kind = launch.executor.runtime;
        self.containers.insert(launch.container.clone(), kind);
        self.runtimes.order(kind, Order::LaunchExecutor(launch, token));
    }

    /// Changes what a container may use. `false`: it is none of theirs.
    pub(crate) fn update(&self, container: &ContainerId, limits: Limits) -> bool {
        let kind = self.containers.get(container);
        kind.inspect(|kind| {
            self.runtimes.order(**kind, Order::Update { container: container.clone(), limits });
        })
        .is_some()
    }

    /// Ends a container. `false`: it is none of theirs.
    pub(crate) fn kill(&self, container: &ContainerId, grace: Duration) -> bool {
        let kind = self.containers.get(container);
        kind.inspect(|kind| {
            self.runtimes.order(**kind, Order::Kill { container: container.clone(), grace });
        })
        .is_some()
    }

    /// A container's end is on record. `false`: it is none of theirs.
    pub(crate) fn forget(&mut self, container: &ContainerId) -> bool {
        let kind = self.containers.remove(container);
        kind.inspect(|kind| self.runtimes.order(*kind, Order::Forget(container.clone()))).is_some()
    }
}
