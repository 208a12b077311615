//! The audit log: a line of JSON for each request that may change something, or was denied.
//!
//! Bodies are left out, because definitions hold passwords.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::Serialize;
use tracing::error;

/// Written when it is dropped, so that a client can't avoid it by going away early.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry<'a> {
    #[serde(skip)]
    pub(super) file: &'a Path,
    #[serde(skip)]
    pub(super) is_read: bool,
    pub(super) time: String,
    pub(super) principal: Option<String>,
    pub(super) address: IpAddr,
    /// As the client or a proxy states it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) forwarded_for: Vec<String>,
    pub(super) method: String,
    pub(super) uri: String,
    /// The path of what was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) created: Option<String>,
    /// None if the client didn't wait for the answer.
    pub(super) status: Option<u16>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if self.is_read && !matches!(self.status, Some(401 | 403)) {
            return;
        }
        let line = serde_json::to_string(self).unwrap_or_default() + "\n";
        // Opened each time, so that the file can be rotated without a signal.
        if let Err(error) = open(self.file).and_then(|mut file| file.write_all(line.as_bytes())) {
            error!(%error, entry = line.trim_end(), "the audit log can't be written");
        }
    }
}

pub(crate) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}
