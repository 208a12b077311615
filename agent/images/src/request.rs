//! What a container asks of the store.

use meros_proto::image_name::ImageName;

use crate::credentials::Credentials;
use crate::platform::Platform;

/// An image that a container needs.
#[derive(Debug, Clone)]
pub struct PullRequest {
    /// The image.
    pub name: ImageName,
    /// `None`: the host's.
    pub platform: Option<Platform>,
    /// Preferred to the agent's.
    pub credentials: Option<Credentials>,
    /// Ask the source what the name means now, even if the store knows it.
    pub force: bool,
    /// It is for a namespace's task, which gets nothing of other repositories or of the host.
    pub is_confined: bool,
}

impl PullRequest {
    /// Its key in `names.json`.
    pub(crate) fn key(&self) -> String {
        let name = self.name.canonical();
        self.platform.iter().fold(name, |name, platform| format!("{name} {platform}"))
    }
}
