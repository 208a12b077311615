//! Gets the image of a container to the daemon, for a launch or ahead of one.

use std::path::Path;

use meros_images::{Credentials, ImageName};
use meros_proto::v1;

use crate::context::Context;
use crate::options;
use crate::request::{Draft, Pull};

/// A task may have a pull secret, or have fetched its credentials into its `sandbox`. The error is for the user.
pub(crate) async fn pull(
    context: &Context,
    (image, platform): (&ImageName, &str),
    info: &v1::ContainerInfo,
    sandbox: &Path,
) -> Result<(), String> {
    let of_secret = Credentials::of_container(info)?;
    let (own, hint) =
        match of_secret.map_or_else(|| Credentials::from_sandbox(sandbox), |it| Ok(Some(it))) {
            Ok(own) => (own, String::new()),
            // The image may be public.
            Err(hint) => (None, format!(" ({hint})")),
        };
    let key = (image.clone(), platform.to_owned(), own);
    let pull = || context.pulls.pull(&context.daemon, &context.settings.keychain, key.clone());
    let pulled = context.daemon.until_answered(pull).await;
    pulled.map_err(|refusal| format!("Failed to pull the image '{image}': {refusal}{hint}"))
}

/// Pulls the image if a launch would.
pub(crate) async fn pull_ahead(
    context: &Context,
    info: &v1::ContainerInfo,
    sandbox: &Path,
) -> Result<(), String> {
    let docker = info.docker.as_ref().ok_or("The container has no DockerInfo")?;
    let (image, daemon) = (ImageName::parse(docker.image())?, &context.daemon);
    let mut draft = Draft::default();
    if docker.force_pull_image() {
        draft.pull = Pull::Always;
    }
    options::apply(&mut draft, &docker.parameters)?;
    let get = async {
        if draft.pull != Pull::Always {
            match daemon.until_answered(|| daemon.find_image(&image)).await {
                Ok(()) => return Ok(()),
                Err(refusal) if refusal.is_not_found() && draft.pull == Pull::Missing => {}
                Err(refusal) => {
                    return Err(format!("Failed to find the image '{image}': {refusal}"));
                }
            }
        }
        pull(context, (&image, &draft.platform), info, sandbox).await
    };
    tokio::select! {
        result = get => result,
        () = daemon.silent_for(context.settings.daemon_timeout) => {
            Err(format!("The Docker daemon at {} doesn't answer", daemon.socket().display()))
        }
    }
}
