//! Checks a folder before a container gets it that may have a database's server.

use std::path::{Path, PathBuf};

use meros_agent_containers::containerizer::LaunchSpec;
use meros_proto::ids::ContainerId;
use meros_volumes::{POSTGRESQL, expected_database, lacks_locks, named_data_directory, server_of};

use super::databases::{Database, find_database};
use super::server_process::ServerProcess;
use super::writers::{command_of, is_stateless, repository_of};

/// A container that is about to get a folder writable.
#[derive(Debug, Clone)]
pub struct Newcomer {
    container: ContainerId,
    database: &'static str,
    evidence: Evidence,
    source: PathBuf,
    /// Its data directory within `source`, or `source` itself if it names none.
    folder: PathBuf,
    /// The container has `source` where images keep a database by default.
    is_at_usual_path: bool,
}

/// What shows that a container has a database's server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// It counts as a possible server only if its folder itself is PostgreSQL's data directory.
    None,
    /// It has the folder as a data directory. An image of any name may have the server.
    Path,
    /// Its image also has the name of that server.
    Image,
}

impl Newcomer {
    /// `None` if the container can be no server of a database in the folder `source`, which it has at `path`.
    pub fn of(spec: &LaunchSpec, source: &Path, path: &str) -> Option<Self> {
        let (image, command) = (repository_of(spec), command_of(spec));
        let expected = expected_database(&image, path, &spec.env, &command);
        let named =
            named_data_directory(&image, &spec.env, &command).filter(|_| expected.is_some());
        let within = named.map_or(Ok(Path::new("")), |named| Path::new(named).strip_prefix(path));
        let server = server_of(&image).filter(|_| expected.is_some());
        let newcomer = Self {
            container: spec.container.clone(),
            database: server.or(expected.filter(|name| lacks_locks(name))).unwrap_or(POSTGRESQL),
            evidence: match (server, expected) {
                (Some(_), _) => Evidence::Image,
                (None, Some(_)) => Evidence::Path,
                (None, None) => Evidence::None,
            },
            source: source.to_owned(),
            folder: source.join(within.ok()?),
            is_at_usual_path: expected_database(&image, path, &[], &[]).is_some(),
        };
        (!is_stateless(spec)).then_some(newcomer)
    }

    /// Whether one of both is PostgreSQL's server, and the other, of another task, has the same folder. That one may have
    /// a server too, which hasn't started yet.
    pub fn rivals(&self, other: &Self) -> bool {
        let is_postgres =
            |one: &Self| one.evidence == Evidence::Image && one.database == POSTGRESQL;
        self.folder == other.folder
            && self.container.root() != other.container.root()
            && is_postgres(self) != is_postgres(other)
    }

    /// Where it may keep a database.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Blocks.
    ///
    /// # Errors
    /// It would create a new database within an existing one, or beside the one that the mount is for.
    pub fn check_files(&self) -> Result<(), String> {
        let is_own = |found: &Database| {
            found.name == self.database && (self.is_at_usual_path || found.directory == self.source)
        };
        let is_new = self.evidence == Evidence::Image && !self.folder.exists();
        let Some(found) = is_new.then(|| find_database(&self.source)).flatten().filter(is_own)
        else {
            return Ok(());
        };
        let inside =
            |path: &Path| Path::new(".").join(path.strip_prefix(&self.source).unwrap_or(path));
        Err(format!(
            "it would start empty in {} of its mount, which has a database ({}) in {}. Remove the app, and \
             create it with that data directory. For a new database, create its folder first",
            inside(&self.folder).display(),
            found.name,
            inside(&found.directory).display()
        ))
    }

    /// Blocks.
    ///
    /// # Errors
    /// A server of the same kind works there.
    pub fn check_servers(&self) -> Result<(), String> {
        if self.evidence == Evidence::None && Database::in_directory(self.folder.clone()).is_none()
        {
            return Ok(());
        }
        let found = find_database(&self.folder).map(|found| found.directory);
        let mut others = ServerProcess::all_of(self.database)
            .filter(|server| !server.is_in_pod_of(&self.container));
        let rival = others.find(|server| {
            found.iter().chain([&self.folder]).any(|directory| server.works_in(directory))
        });
        rival.map_or(Ok(()), |server| Err(server.refuse_second_writer(&self.folder)))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::super::server_process::stand_in::StandIn;
    use super::*;

    fn newcomer(database: &'static str, source: PathBuf, folder: PathBuf) -> Newcomer {
        let container = ContainerId::parse("new").unwrap();
        Newcomer {
            container,
            database,
            evidence: Evidence::Image,
            source,
            folder,
            is_at_usual_path: true,
        }
    }

    #[test]
    fn no_new_database_begins_within_another_one_or_beside_that_of_its_mount() {
        for (existing, is_at_usual_path, is_refused) in [
            (None, true, false),
            (Some("."), false, true),
            (Some("18/docker"), true, true),
            (Some("other"), false, false),
            (Some("own"), true, false),
        ] {
            let top = tempfile::tempdir().unwrap();
            let (source, folder) = (top.path().to_owned(), top.path().join("own"));
            if let Some(existing) = existing {
                fs::create_dir_all(source.join(existing)).unwrap();
                fs::write(source.join(existing).join("PG_VERSION"), "17").unwrap();
            }
            let newcomer = Newcomer { is_at_usual_path, ..newcomer("PostgreSQL", source, folder) };
            assert_eq!(newcomer.check_files().is_err(), is_refused, "{existing:?}");
            fs::create_dir_all(&newcomer.folder).unwrap();
            assert_eq!(newcomer.check_files(), Ok(()));
        }
    }

    #[test]
    fn a_server_is_found_behind_a_link_and_only_while_it_runs() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        fs::create_dir_all(at("db/18/docker")).unwrap();
        fs::create_dir(at("other")).unwrap();
        fs::write(at("db/18/docker/PG_VERSION"), "18").unwrap();
        symlink(at("db"), at("link")).unwrap();
        let server = StandIn::start("postgres", &at("db/18/docker"), "");
        let check = |database, folder| newcomer(database, at(folder), at(folder)).check_servers();

        let refusal = check("PostgreSQL", "link").unwrap_err();
        assert!(refusal.contains(&format!("postgres (process {})", server.pid())), "{refusal}");
        assert_eq!((check("PostgreSQL", "other"), check("Redis", "db")), (Ok(()), Ok(())));
        let at_any_path = |folder| {
            Newcomer { evidence: Evidence::None, ..newcomer("PostgreSQL", at(folder), at(folder)) }
                .check_servers()
        };
        assert!(at_any_path("db/18/docker").is_err() && at_any_path("db").is_ok());
        drop(server);
        assert_eq!(check("PostgreSQL", "link"), Ok(()));
    }
}
