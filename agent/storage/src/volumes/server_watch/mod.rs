//! Sees which database the server of a starting task opens, if a mount or a kept `VOLUME` has one or may get one. Blocks.
//!
//! A definition doesn't always say where a server will look: an image, a script or a file of settings may decide that.
//! So the task is ended if its server takes clients with a new database, while the one in its mount lies unused. It is
//! also ended if its server opens a database that another one has open, or is a [`redis`] that loads the wrong file.
//!
//! The new database may be there at the next start, and look like one that the user wants. So the missed one gets a
//! [`marker`], which stays until a server opens it.

mod marker;
mod plan;
mod redis;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meros_images::owner;
use meros_launcher::tree;

use self::marker::{MISSED, OUTDATED_LOG};
pub use self::plan::{Company, Plan};
use self::plan::{Folder, OtherServers};
use super::databases::{Database, directories_of};
use super::server_process::ServerProcess;

/// What the mounts had before the container started.
#[derive(Debug)]
pub struct ServerWatch {
    folders: Vec<Folder>,
    began: SystemTime,
    /// A job may start any database that it likes.
    is_job: bool,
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
    redis_keys: Option<redis::Keys>,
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
    /// `root` is the container's first process.
    pub fn look(&mut self, root: i32) -> Finding {
        let look = || {
            let mut places = HashSet::new();
            for server in tree::descendants(root).into_iter().filter_map(ServerProcess::of) {
                // PostgreSQL has a process for each client.
                if places.insert(server.place())
                    && let Some(why) = self.second_server(&server, root)
                {
                    return Ok(Finding::Fault(why));
                }
                match self.judge(&server) {
                    Finding::Undecided => {}
                    Finding::Fine => {
                        self.databases.retain(|it| it.database.name != server.database);
                    }
                    fault @ Finding::Fault(_) => return Ok(fault),
                }
            }
            Ok(if self.is_over() { Finding::Fine } else { Finding::Undecided })
        };
        owner::act(look).unwrap_or(Finding::Undecided)
    }

    fn is_over(&self) -> bool {
        self.databases.is_empty()
            && self
                .folders
                .iter()
                .all(|folder| folder.other_servers != OtherServers::HavePrecedence)
    }

    fn judge(&self, server: &ServerProcess) -> Finding {
        let own =
            Vec::from_iter(self.databases.iter().filter(|it| it.database.name == server.database));
        if own.is_empty() || !server.is_serving() {
            return Finding::Undecided;
        }
        let used = own.iter().find(|it| server.works_in(&it.database.directory));
        if let Some(used) = used {
            if used.is_marked {
                MISSED.remove(&self.folders[used.folder].source, &used.database.directory);
            }
            let finding = self.judge_redis(server, used);
            if finding != Finding::Fine {
                return finding;
            }
        }
        let is_new = used.is_none()
            && !server.has_files_from_before(self.began)
            && !self.directories.iter().any(|directory| server.works_in(directory));
        let is_missed = |existing: &&&Existing| {
            !self.is_job
                && (existing.is_marked || (is_new && self.is_meant(existing, server)))
                && !ServerProcess::all_of(server.database)
                    .any(|any| any.works_in(&existing.database.directory))
        };
        own.iter().find(is_missed).map_or(Finding::Fine, |missed| Finding::Fault(self.mark(missed)))
    }

    /// Whether `server` has loaded the file that has the keys of `used`, if that is a database of Redis.
    fn judge_redis(&self, server: &ServerProcess, used: &Existing) -> Finding {
        let Some(keys) = used.redis_keys else { return Finding::Fine };
        let Some(uses_log) = redis::uses_log(server) else { return Finding::Undecided };
        let (folder, directory) = (&self.folders[used.folder], &used.database.directory);
        match (keys, uses_log) {
            (redis::Keys::Snapshot, true) | (redis::Keys::Both, false) => {
                OUTDATED_LOG.create(&folder.source, directory);
            }
            (redis::Keys::Log | redis::Keys::Both, true) => {
                OUTDATED_LOG.remove(&folder.source, directory);
            }
            (redis::Keys::Snapshot | redis::Keys::Log, false) => {}
        }
        keys.why_missed(uses_log, &folder.path_of(directory)).map_or(Finding::Fine, Finding::Fault)
    }

    /// Why `server` has to leave its database to one that doesn't descend from `root`.
    fn second_server(&self, server: &ServerProcess, root: i32) -> Option<String> {
        let (place, order) = (server.place()?, |pid| Some((tree::started_at(pid)?, pid)));
        let others = ServerProcess::all_of(server.database)
            .filter(|other| other.place() == Some(place) && other.is_outside_of(root));
        let (started, other) =
            others.filter_map(|other| Some((order(other.pid)?, other))).min_by_key(|it| it.0)?;
        let is_later = started < order(server.pid)?;
        let mut guarded = self.folders.iter().filter(|folder| match folder.other_servers {
            OtherServers::AreAllowed => false,
            OtherServers::StayIfEarlier => is_later,
            OtherServers::HavePrecedence => true,
        });
        let path = guarded.find_map(|folder| {
            let mut all = directories_of(&folder.source).filter_map(Database::in_directory);
            Some(folder.path_of(&all.find(|it| server.works_in(&it.directory))?.directory))
        })?;
        Some(other.refuse_second_writer(&path))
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
        let (folder, directory) = (&self.folders[missed.folder], &missed.database.directory);
        MISSED.create(&folder.source, directory);
        let way_on = match folder.is_of_image {
            true => "To give the old database up, run `meros task kill --wipe`".to_owned(),
            false => format!(
                "To go on with a new database, delete the file {} there, or give the app another volume or folder",
                MISSED.name
            ),
        };
        format!(
            "its server ({}) has started without the database in {}, which is unchanged. Make the server use \
             that directory, or go back to the image and settings that did. {way_on}",
            missed.database.name,
            folder.path_of(directory).display()
        )
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|found| found.modified()).ok()
}
