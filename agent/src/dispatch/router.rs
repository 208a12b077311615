//! Passes the core's orders for a container to its runtime, the built-in one or another. Only queues.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::host::Host;
use meros_agent_containers::containerizer::Containerizer;
use meros_agent_containers::runtimes::{Order, Runtimes};
use meros_agent_core::Agent;
use meros_agent_core::effect::{Launch, LaunchExecutor, UpdateExecutor};
use meros_agent_core::executors::Kind;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;

use crate::executor::settings::LaunchSettings;
use crate::executor::{command, environment, launch, limits};

/// The containers that an earlier agent left to each runtime beside the built-in one.
pub(crate) type Expected = HashMap<RuntimeKind, Vec<ContainerId>>;

/// The errors of its methods are for the container's framework.
#[derive(Debug)]
pub(crate) struct Router {
    host: Arc<Host>,
    settings: Arc<LaunchSettings>,
    built_in: Containerizer,
    others: Runtimes,
    /// The containers of `others`.
    placed: HashMap<ContainerId, RuntimeKind>,
}

impl Router {
    /// Begins with the containers that `core` has recovered.
    pub(crate) fn new(
        (host, settings): (Arc<Host>, Arc<LaunchSettings>),
        (built_in, others): (Containerizer, Runtimes),
        core: &Agent,
    ) -> (Self, Expected) {
        let (mut expected, mut placed) = (Expected::new(), HashMap::new());
        for kind in others.kinds() {
            let mut containers = core.expected_containers(kind);
            // An earlier agent may have run a DOCKER container without a daemon.
            containers.retain(|it| built_in.get(it).is_none());
            placed.extend(containers.iter().map(|container| (container.clone(), kind)));
            expected.insert(kind, containers);
        }
        (Self { host, settings, built_in, others, placed }, expected)
    }

    pub(crate) fn launch(&mut self, launch: Launch) -> Result<(), String> {
        match self.place(&launch.container, launch.task.needs.runtime) {
            Some(kind) => self.others.order(kind, Order::Launch(Box::new(launch))),
            None => {
                let mut spec = command::launch_spec(&self.host, &self.settings, &launch)?;
                self.settings.image_volumes.hold(&spec)?;
                self.settings.limits.admit(&mut spec).map_err(|it| it.to_string())?;
                self.built_in.launch(spec);
            }
        }
        Ok(())
    }

    /// `token` is what the executor authenticates with.
    pub(crate) fn launch_executor(
        &mut self,
        order: Box<LaunchExecutor>,
        token: Option<String>,
    ) -> Result<(), String> {
        let has_gpus = !self.settings.gpus.0.is_empty() && !order.resources.gpus().is_zero();
        if has_gpus && order.executor.kind == Kind::Custom {
            return Err("this agent can't give GPUs to a custom executor".to_owned());
        }
        match self.place(&order.container, order.executor.runtime) {
            Some(kind) => self.others.order(kind, Order::LaunchExecutor(order, token)),
            None => {
                let spec = launch::launch_spec(&self.host, &self.settings, &order);
                let mut spec = spec.map_err(|error| error.to_string())?;
                if order.executor.is_confined {
                    self.settings.limits.admit(&mut spec).map_err(|it| it.to_string())?;
                }
                spec.env.extend(token.map(|token| (environment::TOKEN.to_owned(), token)));
                self.built_in.launch(spec);
            }
        }
        Ok(())
    }

    /// Gives an executor's container the limits and volumes of its tasks.
    pub(crate) fn update(&self, update: &UpdateExecutor) -> Result<(), String> {
        let limits = limits::of_executor(&update.resources, &update.tasks, self.settings.cfs_quota);
        let container = update.container.clone();
        let can_link = self.built_in.get(&container).is_some_and(|it| !it.has_image());
        match self.placed.get(&container) {
            Some(kind) => self.others.order(*kind, Order::Update { container, limits }),
            None => self.built_in.resize(container, limits),
        }
        if can_link {
            // Not behind a queue: the tasks that follow count on their volumes. It is only linking.
            return launch::link_volumes(&self.host.work_dir, update).map_err(|it| it.to_string());
        }
        // Mounts are made when a container starts.
        match update.before.contains(&update.resources.persistent_volumes()) {
            true => Ok(()),
            false => Err("its container can't be given volumes while it runs".to_owned()),
        }
    }

    pub(crate) fn kill(&self, container: ContainerId, grace: Duration) {
        match self.placed.get(&container) {
            Some(kind) => self.others.order(*kind, Order::Kill { container, grace }),
            None => self.built_in.kill(container, grace),
        }
    }

    /// A container's end is on record.
    pub(crate) fn forget(&mut self, container: ContainerId) {
        match self.placed.remove(&container) {
            Some(kind) => self.others.order(kind, Order::Forget(container)),
            None => self.built_in.forget(container),
        }
    }

    /// `None`: the built-in runtime takes containers of this type.
    fn place(&mut self, container: &ContainerId, kind: RuntimeKind) -> Option<RuntimeKind> {
        self.others.get(kind)?;
        self.placed.insert(container.clone(), kind);
        Some(kind)
    }
}
