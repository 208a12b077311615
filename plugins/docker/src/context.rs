//! What the containers of an agent share.

use std::fmt;
use std::sync::Arc;

use meros_plugin_api::cluster_networks::ClusterNetworks;
use meros_plugin_api::container_runtime::{Event, EventSink, RuntimeHost};
use meros_proto::containers::ContainerEvent;
use tokio::sync::Semaphore;

use crate::daemon::Daemon;
use crate::gpus::Gpus;
use crate::pulls::Pulls;
use crate::removals::Removals;
use crate::settings::Settings;

/// So many containers are created and started at once. More take longer and get no further.
const STARTS_MAX: usize = 8;
/// So many logs are read at once after a restart, since they are read into memory.
const RESUMES_MAX: usize = 2;

pub(crate) struct Context {
    pub(crate) daemon: Arc<Daemon>,
    pub(crate) settings: Settings,
    /// The agent among those of the host.
    pub(crate) instance: String,
    pub(crate) networks: Option<Arc<dyn ClusterNetworks>>,
    pub(crate) pulls: Pulls,
    pub(crate) gpus: Gpus,
    pub(crate) removals: Removals,
    pub(crate) starts: Semaphore,
    pub(crate) resumes: Semaphore,
    events: EventSink,
}

impl Context {
    pub(crate) fn new(
        daemon: Arc<Daemon>,
        settings: Settings,
        host: RuntimeHost,
        removals: Removals,
        events: EventSink,
    ) -> Self {
        Self {
            daemon,
            pulls: Pulls::new(&host.work_dir, settings.registries.clone()),
            settings,
            instance: host.instance,
            networks: host.networks,
            gpus: Gpus::default(),
            removals,
            starts: Semaphore::new(STARTS_MAX),
            resumes: Semaphore::new(RESUMES_MAX),
            events,
        }
    }

    pub(crate) fn report(&self, event: ContainerEvent) {
        (self.events)(Event::Container(event));
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("instance", &self.instance)
            .field("settings", &self.settings)
            .finish()
    }
}
