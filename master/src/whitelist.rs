//! Polls the file with the hosts whose agents may be offered (`--whitelist`).

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use meros_master_core::Input;
use meros_runtime::inbox::{Inbox, Refused};
use meros_runtime::spawn::spawn_blocking;
use tracing::{info, warn};

/// The polling interval, as in Mesos.
const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Whitelist {
    path: PathBuf,
    inbox: Inbox<Input>,
    known: Option<BTreeSet<String>>,
}

impl Whitelist {
    pub(crate) fn new(path: PathBuf, inbox: Inbox<Input>) -> Self {
        Self { path, inbox, known: None }
    }

    /// Reads the file and sends the core a changed list. An unreadable file changes nothing. If it
    /// is unreadable from the start, no agent is offered, to be safe.
    ///
    /// # Errors
    /// The core has ended.
    pub(crate) async fn read(&mut self) -> Result<(), Refused> {
        let path = self.path.clone();
        let text = spawn_blocking(|| meros_runtime::text_file::read(path)).await;
        let hosts = match text.unwrap_or_else(|error| Err(error.into())) {
            Ok(text) => {
                let lines =
                    text.lines().filter_map(|line| line.split('#').next()?.split("//").next());
                let hosts =
                    lines.flat_map(|line| line.split([',', ';'])).flat_map(str::split_whitespace);
                hosts.map(str::to_owned).collect()
            }
            Err(error) => {
                warn!(error = &error as &dyn std::error::Error, "the whitelist can't be read");
                self.known.clone().unwrap_or_default()
            }
        };
        if self.known.as_ref() == Some(&hosts) {
            return Ok(());
        }
        info!(hosts = hosts.len(), "the whitelist changed");
        self.known = Some(hosts);
        self.inbox.send(Input::Whitelist { hosts: self.known.clone() }).await
    }

    /// Polls the file until the core ends.
    pub(crate) async fn watch(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.read().await.is_err() {
                return;
            }
        }
    }
}
