//! Sees which database the server of a starting task opens, if a mount or a kept `VOLUME` already has one. Blocks.
//!
//! A definition doesn't always say where a server will look: an image, a script or a file of settings may decide that.
//! So the task is ended if its server takes clients with a new database, while the one in its mount lies unused. It is
//! also ended if its server opens a database that another one has open.
//!
//! The new database may be there at the next start, and look like one that the user wants. So the missed one gets a
//! [`marker`], which stays until a server opens it.

mod marker;
mod plan;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meros_images::owner;
use meros_launcher::tree;

use self::plan::Folder;
pub use self::plan::Plan;
use super::databases::{Database, directories_of};
use super::server_process::ServerProcess;

/// What the mounts had before the container started.
#[derive(Debug)]
pub struct ServerWatch {
    folders: Vec<Folder>,
    began: SystemTime,
    /// The directories within the mounts. A user who has made one for a new database has asked for that.
    directories: Vec<PathBuf>,
    /// Those about whose kind nothing is decided yet.
    databases: Vec<Existing>,
}

#[derive(Debug)]
struct Existing {
    /// An index of `ServerWatch::folders`.
    folder: usize,
    database: Database,
    modified: Option<SystemTime>,
    is_marked: bool,
}

/// The result of one look at a container's processes.
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    /// No server has chosen its directory yet.
    Undecided,
    /// The watch is over.
    Fine,
    /// The task has to end, for this reason.
    Fault(String),
}

impl ServerWatch {
    /// `root` is the container's first process. A job may start any database that it likes.
    pub fn look(&mut self, root: i32, is_job: bool) -> Finding {
        let look = || {
            let family = tree::descendants(root);
            for server in family.iter().copied().filter_map(ServerProcess::of) {
                match self.judge(&server, &family, is_job) {
                    Finding::Undecided => {}
                    Finding::Fine => {
                        self.databases.retain(|it| it.database.name != server.database);
                    }
                    fault @ Finding::Fault(_) => return Ok(fault),
                }
            }
            Ok(if self.databases.is_empty() { Finding::Fine } else { Finding::Undecided })
        };
        owner::act(look).unwrap_or(Finding::Undecided)
    }

    fn judge(&self, server: &ServerProcess, family: &[i32], is_job: bool) -> Finding {
        let own =
            Vec::from_iter(self.databases.iter().filter(|it| it.database.name == server.database));
        let used = own.iter().find(|it| server.works_in(&it.database.directory));
        if let Some(fault) = used.and_then(|used| self.second_server(server, family, used)) {
            return Finding::Fault(fault);
        }
        if own.is_empty() || !server.is_serving() {
            return Finding::Undecided;
        }
        if let Some(used) = used.filter(|used| used.is_marked) {
            marker::remove(&self.folders[used.folder].source, &used.database.directory);
        }
        let is_new = used.is_none()
            && !server.has_files_from_before(self.began)
            && !self.directories.iter().any(|directory| server.works_in(directory));
        let is_missed = |existing: &&&Existing| {
            !is_job
                && (existing.is_marked || (is_new && self.is_meant(existing, server)))
                && !ServerProcess::all_of(server.database)
                    .any(|any| any.works_in(&existing.database.directory))
        };
        own.iter().find(is_missed).map_or(Finding::Fine, |missed| Finding::Fault(self.mark(missed)))
    }

    /// Of two servers that start together, the later one has to end.
    fn second_server(
        &self,
        server: &ServerProcess,
        family: &[i32],
        used: &Existing,
    ) -> Option<String> {
        if self.folders[used.folder].allows_other_servers {
            return None;
        }
        let order = |pid| Some((tree::started_at(pid)?, pid));
        let own = order(server.pid)?;
        let first = ServerProcess::all_of(server.database).find(|other| {
            !family.contains(&other.pid)
                && order(other.pid).is_some_and(|theirs| theirs < own)
                && other.works_in(&used.database.directory)
        })?;
        Some(format!(
            "it is a second writer of the database in {}, where {first} runs already. Stop that server, or \
             give each its own folder",
            self.path_of(used).display()
        ))
    }

    /// Whether a server with a new database should have opened `existing`.
    fn is_meant(&self, existing: &Existing, server: &ServerProcess) -> bool {
        let has_server =
            |top: &Path| directories_of(top).any(|directory| server.works_in(&directory));
        // A script that upgrades a database opens or moves the old one first.
        let directory = &existing.database.directory;
        let is_untouched = Database::in_directory(directory.clone()).is_some()
            && (modified(directory) == existing.modified || has_server(directory));
        // A mount at another path than a data directory may have a backup for the new database.
        let mut others =
            self.folders.iter().enumerate().filter(|(index, _)| *index != existing.folder);
        let may_be_backup = !self.folders[existing.folder].is_for_database
            && others.any(|(_, folder)| has_server(&folder.source));
        is_untouched && !may_be_backup
    }

    /// Returns the reason for the task's end.
    fn mark(&self, missed: &Existing) -> String {
        marker::create(&self.folders[missed.folder].source, &missed.database.directory);
        let way_on = match self.folders[missed.folder].is_of_image {
            true => "To give the old database up, run `meros task kill --wipe`".to_owned(),
            false => format!(
                "To go on with a new database, delete the file {} there, or give the app another volume or folder",
                marker::NAME
            ),
        };
        format!(
            "its server ({}) has started without the database in {}, which is unchanged. Make the server use \
             that directory, or go back to the image and settings that did. {way_on}",
            missed.database.name,
            self.path_of(missed).display()
        )
    }

    /// Where the container has it.
    fn path_of(&self, existing: &Existing) -> PathBuf {
        let folder = &self.folders[existing.folder];
        let within = existing.database.directory.strip_prefix(&folder.source);
        Path::new(&folder.path).iter().chain(within.into_iter().flatten()).collect()
    }
}

fn modified(directory: &Path) -> Option<SystemTime> {
    directory.metadata().and_then(|found| found.modified()).ok()
}
