//! A directory of the host. It is never deleted, and only its first task may create it.

use tokio::time::timeout;

use super::{Creation, Driver, Opened, STEP_WAIT_MAX, Scope, Step};

pub(super) struct HostPath<'a>(pub(super) &'a str);

impl Driver for HostPath<'_> {
    fn create<'a>(&'a self, creation: &'a Creation) -> Step<'a, Scope> {
        let find = async {
            match tokio::fs::metadata(self.0).await {
                Err(_) if creation.is_new && creation.creates_path => {
                    tokio::fs::create_dir_all(self.0).await
                }
                found => found.map(drop),
            }
        };
        Box::pin(async {
            match timeout(STEP_WAIT_MAX, find).await {
                Ok(Ok(())) => Ok(Scope::Host),
                Ok(Err(error)) => Err(format!("{}: {error}", self.0)),
                Err(_) => Err(format!("{}: its file system doesn't answer", self.0)),
            }
        })
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async { Ok(Opened { is_host_path: true, ..Opened::at(self.0.into()) }) })
    }
}
