//! Replaces a file in place when its secret changes, and signals the container.

use std::sync::Arc;
use std::time::Duration;

use meros_agent_containers::containerizer::Containerizer;
use meros_agent_containers::runtimes::Runtimes;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;
use meros_secrets::split_grant;
use rustix::process::Signal;
use tracing::{info, warn};

use super::client::SecretClient;
use super::folder::{self, Followed};

const AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct Follower {
    pub(super) client: Arc<SecretClient>,
    pub(super) built_in: Containerizer,
    pub(super) others: Runtimes,
}

impl Follower {
    /// Never returns. `known` is the version that the file has, unless an earlier agent wrote it.
    pub(super) async fn follow(
        self,
        container: ContainerId,
        followed: Followed,
        mut known: Option<String>,
    ) {
        let (secret, mut has_failed) = (split_grant(&followed.secret.0).0, false);
        loop {
            match self.take_next(&followed, &mut known).await {
                Ok(is_changed) => {
                    has_failed = false;
                    if is_changed && !followed.is_identity() {
                        self.signal(&container, followed.signal);
                        info!(%container, secret, "replaced a file in place");
                    }
                }
                Err(why) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        warn!(%container, secret, why, "a file keeps its old value; trying until it works");
                    }
                    tokio::time::sleep(AGAIN_AFTER).await;
                }
            }
        }
    }

    async fn take_next(
        &self,
        followed: &Followed,
        known: &mut Option<String>,
    ) -> Result<bool, String> {
        let (value, version) = self.client.get(&followed.secret, known.clone()).await?;
        let file = followed.file.clone();
        let replace = async { spawn_blocking(move || folder::replace(&file, &value)).await? };
        let is_changed = replace.await.map_err(|error| error.to_string())?;
        *known = Some(version);
        Ok(is_changed)
    }

    /// A container that doesn't run yet will read the new value.
    fn signal(&self, container: &ContainerId, number: i32) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        if let Some(live) = self.built_in.get(container) {
            live.signal(signal);
            return;
        }
        for runtime in [RuntimeKind::Docker, RuntimeKind::Mesos]
            .map(|it| self.others.get(it))
            .into_iter()
            .flatten()
        {
            if !runtime.signal(container.clone(), number) {
                warn!(%container, "its runtime can't send signals");
            }
        }
    }
}
