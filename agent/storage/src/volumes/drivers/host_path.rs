//! An existing directory of the host. It is never created or deleted.

use tokio::time::timeout;

use super::{Creation, Driver, Opened, STEP_WAIT_MAX, Scope, Step};

pub(super) struct HostPath<'a>(pub(super) &'a str);

impl Driver for HostPath<'_> {
    fn create<'a>(&'a self, _: &'a Creation) -> Step<'a, Scope> {
        Box::pin(async {
            match timeout(STEP_WAIT_MAX, tokio::fs::metadata(self.0)).await {
                Ok(Ok(_)) => Ok(Scope::Host),
                Ok(Err(error)) => Err(format!("{}: {error}", self.0)),
                Err(_) => Err(format!("{}: its file system doesn't answer", self.0)),
            }
        })
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async { Ok(Opened { is_host_path: true, ..Opened::at(self.0.into()) }) })
    }
}
