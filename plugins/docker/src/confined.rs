//! Images of confined tasks, which the agent pulls itself and loads into the daemon.
//!
//! The daemon would follow any redirection of a team's registry, and use another team's layer for whoever names its
//! digest. Here it gets only verified images, under names that follow from their contents.
//!
//! Of the daemon's settings for registries, only `registry-mirrors` apply, after the agent's own
//! mirrors. During a pull, the work directory needs room for the new layers uncompressed, and a
//! restart of the agent starts the download over. A daemon with containerd's image store takes only
//! whole archives, so all layers are downloaded for it.

use std::path::PathBuf;
use std::sync::Arc;

use meros_images::{Contents, Digest, Export, Exporter, PullRequest, Settings};
use meros_plugin_api::pulls::Pull;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::OnceCell;

use crate::daemon::{Daemon, Failure, Refusal};

/// In the agent's work directory.
const DIRECTORY: &str = "docker-images/v1";

#[derive(Debug)]
pub(crate) struct ConfinedImages {
    directory: PathBuf,
    settings: Settings,
    exporter: OnceCell<Exporter>,
}

impl ConfinedImages {
    pub(crate) fn new(work_dir: &std::path::Path, settings: Settings) -> Self {
        Self { directory: work_dir.join(DIRECTORY), settings, exporter: OnceCell::new() }
    }

    /// Asks the registry, and returns the image's name at the daemon.
    pub(crate) async fn pull(
        &self,
        daemon: &Daemon,
        request: &PullRequest,
        progress: Pull,
    ) -> Result<String, Failure> {
        let (exporter, progress) = (self.exporter().await?, Arc::new(progress));
        let mut settings = self.settings.clone();
        let mirrors = daemon.present().await.mirrors;
        settings.mirrors.extend(mirrors.iter().filter_map(|it| it.parse().ok()));
        let settings = Arc::new(settings);
        let mut contents = Contents::NewLayers;
        loop {
            let export = exporter.export(&settings, request, contents, &progress).await;
            let Export { name, diff_ids, archive, is_partial } = export.map_err(refusal)?;
            if !has_layers(daemon, &name, &diff_ids).await? {
                match daemon.load(archive).await {
                    // It has removed the other layers, or takes only whole archives.
                    Err(Failure::Refused(_)) if is_partial => {
                        contents = Contents::AllLayers;
                        continue;
                    }
                    loaded => loaded?,
                }
                if !has_layers(daemon, &name, &diff_ids).await? {
                    // Every use checks again, so it does no harm if it stays.
                    let _ = daemon.remove_image(&name).await;
                    let why = "Docker finds other layers in its configuration than the agent";
                    return Err(refusal(why).into());
                }
            }
            exporter.remember(request, &name).await;
            return Ok(name);
        }
    }

    /// The name of what was last pulled for the request. The daemon may have removed it.
    pub(crate) async fn last_pulled(&self, request: &PullRequest) -> Option<String> {
        self.exporter().await.ok()?.recall(request).await
    }

    async fn exporter(&self) -> Result<&Exporter, Refusal> {
        let directory = self.directory.clone();
        let open = || async { spawn_blocking(move || Exporter::open(&directory)).await? };
        let opened: std::io::Result<_> = self.exporter.get_or_try_init(open).await;
        opened.map_err(|error| refusal(format!("open {}: {error}", self.directory.display())))
    }
}

/// Whether the daemon has an image of this name that consists of these layers.
async fn has_layers(daemon: &Daemon, name: &str, diff_ids: &[Digest]) -> Result<bool, Failure> {
    match daemon.image_layers(name).await {
        Ok(layers) => Ok(layers.into_iter().eq(diff_ids.iter().map(Digest::to_string))),
        Err(Failure::Refused(refusal)) if refusal.is_not_found() => Ok(false),
        Err(failure) => Err(failure),
    }
}

fn refusal(why: impl std::fmt::Display) -> Refusal {
    Refusal::new(400, why.to_string())
}
