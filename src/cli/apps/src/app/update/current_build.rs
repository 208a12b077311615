//! Has `--image` run the build that a tag of another registry has now. Marathon looks up the cluster's own tags.

use meros_api::images::CurrentDigest;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_proto::image_name::ImageName;
use meros_proto::labels::IMAGE;

use super::Flags;

/// How an app gets the current build of the image that was named.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) enum CurrentBuild {
    /// The name says which build it is, or Marathon finds that out.
    #[default]
    AsNamed,
    Digest(String),
    /// Its new tasks take what the tag means to their agents.
    AtStart,
}

impl CurrentBuild {
    /// # Errors
    /// The app has this tag already, and would go on with a build that may be old.
    pub(super) async fn find(flags: &Flags, found: &Found) -> Result<Self, Failure> {
        let is_foreign_tag = |image: &&String| {
            ImageName::parse(image).is_ok_and(|it| !it.is_of_cluster() && it.digest().is_none())
        };
        let Some(image) = flags.image.as_ref().filter(is_foreign_tag) else {
            return Ok(Self::AsNamed);
        };
        let Some(app) = found.members().pop().filter(|_| found.kind == Kind::App) else {
            return Ok(Self::AsNamed);
        };
        let planned = flags.edit(app)?;
        if *planned.draft.container.docker.force_pull_image {
            return Ok(Self::AtStart);
        }
        let stored = found.workload()?;
        let has_tag = stored.images() == [image.as_str()];
        let is_pinned = stored.labels().contains_key(IMAGE);
        match look_up(&flags.change.cluster.master, &found.id, image).await {
            // An agent that takes images from a folder knows no digest.
            Ok(digest) => Ok(digest.map_or(Self::AtStart, Self::Digest)),
            Err(failure) if has_tag && (is_pinned || !planned.differs()) => {
                Err(failure.about(&format!("the current build of {image} is unknown")).hint(
                    "add `--pull always`, or name a digest; --force alone restarts with what the agents have",
                ))
            }
            // The update's own pull reports a wrong name, and has the app's login.
            Err(_) => Ok(Self::AsNamed),
        }
    }
}

async fn look_up(master: &str, app: &str, image: &str) -> Result<Option<String>, Failure> {
    let namespace = namespace_of(master, app).await?;
    let path = format!("/images/digest?namespace={namespace}&image={}", encoded(image));
    Ok(Api::master(master).get::<CurrentDigest>(&path).await?.digest)
}
