//! `meros init --restore`: creates this host's master from a backup.
//!
//! A master that the host has already, such as a damaged one, is put aside. Its images stay, and so do the other roles
//! with their tasks and volumes.
//!
//! Invariant: nothing is deleted, and nothing is moved unless the backup can be restored.

use std::fs;
use std::path::{Path, PathBuf};

use meros_cli::{Failure, outln};
use meros_runtime::tls::token::Digest;

use super::host::{self, Mark, at};
use super::role::Role;
use super::services::Services;
use super::{contexts, systemd, users};
use crate::backup::BackupFile;

/// In the master's work directory: the digest of the backup that it was created from.
const RECORD: &str = "restored-from";
/// What a restore replaces in the master's work directory.
const REPLACED: [&str; 5] = ["raft", "keys", "identity.pem", contexts::AUTHORITY, RECORD];

/// A restore that has yet to be done.
pub(super) struct Restore<'a> {
    backup: BackupFile<'a>,
    digest: String,
}

impl<'a> Restore<'a> {
    /// `None`: the master in `work_dir` was created from this backup.
    pub(super) fn unless_done(
        (file, key_file): (&'a Path, Option<&Path>),
        work_dir: &Path,
        services: &Services,
    ) -> Result<Option<Self>, Failure> {
        let digest = Digest::of(&fs::read(file).map_err(at(file))?).to_string();
        let record = work_dir.join(RECORD);
        let to_repeat = format!("to restore it again, delete {}", record.display());
        match fs::read_to_string(&record) {
            Ok(restored) if restored == digest => {
                outln!("This host's master was restored from this backup already; {to_repeat}.");
                return Ok(None);
            }
            // The same command runs at each boot, and somebody may have written a newer backup to its file.
            Ok(_) if matches!(services, Services::Own(_)) => {
                return Err(Failure::new("this host's master was restored from another backup")
                    .hint(format!("leave --restore out to start it; {to_repeat}")));
            }
            _ => {}
        }
        if matches!(services, Services::Other(_)) || host::is_in_use(Role::Master)? {
            let what = "this host's master runs, and a restore undoes all changes since the backup";
            return Err(Failure::new(what).hint(
                "if you want that, stop the master of each server: `systemctl stop meros-master`, or \
                 end the command with --foreground. Tasks keep running",
            ));
        }
        Ok(Some(Self { backup: BackupFile::read(file, key_file)?, digest }))
    }

    pub(super) fn run(self, work_dir: &Path, services: &Services) -> Result<(), Failure> {
        if REPLACED.iter().any(|name| work_dir.join(name).exists()) {
            self.backup.verify_in(work_dir)?;
            if matches!(services, Services::Systemd) {
                // A master that fails is started again and again.
                systemd::stop(Role::Master)?;
            }
            let folder = put_aside(work_dir)?;
            outln!("The files of this host's earlier master are kept in {}.", folder.display());
        }
        if self.backup.restore_into(work_dir)?.api_tokens {
            outln!(
                "All API tokens are removed, because some may have been revoked since the backup."
            );
        }
        host::write(&work_dir.join(RECORD), &self.digest, 0o600)?;
        users::give_tree(work_dir, &users::service_user()?).map_err(at(work_dir))?;
        Mark::Ready.clear()
    }
}

/// Returns the new folder. It is inside the work directory, which may be a mount point.
fn put_aside(work_dir: &Path) -> Result<PathBuf, Failure> {
    let mut folders = (1..).map(|number| work_dir.join(format!("before-restore-{number}")));
    let folder = folders.find(|folder| !folder.exists()).expect("the numbers don't end");
    meros_runtime::private::make_folder(&folder).map_err(at(&folder))?;
    for name in REPLACED.into_iter().filter(|name| work_dir.join(name).exists()) {
        fs::rename(work_dir.join(name), folder.join(name)).map_err(at(work_dir.join(name)))?;
    }
    Ok(folder)
}
