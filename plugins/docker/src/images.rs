//! Gets the image of a container to the daemon, for a launch or ahead of one.

use std::path::Path;

use meros_images::{Credentials, ImageName};
use meros_proto::v1;

use crate::context::Context;
use crate::options;
use crate::pulls::Key;
use crate::request::{Draft, Pull};

/// Has the daemon pull the image of a task that isn't confined. The error is for the user.
pub(crate) async fn pull(
    context: &Context,
    (image, platform): (&ImageName, &str),
    info: &v1::ContainerInfo,
    sandbox: &Path,
) -> Result<(), String> {
    let (image, platform) = (image.clone(), platform.to_owned());
    let key = Key { image, platform, credentials: None, is_confined: false };
    pull_with_credentials(context, key, info, sandbox).await.map(drop)
}

/// Returns the name under which the daemon has the image of a confined task, or one of the cluster's own, which
/// the daemon couldn't reach. The error is for the user.
pub(crate) async fn get_confined(
    context: &Context,
    (image, platform): (&ImageName, &str),
    policy: Pull,
    info: &v1::ContainerInfo,
    sandbox: &Path,
) -> Result<String, String> {
    let (image, platform) = (image.clone(), platform.to_owned());
    let key = Key { image, platform, credentials: None, is_confined: true };
    // The master forces the pull, unless the namespace may use any image that the host has.
    let may_have_moved = key.image.is_of_cluster() && key.image.digest().is_none();
    if policy != Pull::Always && !may_have_moved {
        let own = key.request().map_err(|it| it.to_string())?;
        let last = context.pulls.confined.last_pulled(&own).await;
        let plain = key.platform.is_empty().then(|| key.image.to_string());
        for name in last.into_iter().chain(plain) {
            if context.daemon.until_answered(|| context.daemon.image_layers(&name)).await.is_ok() {
                return Ok(name);
            }
        }
    }
    if policy == Pull::Never {
        return Ok(key.image.to_string());
    }
    pull_with_credentials(context, key, info, sandbox).await
}

/// A task may have a pull secret, or have fetched its credentials into its `sandbox`.
async fn pull_with_credentials(
    context: &Context,
    key: Key,
    info: &v1::ContainerInfo,
    sandbox: &Path,
) -> Result<String, String> {
    let of_secret = Credentials::of_container(info)?;
    let (credentials, hint) =
        match of_secret.map_or_else(|| Credentials::from_sandbox(sandbox), |it| Ok(Some(it))) {
            Ok(own) => (own, String::new()),
            // The image may be public.
            Err(hint) => (None, format!(" ({hint})")),
        };
    let key = Key { credentials, ..key };
    let pull = || context.pulls.pull(&context.daemon, key.clone());
    let pulled = context.daemon.until_answered(pull).await;
    pulled.map_err(|refusal| format!("Failed to pull the image '{}': {refusal}{hint}", key.image))
}

/// Pulls the image if a launch would.
pub(crate) async fn pull_ahead(
    context: &Context,
    info: &v1::ContainerInfo,
    sandbox: &Path,
    is_confined: bool,
) -> Result<(), String> {
    let docker = info.docker.as_ref().ok_or("The container has no DockerInfo")?;
    let (image, daemon) = (ImageName::parse(docker.image())?, &context.daemon);
    let mut draft = Draft::default();
    if docker.force_pull_image() {
        draft.pull = Pull::Always;
    }
    options::apply(&mut draft, &docker.parameters)?;
    let get = async {
        if is_confined || image.is_of_cluster() {
            let wanted = (&image, &*draft.platform);
            return get_confined(context, wanted, draft.pull, info, sandbox).await.map(drop);
        }
        if draft.pull != Pull::Always {
            let name = image.to_string();
            match daemon.until_answered(|| daemon.image_layers(&name)).await {
                Ok(_) => return Ok(()),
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
