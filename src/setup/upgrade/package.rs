//! Checks a binary or a Debian package, keeps it beside the program, and later installs it.
//!
//! ```text
//! PROGRAM.staged                  what was checked, and isn't installed yet
//! PROGRAM.previous                the binary that the latest installation has replaced
//! /etc/meros/cluster/package.json see `Record`
//! ```

use std::fs;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_agent::launcher::build;
use meros_api::upgrades::{Package, Program};
use meros_cli::Failure;
use meros_cli::upgrade::sha256;
use meros_runtime::whole_file;
use rustix::fs::{FlockOperation, fcntl_lock};
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::program::{self, run};
use super::target::Target;
use crate::setup::host::{self, at};
use crate::setup::services::{require, retry};

const DPKG_LOCK: &str = "/var/lib/dpkg/lock-frontend";
/// Less than the margin that `meros upgrade` gives each step.
const DPKG_WAIT: Duration = Duration::from_secs(4 * 60);

/// Says which package a file came from.
#[derive(Serialize, Deserialize)]
struct Record {
    sha256: String,
    program: Program,
    /// Identifies the staged file, or the program that it has become. Once neither exists, the record is void.
    build: String,
}

/// The package that the host has accepted last, unless its file was replaced since.
pub(super) fn latest(target: &Target) -> Option<Package> {
    let Record { sha256, program, build } =
        serde_json::from_slice(&fs::read(record_file()).ok()?).ok()?;
    let is_it = |file: &Path| build::of(file).is_ok_and(|it| it == build);
    let installed = is_it(&target.program);
    (installed || is_it(&staged(target))).then_some(Package { sha256, program, installed })
}

/// Keeps `bytes` for [`install`], if the host can run what they contain.
pub(super) async fn stage(target: &Target, bytes: &[u8]) -> Result<Package, Failure> {
    let digest = sha256(bytes);
    if let Some(known) = latest(target).filter(|it| it.sha256 == digest) {
        return Ok(known);
    }
    // Beside the program, files can be run and renamed. The name is fixed, so that crashes leave only one.
    let scratch = beside(target, "unchecked");
    let clear = || drop(fs::remove_dir_all(&scratch));
    clear();
    fs::create_dir(&scratch).map_err(at(&scratch))?;
    let checked = check_and_keep(target, bytes, &scratch).await;
    clear();
    let (program, file) = checked?;
    remember(digest, program, &file)?;
    latest(target).ok_or_else(|| at(file)("it has been replaced"))
}

/// Returns what the package is, and the file that has it now.
async fn check_and_keep(
    target: &Target,
    bytes: &[u8],
    scratch: &Path,
) -> Result<(Program, PathBuf), Failure> {
    let received = scratch.join("received");
    whole_file::replace(&received, bytes, 0o755).map_err(at(&received))?;
    let binary = match bytes.starts_with(b"!<arch>\ndebian-binary") {
        true => unpack(&received, scratch).await?,
        false if target.is_packaged() => {
            return Err(Failure::new("this host has the Debian package, so it needs a .deb"));
        }
        false => received.clone(),
    };
    let contents = fs::read(&binary).map_err(at(&binary))?;
    if !program::is_whole(&contents) {
        return Err(Failure::new("it is neither a whole binary for Linux nor a Debian package"));
    }
    let program = program::identify(&binary).await?;
    let is_same = fs::read(&target.program).is_ok_and(|it| it == contents);
    if is_same && (!target.is_packaged() || has_installed_version(&received).await?) {
        host::remove_file(&staged(target))?;
        return Ok((program, target.program.clone()));
    }
    let (kept, staged) = (if target.is_packaged() { received } else { binary }, staged(target));
    let keep = || fs::File::open(&kept)?.sync_all().and_then(|()| fs::rename(&kept, &staged));
    keep().map_err(at(&staged))?;
    Ok((program, staged))
}

/// Returns the path of the package's program.
async fn unpack(package: &Path, scratch: &Path) -> Result<PathBuf, Failure> {
    if field(package, "Package").await? != b"meros" {
        return Err(Failure::new("it is the Debian package of another program"));
    }
    let root = scratch.join("root");
    run(Command::new("dpkg-deb").arg("--extract").arg(package).arg(&root)).await?;
    Ok(root.join("usr/bin/meros"))
}

/// Whether dpkg has completely installed the version that this Debian package has.
async fn has_installed_version(package: &Path) -> Result<bool, Failure> {
    let query = ["--show", "--showformat=${db:Status-Status} ${Version}", "meros"];
    let installed = run(Command::new("dpkg-query").args(query)).await?;
    Ok(installed.strip_prefix(b"installed ") == Some(&field(package, "Version").await?))
}

async fn field(package: &Path, name: &str) -> Result<Vec<u8>, Failure> {
    let line = run(Command::new("dpkg-deb").arg("--field").arg(package).arg(name)).await?;
    Ok(line.trim_ascii().to_vec())
}

/// Makes the [`latest`] package the host's program. That restarts nothing.
pub(super) async fn install(target: &Target, package: Package) -> Result<(), Failure> {
    let (staged, previous) = (staged(target), beside(target, "previous"));
    if package.installed {
        return Ok(());
    }
    if target.is_packaged() {
        let _lock = lock_dpkg().await?;
        let dpkg = ["DPKG_FRONTEND_LOCKED=1", "dpkg", "--install", "--force-confold"];
        run(Command::new("env").args(dpkg).arg(&staged)).await?;
        remember(package.sha256, package.program, &target.program)?;
        return host::remove_file(&staged);
    }
    host::remove_file(&previous)?;
    // The operator may have lost the program, and some file systems have no links.
    let _ = fs::hard_link(&target.program, &previous);
    let renamed = fs::rename(&staged, &target.program);
    renamed.and_then(|()| whole_file::sync_folder(&target.program)).map_err(at(&target.program))
}

/// Takes the lock that apt holds around its calls of dpkg. Unattended upgrades have it for minutes, and dpkg doesn't wait.
async fn lock_dpkg() -> Result<fs::File, Failure> {
    let file = fs::File::options().create(true).append(true).mode(0o640).open(DPKG_LOCK);
    let file = file.map_err(at(DPKG_LOCK))?;
    let lock = async || {
        let is_locked = fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_ok();
        require(
            is_locked,
            &format!("another program has been installing packages for {DPKG_WAIT:?}"),
        )
    };
    retry(DPKG_WAIT, lock).await.map(|()| file)
}

/// Installs the program of this process. Returns false if that is the installed one.
pub(super) fn install_own(target: &Target) -> Result<bool, Failure> {
    let own = fs::read("/proc/self/exe").map_err(at("/proc/self/exe"))?;
    if fs::read(&target.program).is_ok_and(|it| it == own) {
        return Ok(false);
    }
    whole_file::replace(&target.program, &own, 0o755).map_err(at(&target.program))?;
    Ok(true)
}

fn remember(sha256: String, program: Program, file: &Path) -> Result<(), Failure> {
    let record = Record { sha256, program, build: build::of(file).map_err(at(file))? };
    host::write(&record_file(), &serde_json::json!(record).to_string(), 0o600)
}

fn record_file() -> PathBuf {
    host::file("package.json")
}

fn staged(target: &Target) -> PathBuf {
    beside(target, "staged")
}

fn beside(target: &Target, suffix: &str) -> PathBuf {
    target.program.with_added_extension(suffix)
}
