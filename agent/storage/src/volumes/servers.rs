//! Checks a folder before a database's server gets it.
//!
//! PostgreSQL, Redis and MySQL make their data directory their working directory. So a running server is also found behind a
//! link or a bind mount, and if Meros hasn't started it. MongoDB and etcd lock their files themselves.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meros_agent_containers::containerizer::LaunchSpec;
use meros_proto::labels::STATELESS;
use meros_volumes::{expected_database, is_same_server, is_server, named_data_directory};

use super::databases::{Database, find_database};
use super::writers::{command_of, writer_of};

/// An image with any name is taken for PostgreSQL's if it gets one of these, and a mount at a data directory.
const POSTGRES_VARIABLES: [&str; 3] =
    ["POSTGRES_PASSWORD", "POSTGRES_PASSWORD_FILE", "POSTGRES_HOST_AUTH_METHOD"];

/// A server's container that is about to get a folder writable.
#[derive(Debug, Clone)]
pub struct Newcomer {
    /// The name of its image or of its server.
    server: String,
    source: PathBuf,
    /// Its data directory within `source`, or `source` itself if it names none.
    folder: PathBuf,
    /// The container has `source` where images keep a database by default.
    is_at_usual_path: bool,
}

impl Newcomer {
    /// `None` unless the container is expected to keep a database in the folder `source`, which it has at `path`.
    pub fn of(spec: &LaunchSpec, source: &Path, path: &str) -> Option<Self> {
        if spec.labels.iter().any(|label| label.key() == STATELESS && label.value() == "true") {
            return None;
        }
        let writer = writer_of(spec, path);
        let named = named_data_directory(&writer.image, &spec.env, &command_of(spec));
        let within = named.map_or(Ok(Path::new("")), |named| Path::new(named).strip_prefix(path));
        let has_variable =
            || spec.env.iter().any(|(name, _)| POSTGRES_VARIABLES.contains(&&**name));
        let is_at_usual_path = expected_database(&writer.image, path, &[], &[]).is_some();
        let server = match writer.expects? {
            _ if is_server(&writer.image) => writer.image,
            database if is_same_server(&database.to_lowercase(), "postgres") && has_variable() => {
                "postgres".to_owned()
            }
            _ => return None,
        };
        Some(Self {
            server,
            source: source.to_owned(),
            folder: source.join(within.ok()?),
            is_at_usual_path,
        })
    }

    /// Blocks.
    ///
    /// # Errors
    /// It would create a new database within an existing one, or beside the one that the mount is for.
    pub fn check_files(&self) -> Result<(), String> {
        let is_own = |found: &Database| {
            is_same_server(&self.server, &found.name.to_lowercase())
                && (self.is_at_usual_path || found.directory == self.source)
        };
        let is_new = !self.folder.exists();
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
        let found = find_database(&self.folder).map(|found| found.directory);
        let folders =
            Vec::from_iter(found.iter().chain([&self.folder]).filter_map(|it| identity(it)));
        let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        let running = processes.find_map(|process| {
            let name = fs::read_to_string(process.path().join("comm")).ok()?;
            // The name comes first, since another program's directory may be on a file system that hangs.
            let is_rival = is_same_server(&self.server, name.trim_end())
                && folders.contains(&identity(&process.path().join("cwd"))?);
            is_rival
                .then(|| format!("{} (process {})", name.trim_end(), process.file_name().display()))
        });
        running.map_or(Ok(()), |server| {
            Err(format!(
                "it would be a second writer of the database in {}, where {server} runs already. Stop that \
                 server, give each its own folder, or mount it read-only (:ro)",
                self.folder.display()
            ))
        })
    }
}

fn identity(folder: &Path) -> Option<(u64, u64)> {
    fs::metadata(folder).ok().map(|found| (found.dev(), found.ino()))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::fs::symlink;
    use std::process::{Command, Stdio};

    use super::*;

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
            let newcomer =
                Newcomer { server: "postgres".to_owned(), source, folder, is_at_usual_path };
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
        symlink("/bin/sh", at("postgres")).unwrap();
        let mut command = Command::new(at("postgres"));
        command.args(["-c", "echo; read line"]).current_dir(at("db/18/docker"));
        let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        server.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let check = |server: &str, folder| {
            Newcomer {
                server: server.to_owned(),
                source: at(folder),
                folder: at(folder),
                is_at_usual_path: true,
            }
            .check_servers()
        };

        let refusal = check("library/postgres", "link").unwrap_err();
        assert!(refusal.contains(&format!("postgres (process {})", server.id())), "{refusal}");
        assert_eq!(
            (check("library/postgres", "other"), check("library/redis", "db")),
            (Ok(()), Ok(()))
        );
        server.stdin.take().unwrap().write_all(b"\n").unwrap();
        server.wait().unwrap();
        assert_eq!(check("library/postgres", "link"), Ok(()));
    }
}
