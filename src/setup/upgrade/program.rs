//! Checks that a file is a whole Meros that runs on this host.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use meros_agent::upgrade_step::VERB;
use meros_api::upgrades::Program;
use meros_cli::Failure;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::versions::{MEROS_VERSION, OLDEST_RELEASE};
use tokio::process::Command;

use crate::setup::host::at;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn own() -> Program {
    Program { release: MEROS_VERSION.to_owned(), cluster_version: ClusterVersion::LATEST.0 }
}

/// Runs the file to ask what it is.
pub(super) async fn identify(file: &Path) -> Result<Program, Failure> {
    if let Ok(program) = serde_json::from_str(&output(file, &[VERB, "identify"]).await?.1) {
        return Ok(program);
    }
    let (errors, version) = output(file, &["--version"]).await?;
    Err(Failure::new(format!(
        "it isn't a Meros from {OLDEST_RELEASE} on that runs here: --version prints {:?}",
        format!("{:.200}", (version + &errors).trim())
    )))
}

/// Has an installed binary write its release's units.
pub(super) async fn write_units(file: &Path) -> Result<(), Failure> {
    run(Command::new(file).args([VERB, "write-units"])).await.map(drop)
}

/// Returns the output of a command that has succeeded.
pub(super) async fn run(command: &mut Command) -> Result<Vec<u8>, Failure> {
    let name = Path::new(command.as_std().get_program()).to_owned();
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").stdin(Stdio::null());
    let done = command.output().await.map_err(at(&name))?;
    match done.status.success() {
        true => Ok(done.stdout),
        false => Err(at(name)(String::from_utf8_lossy(&done.stderr).trim())),
    }
}

/// Its standard error and standard output, however it ends.
async fn output(file: &Path, arguments: &[&str]) -> Result<(String, String), Failure> {
    let mut command = Command::new(file);
    command.args(arguments).env_clear().stdin(Stdio::null()).kill_on_drop(true);
    let done = tokio::time::timeout(ANSWER_TIMEOUT, command.output()).await;
    let done = done.map_err(|_| Failure::new("it doesn't answer --version"))?;
    let done = done.map_err(|error| Failure::new(format!("it doesn't run here: {error}")))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((text(&done.stderr), text(&done.stdout)))
}

/// Whether it is a 64-bit ELF file with all of its section headers, which are its end. One that is cut off may start,
/// and crash later.
pub(super) fn is_whole(binary: &[u8]) -> bool {
    let number = |at: usize, bytes: usize| {
        let field = binary.get(at..at + bytes)?;
        Some(field.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    };
    let end = || number(0x28, 8)?.checked_add(number(0x3a, 2)? * number(0x3c, 2)?);
    binary.starts_with(b"\x7fELF\x02\x01") && end().is_some_and(|end| end <= binary.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_that_lacks_its_end_is_not_whole() {
        let binary = std::fs::read("/bin/sh").expect("a shell");
        assert!(is_whole(&binary));
        for length in [0, 6, 0x3d, binary.len() / 2, binary.len() - 1] {
            assert!(!is_whole(&binary[..length]), "{length}");
        }
        assert!(!is_whole(b"#!/bin/sh\necho meros 0.3.0\n"));
    }
}
