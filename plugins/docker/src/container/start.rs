//! Makes a container and starts its process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meros_plugin_api::container_runtime::ContainerLaunch;
use tokio::sync::SemaphorePermit;
use tracing::warn;

use super::Container;
use crate::daemon::{Conversation, Failure, Refusal, is_out_of_service};
use crate::observed::Observed;
use crate::removals::remove;
use crate::request::{Pull, Request, Terms, translate};
use crate::{images, labels};

/// A start that fails for the daemon's own reasons is tried so often.
const ATTEMPTS: usize = 5;
/// Between such attempts, and before a container is looked for that a lost request may have made.
const PAUSE: Duration = Duration::from_secs(1);

impl Container {
    /// Returns the output of the running container.
    ///
    /// # Errors
    /// The reason for the user. Nothing of the container is left, unless the daemon is away: then it is removed later.
    pub(super) async fn start(&self, launch: &ContainerLaunch) -> Result<Conversation, String> {
        let daemon = &self.context.daemon;
        let limit = self.context.settings.daemon_timeout;
        let may_exist = AtomicBool::new(false);
        let created = tokio::select! {
            biased;
            () = self.killed() => Err("The container was killed before it was started".to_owned()),
            created = self.create(launch, &may_exist) => created,
            () = daemon.silent_for(limit) => {
                Err(format!("The Docker daemon at {} doesn't answer", daemon.socket().display()))
            }
        };
        let started = match created {
            Ok((output, _permit)) => self.begin().await.map(|()| output),
            Err(message) => Err(message),
        };
        if started.is_err() && may_exist.load(Ordering::Relaxed) {
            self.clean_up(limit).await;
        }
        started
    }

    /// Prepares everything up to the start. `may_exist` is set before the daemon is asked to make the container.
    async fn create(
        &self,
        launch: &ContainerLaunch,
        may_exist: &AtomicBool,
    ) -> Result<(Conversation, SemaphorePermit<'_>), String> {
        let daemon = &self.context.daemon;
        let (launch, is_member) = self.join(launch).await?;
        let launch = &*launch;
        let mut request = self.translate(launch).await?;
        if launch.is_confined || request.image.is_of_cluster() {
            let (wanted, info) = ((&request.image, &*request.platform), &launch.info);
            let name =
                images::get_confined(&self.context, wanted, request.pull, info, &launch.sandbox);
            request.body.image = Some(name.await?);
            request.pull = Pull::Never;
        }
        let mut pull = request.pull;
        let mut permit = self.permit().await;
        loop {
            if pull == Pull::Always {
                drop(permit);
                images::pull(
                    &self.context,
                    (&request.image, &request.platform),
                    &launch.info,
                    &launch.sandbox,
                )
                .await?;
                permit = self.permit().await;
                pull = Pull::Never;
            }
            let made = async {
                self.seed_volumes(launch, &request).await?;
                self.keep_image_volumes(launch, &mut request).await?;
                may_exist.store(true, Ordering::Relaxed);
                self.make(&request, is_member).await
            };
            match made.await {
                Ok(()) => break,
                Err(refusal) if pull == Pull::Missing && is_image_missing(&refusal) => {
                    pull = Pull::Always;
                }
                // An earlier request was carried out, but its answer was lost.
                Err(refusal) if refusal.is_conflict() && self.is_own().await => break,
                Err(refusal) => {
                    // Unless the answer was no refusal but odd, nothing was made, and a container that has the name
                    // belongs to somebody else.
                    may_exist.store(refusal.status == 0, Ordering::Relaxed);
                    return Err(format!("Failed to create the container: {refusal}"));
                }
            }
        }
        for (network, endpoint) in &request.more_networks {
            let connect = || daemon.connect_network(&self.name, network, endpoint.clone());
            let connected = daemon.until_answered(connect).await;
            if let Err(refusal) = connected.or_else(ignore_repeated) {
                return Err(format!("Failed to connect the container to '{network}': {refusal}"));
            }
        }
        self.hand_over(&launch.volumes).await?;
        let has_terminal = Some(request.body.tty == Some(true));
        let attach = || daemon.attach(&self.name, false, has_terminal);
        let output = daemon.until_answered(attach).await;
        let output =
            output.map_err(|refusal| format!("Failed to attach to the container: {refusal}"))?;
        Ok((output, permit))
    }

    async fn translate(&self, launch: &ContainerLaunch) -> Result<Request, String> {
        let context = &self.context;
        let terms = Terms {
            instance: context.instance.clone(),
            forbidden: context.settings.forbidden.clone(),
            daemon: context.daemon.present().await.facts,
            gpus: context.gpus.take(&self.id, &launch.resources)?,
        };
        translate(launch, &terms)
    }

    async fn permit(&self) -> SemaphorePermit<'_> {
        match self.context.starts.acquire().await {
            Ok(permit) => permit,
            // It is never closed.
            Err(_) => std::future::pending().await,
        }
    }

    /// Whether the container of this name is the one to make.
    async fn is_own(&self) -> bool {
        let found = self.inspect().await.ok();
        let labels = found.and_then(|found| found.config?.labels).unwrap_or_default();
        labels::container_of(&labels, &self.context.instance).as_ref() == Some(&self.id)
    }

    /// Starts the process. An answer may be lost, so that the daemon is asked before a start is repeated.
    async fn begin(&self) -> Result<(), String> {
        let daemon = &self.context.daemon;
        let fail = |reason: &dyn std::fmt::Display| {
            Err(format!("Failed to start the container: {reason}"))
        };
        for _ in 0..ATTEMPTS {
            match daemon.start(&self.name).await {
                Ok(()) => return Ok(()),
                Err(Failure::Refused(refusal)) => return fail(&refusal),
                Err(Failure::NoAnswer(_)) => {}
            }
            match self.inspect().await.map(|found| Observed::of(&found)) {
                Ok(Observed::Running { .. } | Observed::Exited { .. }) => return Ok(()),
                Ok(Observed::StartFailed { message }) if !is_out_of_service(&message) => {
                    return fail(&message);
                }
                Ok(Observed::Created | Observed::StartFailed { .. }) => {
                    tokio::time::sleep(PAUSE).await;
                }
                Err(refusal) => return fail(&refusal),
            }
        }
        fail(&"the Docker daemon doesn't answer")
    }

    /// Removes what there may be of the container.
    pub(super) async fn clean_up(&self, limit: Duration) {
        let daemon = &self.context.daemon;
        if tokio::time::timeout(limit, remove(Arc::clone(daemon), self.name.clone())).await.is_err()
        {
            warn!(name = self.name, "the container is removed when the Docker daemon answers");
            self.context.removals.remove_late(limit, &self.name);
        }
    }
}

/// A repeated request finds the container in the network.
fn ignore_repeated(refusal: Refusal) -> Result<(), Refusal> {
    if refusal.message.contains("already exists in network") { Ok(()) } else { Err(refusal) }
}

/// Other things may be missing, too, such as a container that volumes are to come from.
fn is_image_missing(refusal: &Refusal) -> bool {
    refusal.is_not_found() && refusal.message.to_ascii_lowercase().contains("image")
}
