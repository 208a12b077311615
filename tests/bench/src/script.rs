//! Times a shell script.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::ensure;

use crate::report::since;

/// Returns the milliseconds that it took.
pub(crate) fn shell(folder: &Path, script: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    let ended = Command::new("sh").args(["-ec", script]).current_dir(folder).output()?;
    ensure!(ended.status.success(), "{script}: {}", String::from_utf8_lossy(&ended.stderr));
    Ok(since(began))
}
