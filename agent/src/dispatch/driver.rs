//! Carries out what the core asks of one runtime, one order after another.

use std::collections::HashMap;
use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_agent_containers::runtimes::Order;
use meros_agent_core::Input;
use meros_agent_core::input::ContainerEvent;
use meros_plugin_api::container_runtime::{ContainerLaunch, ContainerRuntime};
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::{Expected, events};
use crate::executor::container;
use crate::executor::settings::LaunchSettings;

/// Drives one runtime.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(super) runtime: Arc<dyn ContainerRuntime>,
    pub(super) host: Arc<Host>,
    pub(super) settings: Arc<LaunchSettings>,
    pub(super) orders: mpsc::UnboundedReceiver<Order>,
    pub(super) hurry: CancellationToken,
    pub(super) inputs: mpsc::UnboundedSender<Input>,
}

impl Driver {
    /// Recovers the containers that the core expects, of those that `expected` has for each runtime, and then
    /// carries out orders until the runtime is shut down.
    pub(crate) async fn run(self, expected: Arc<Expected>) {
        let (runtime, inputs) = (self.runtime.kind(), self.inputs.clone());
        let availability = self.runtime.availability();
        let report_availability = async move {
            if let Some(mut availability) = availability {
                availability.mark_changed();
                while availability.changed().await.is_ok() {
                    let is_available = *availability.borrow_and_update();
                    // The receiver lives as long as the agent takes inputs.
                    let _ = inputs.send(Input::Availability { runtime, is_available });
                }
            }
            std::future::pending::<()>().await;
        };
        let (inventory, inputs) = (self.runtime.inventory(), self.inputs.clone());
        let report_inventory = async move {
            if let Some(mut inventory) = inventory {
                inventory.mark_changed();
                while inventory.changed().await.is_ok() {
                    let entries = inventory.borrow_and_update().clone();
                    let _ = inputs.send(Input::DockerInventory(entries));
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = self.obey(expected) => {}
            () = report_inventory => {}
            () = report_availability => {}
        }
    }

    async fn obey(mut self, expected: Arc<Expected>) {
        let expected = expected.get(&self.runtime.kind()).cloned().unwrap_or_default();
        let recovered = self.hurry.run_until_cancelled(self.recover(expected)).await;
        if recovered.is_none() {
            info!(runtime = %self.runtime.kind(), "its containers are left to the next agent");
        }
        while let Some(order) = self.orders.recv().await {
            match order {
                Order::Launch(launch) => {
                    let container = launch.container.clone();
                    let (host, settings) = self.context();
                    let prepare = move || container::prepare(&host, &settings, &launch);
                    self.launch(container, prepare).await;
                }
                Order::LaunchExecutor(launch, token) => {
                    let container = launch.container.clone();
                    let (host, settings) = self.context();
                    let prepare =
                        move || container::prepare_executor(&host, &settings, &launch, token);
                    self.launch(container, prepare).await;
                }
                Order::Update { container, limits } => self.runtime.update(container, limits),
                Order::Kill { container, grace } => self.runtime.kill(container, grace),
                Order::Forget(container) => self.runtime.forget(container),
                Order::ShutDown { containers, done } => {
                    self.runtime.shut_down(containers).await;
                    let _ = done.send(());
                    return;
                }
            }
        }
    }

    /// Reports what became of the containers, which are `Found::Unknown` to the core so far.
    async fn recover(&self, expected: Vec<ContainerId>) {
        let found = self.runtime.recover(expected.clone()).await;
        let mut found: HashMap<ContainerId, _> = found.into_iter().collect();
        for container in expected {
            let inputs = match found.remove(&container) {
                Some(found) => events::found(Some(&*self.runtime), &container, found),
                None => vec![Input::Container(container, ContainerEvent::Lost)],
            };
            inputs.into_iter().for_each(|input| self.report(input));
        }
    }

    fn context(&self) -> (Arc<Host>, Arc<LaunchSettings>) {
        (Arc::clone(&self.host), Arc::clone(&self.settings))
    }

    async fn launch(
        &self,
        container: ContainerId,
        prepare: impl FnOnce() -> Result<ContainerLaunch, String> + Send + 'static,
    ) {
        let prepared = spawn_blocking(prepare).await;
        match prepared.unwrap_or_else(|panic| Err(panic.to_string())) {
            Ok(launch) => self.runtime.launch(launch),
            Err(message) => {
                self.report(Input::Container(container, ContainerEvent::LaunchFailed { message }));
            }
        }
    }

    fn report(&self, input: Input) {
        // The receiver lives as long as the agent takes inputs.
        let _ = self.inputs.send(input);
    }
}
