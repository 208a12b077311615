//! The drivers in the folder `csi`: programs that are supervised, and sockets of programs that run by themselves.
//!
//! A socket may appear later, and is probed every 30 seconds. A driver has the same name on all
//! agents. `NAME.controller` or `NAME.controller.sock` has the controller service if `NAME` has
//! only the node service.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meros_plugin_host::Directory;
use meros_plugin_host::protocol::Health;
use meros_plugin_host::supervision::{CSI_WORK_DIR, Folder, Plugins, State, Supervised};

use crate::call::{Driver, Service};
use crate::probe::{CONTROLLER, Prober};
use crate::v1::{ControllerCall, PluginService};

const POINT: &str = "csi";
/// How long a driver that starts or has failed is waited for.
const READY_WAIT_MAX: Duration = Duration::from_secs(30);
/// The master takes only so many entries beside the Docker daemon's.
const DRIVERS_MAX: usize = 16;

/// The drivers of an agent.
#[derive(Debug)]
pub struct Drivers {
    plugins: Option<Plugins>,
    prober: Arc<Prober>,
}

impl Drivers {
    /// Doesn't wait for them. Dropping it leaves their processes to the next agent.
    pub fn start(directory: Option<&Directory>, work_dir: &Path) -> Self {
        let prober = Arc::<Prober>::default();
        let plugins = directory.map(|it| {
            let check_name = meros_volumes::check_name;
            let folder = Folder { has_sockets: true, check_name, ..it.folder(POINT) };
            Plugins::start(folder, &work_dir.join(CSI_WORK_DIR), prober.clone())
        });
        Self { plugins, prober }
    }

    /// Waits for a driver that is starting.
    ///
    /// # Errors
    /// For the user.
    pub async fn get(&self, name: &str) -> Result<Driver, String> {
        let about = |name: &str, what| format!("the CSI driver '{name}' {what}");
        for plugin in self.parts_of(name).into_iter().flatten() {
            plugin.ready(READY_WAIT_MAX).await.map_err(|it| about(plugin.name(), it))?;
        }
        self.working(name).map_err(|it| about(name, it))
    }

    /// Those that work, as entries of the agent's list of runtimes.
    pub fn entries(&self) -> Vec<String> {
        let working = self.all().filter_map(|it| self.working(it.name()).ok());
        working.map(|it| it.node().entry()).collect()
    }

    /// Ends when the entries may have changed since this call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let changed = self.plugins.as_ref().map(Plugins::changed);
        async {
            match changed {
                Some(changed) => changed.await,
                None => std::future::pending().await,
            }
        }
    }

    /// Of all programs and sockets.
    pub fn health(&self) -> Vec<Health> {
        let of = |plugin: Arc<Supervised>| {
            let mut status = plugin.status();
            if status.state == State::Running
                && !status.name.ends_with(CONTROLLER)
                && let Err(why) = self.working(&status.name)
            {
                (status.state, status.error) = (State::Failed, Some(format!("it {why}")));
            }
            Health { point: POINT, status }
        };
        self.all().map(of).collect()
    }

    /// Ends the processes of those that are programs.
    pub async fn stop(&self) {
        if let Some(plugins) = &self.plugins {
            plugins.stop().await;
        }
    }

    fn all(&self) -> impl Iterator<Item = Arc<Supervised>> {
        self.plugins.iter().flat_map(Plugins::all)
    }

    fn parts_of(&self, name: &str) -> [Option<Arc<Supervised>>; 2] {
        [name, &format!("{name}{CONTROLLER}")].map(|it| self.plugins.as_ref()?.get(it))
    }

    /// The error ends a sentence about the driver.
    fn working(&self, name: &str) -> Result<Driver, String> {
        let service = |plugin: Arc<Supervised>| {
            let abilities = self.prober.abilities(plugin.name())?;
            (plugin.status().state == State::Running).then_some(Service { plugin, abilities })
        };
        let [node, controller] = self.parts_of(name);
        let mut drivers = self.all().filter(|it| !it.name().ends_with(CONTROLLER));
        let (node, number) = (node.zip(drivers.position(|it| it.name() == name)))
            .ok_or("is not installed on this agent")?;
        if number >= DRIVERS_MAX {
            return Err(format!("is one of more than {DRIVERS_MAX} drivers"));
        }
        let node = service(node).ok_or("doesn't run")?;
        let controller = controller.map_or_else(|| Some(node.clone()), service);
        let controller = controller.ok_or("has a controller that doesn't run")?;
        let abilities = &controller.abilities;
        if abilities.plugin.has(PluginService::Controller) && abilities.controller.is_none() {
            return Err(format!("needs its controller service as {name}{CONTROLLER}.sock"));
        }
        let driver = Driver { node, controller };
        match driver.controller_can(ControllerCall::Publish) && driver.node_id().is_none() {
            true => Err("names no node".to_owned()),
            false => Ok(driver),
        }
    }
}
