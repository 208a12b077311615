//! The face of the containerizer: a handle that queues requests and never waits.

use std::{sync::Arc, time::Duration};

use meros_plugin_api::pulls::Pulls;
use meros_proto::{containers::Limits, ids::ContainerId, v1};
use meros_runtime::spawn::spawn;
use tokio::sync::{mpsc, oneshot};

use super::{
    actor::{Actor, Request},
    config::{ContainerizerConfig, StartError},
    event::{ContainerEvent, Found},
    flags::image_names,
    isolators::{Cgroups, Privileges},
    live::LiveContainer,
    provisioner::Provisioner,
    request::images_of,
    spec::LaunchSpec,
};

/// How many events may wait for a slow reader before the launcher's are left in its socket.
const EVENT_QUEUE: usize = 1024;

/// Starts and ends containers. Clones name the same containerizer.
///
/// When the last clone is dropped without [`stop`](Self::stop), the launcher is left as it would be
/// by an agent that died: it keeps its tasks for the recovery timeout.
#[derive(Debug, Clone)]
pub struct Containerizer {
    requests: mpsc::UnboundedSender<Request>,
    notices: Arc<[String]>,
    pub(super) provisioner: Arc<Provisioner>,
    cgroups: Arc<Cgroups>,
}

impl Containerizer {
    /// Takes over the launcher that an agent left in this work directory, or starts one, and returns
    /// what is left of the containers of before.
    ///
    /// # Errors
    /// See [`StartError`]; no task was ended then.
    pub async fn start(
        config: ContainerizerConfig,
    ) -> Result<(Self, Vec<Found>, mpsc::Receiver<ContainerEvent>), StartError> {
        // The host's containers bound the queue: each causes a few requests.
        let (requests, received) = mpsc::unbounded_channel();
        let (events, reported) = mpsc::channel(EVENT_QUEUE);
        let (actor, found) = Actor::start(config, received, events).await?;
        let (cgroups, provisioner) =
            (Arc::clone(&actor.base.cgroups), Arc::clone(&actor.base.provisioner));
        let notices =
            cgroups.notices().iter().cloned().chain(Privileges::get().notices()).collect();
        spawn(actor.run());
        Ok((Self { requests, notices, provisioner, cgroups }, found, reported))
    }

    /// Asks for a container. The answer is an event.
    ///
    /// Only queues; the queue has no bound of its own because the agent's resources bound it.
    pub fn launch(&self, spec: LaunchSpec) {
        self.launch_as(spec, LiveContainer::default());
    }

    /// Asks for a container that has no events. The caller waits for its end, and forgets it.
    pub fn launch_private(&self, spec: LaunchSpec) -> Arc<LiveContainer> {
        self.launch_as(spec, LiveContainer { is_private: true, ..LiveContainer::default() })
    }

    fn launch_as(&self, spec: LaunchSpec, live: LiveContainer) -> Arc<LiveContainer> {
        let live = self.provisioner.live.get_or_add(&spec.container, live);
        self.send(Request::Launch(Box::new(spec), Arc::clone(&live)));
        live
    }

    /// Whether a plain command can be given other files than its sandbox's for its output.
    pub fn can_redirect(&self) -> bool {
        !self.provisioner.has_first_launcher.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// A container that was launched or found, and not forgotten.
    pub fn get(&self, container: &ContainerId) -> Option<Arc<LiveContainer>> {
        self.provisioner.live.get(container)
    }

    /// Pulls the images that a launch of `spec` would.
    pub async fn pull(&self, spec: &LaunchSpec) -> Result<(), String> {
        for image in spec.info.as_deref().map(images_of).transpose()?.unwrap_or_default() {
            self.provisioner.images.get(&image, spec).await?;
        }
        Ok(())
    }

    /// Where this agent gets images.
    pub fn image_settings(&self) -> meros_images::Settings {
        self.provisioner.images.settings()
    }

    pub fn pulls(&self) -> &Pulls {
        &self.provisioner.images.pulls
    }

    /// Removes the images that no container uses.
    pub async fn prune_images(&self, kept: &[v1::Image]) -> Result<(), String> {
        self.provisioner.images.prune(image_names(kept)).await
    }

    /// Gives a running container other limits. That of memory is never lowered: what is in use could not
    /// be taken back.
    pub fn resize(&self, container: ContainerId, limits: Limits) {
        self.send(Request::Resize { container, limits });
    }

    /// Ends a container: SIGTERM to each of its processes, SIGKILL after `grace`.
    ///
    /// A later call may shorten the grace, never lengthen it. Unknown and ended containers are
    /// ignored: the event for their exit is under way.
    pub fn kill(&self, container: ContainerId, grace: Duration) {
        self.send(Request::Kill { container, grace });
    }

    /// Says that the end of a container, or the failure of its launch, is on record: the launcher,
    /// which reports it to every agent that comes until then, need not keep it.
    pub fn forget(&self, container: ContainerId) {
        self.provisioner.live.remove(&container);
        self.send(Request::Forget { container });
    }

    /// Lets go of the launcher and returns. Its tasks run on; it keeps them, and the ends that were
    /// not forgotten, for the recovery timeout.
    pub async fn detach(&self) {
        let (done, detached) = oneshot::channel();
        self.send(Request::Detach { done });
        // An error says that the actor is gone: so there is nothing to let go of.
        let _ = detached.await;
    }

    /// Ends every container and the launcher; returns when no process and no cgroup of ours is left.
    ///
    /// Each end is still reported as an event, as far as the reader takes them.
    pub async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        self.send(Request::Stop { done });
        // An error says that the actor is gone: so there is nothing left to stop.
        let _ = stopped.await;
    }

    /// Names this agent among all that ever run on the host.
    pub fn instance(&self) -> &str {
        self.cgroups.instance()
    }

    /// The CNI networks that containers can join.
    pub fn cni_networks(&self) -> impl Iterator<Item = &str> {
        self.provisioner.cni.names()
    }

    /// What can't be isolated on this host, one line each.
    pub fn isolation_notices(&self) -> &[String] {
        &self.notices
    }

    /// What isolates containers, and measures what they use.
    pub fn cgroups(&self) -> Arc<Cgroups> {
        Arc::clone(&self.cgroups)
    }

    pub(super) fn send(&self, request: Request) {
        // Fails only once the actor ended: after `stop` or `LauncherLost`, both known to the caller.
        let _ = self.requests.send(request);
    }
}
