//! Recognizes the data of databases, which two servers must never open at once. PostgreSQL's lock file names a
//! process id, which means nothing in another container.

use std::path::Path;

/// A second server damages its files within moments.
pub const POSTGRESQL: &str = "PostgreSQL";
/// Its server loads either its log or its snapshot, also if only the other one has the keys.
pub const REDIS: &str = "Redis";

/// How one database is recognized.
struct Signs {
    name: &'static str,
    /// Its data directory has one of these.
    files: &'static [&'static str],
    /// Data directories that no other program uses.
    directories: &'static [&'static str],
    /// The last part of an image's repository, with a data directory that other programs use too.
    images: &'static [(&'static str, &'static str)],
    /// The variable that names its data directory.
    variable: Option<&'static str>,
    /// The names of its server and its images, and the option of that server that names its data directory.
    option: (&'static [&'static str], &'static str),
    /// A file that its server keeps open. Without one, the server makes the data directory its working directory.
    open_file: Option<&'static str>,
    /// Its server has the kernel lock the files, which keeps a second one out from any container.
    locks_files: bool,
}

impl Signs {
    /// The data directory that a container's command line names.
    fn directory_in<'a>(&self, image: &str, command: &[&'a str]) -> Option<&'a str> {
        let (programs, option) = self.option;
        let words = words_of(command);
        let mut names = words.clone().filter_map(|word| word.rsplit('/').next()).chain([image]);
        let is_run = names.any(|name| programs.contains(&name));
        words.skip_while(|word| *word != option).nth(1).filter(|_| is_run)
    }
}

/// The parts of a command line may be a shell's script.
fn words_of<'a>(command: &[&'a str]) -> impl Iterator<Item = &'a str> + Clone {
    let words = command.iter().flat_map(|part| part.split([' ', '\t', '\n', '=', '"', '\'', ';']));
    words.filter(|word| !word.is_empty())
}

/// MariaDB comes before MySQL, whose files it has too.
const ALL: [Signs; 6] = [
    Signs {
        name: POSTGRESQL,
        files: &["PG_VERSION"],
        directories: &["/var/lib/postgresql", "/var/lib/postgresql/data", "/bitnami/postgresql"],
        images: &[],
        variable: Some("PGDATA"),
        option: (&["postgres", "postgresql", "pg_ctl", "postgis", "pgvector", "timescaledb"], "-D"),
        open_file: None,
        locks_files: false,
    },
    Signs {
        name: "MariaDB",
        files: &["aria_log_control"],
        directories: &["/bitnami/mariadb"],
        images: &[("mariadb", "/var/lib/mysql")],
        variable: None,
        option: (&["mariadb", "mariadbd"], "--datadir"),
        open_file: None,
        locks_files: true,
    },
    Signs {
        name: "MySQL",
        files: &["ibdata1"],
        directories: &["/var/lib/mysql", "/bitnami/mysql", "/bitnami/mysql/data"],
        images: &[],
        variable: None,
        option: (&["mysql", "mysqld"], "--datadir"),
        open_file: None,
        locks_files: true,
    },
    Signs {
        name: "MongoDB",
        files: &["WiredTiger"],
        directories: &["/var/lib/mongodb", "/bitnami/mongodb"],
        images: &[("mongo", "/data/db")],
        variable: None,
        option: (&["mongo", "mongod", "mongodb"], "--dbpath"),
        open_file: Some("WiredTiger.lock"),
        locks_files: true,
    },
    Signs {
        name: REDIS,
        files: &["dump.rdb", "appendonly.aof", "appendonlydir"],
        directories: &["/var/lib/redis", "/bitnami/redis/data"],
        images: &[("redis", "/data"), ("valkey", "/data")],
        variable: None,
        option: (&["redis", "redis-server", "valkey", "valkey-server"], "--dir"),
        open_file: None,
        locks_files: false,
    },
    Signs {
        name: "etcd",
        files: &["member/wal"],
        directories: &["/var/lib/etcd", "/etcd-data", "/bitnami/etcd"],
        images: &[],
        variable: Some("ETCD_DATA_DIR"),
        option: (&["etcd"], "--data-dir"),
        open_file: Some("member/snap/db"),
        locks_files: true,
    },
];

/// The database whose data is in a directory. `has_file` says whether that has a relative path.
pub fn database_with_files(has_file: impl Fn(&str) -> bool) -> Option<&'static str> {
    ALL.iter().find(|signs| signs.files.iter().any(|file| has_file(file))).map(|signs| signs.name)
}

/// The file in the data directory that the server of `database` keeps open. `None`: that is its working directory.
pub fn open_file_of(database: &str) -> Option<&'static str> {
    ALL.iter().find(|signs| signs.name == database)?.open_file
}

/// Whether nothing in the server of `database` keeps a second one in another container from its files.
pub fn lacks_locks(database: &str) -> bool {
    ALL.iter().any(|signs| signs.name == database && !signs.locks_files)
}

/// The database whose server is in an image repository, or is a program, of this name.
pub fn server_of(name: &str) -> Option<&'static str> {
    let name = name.rsplit('/').next()?.trim_end_matches(|it: char| it.is_ascii_digit());
    ALL.iter().find(|signs| signs.option.0.contains(&name)).map(|signs| signs.name)
}

/// Whether an image repository has the server of a database.
pub fn is_server(repository: &str) -> bool {
    server_of(repository).is_some()
}

/// Whether two image repositories are the same, or have the same database's server, as `postgres` and `bitnami/postgresql`.
pub fn is_same_server(one: &str, other: &str) -> bool {
    one == other || server_of(one).is_some_and(|found| server_of(other) == Some(found))
}

/// The data directory that a container's command line gives to a database, or else one of its variables.
pub fn named_data_directory<'a>(
    repository: &str,
    variables: &'a [(String, String)],
    command: &[&'a str],
) -> Option<&'a str> {
    let image = repository.rsplit('/').next().unwrap_or_default();
    let of_command = ALL.iter().find_map(|signs| signs.directory_in(image, command));
    // A project's services often share one file of variables.
    let possible =
        ALL.iter().filter(|signs| server_of(repository).is_none_or(|own| own == signs.name));
    let is_known = |name: &str| possible.clone().any(|signs| signs.variable == Some(name));
    let of_variable = variables.iter().find(|(name, _)| is_known(name)).map(|it| it.1.as_str());
    of_command.into_iter().chain(of_variable).find(|directory| directory.starts_with('/'))
}

/// Whether a command line makes Redis load its append-only log under the usual name, and not its snapshot.
pub fn turns_on_redis_log(command: &[&str]) -> bool {
    let words = Vec::from_iter(words_of(command));
    words.windows(2).any(|pair| pair == ["--appendonly", "yes"])
        && !words.iter().any(|word| ["--appenddirname", "--appendfilename"].contains(word))
}

/// The database that a container will keep in the volume at `path`, which may still be empty.
pub fn expected_database(
    repository: &str,
    path: &str,
    variables: &[(String, String)],
    command: &[&str],
) -> Option<&'static str> {
    let (image, path) = (repository.rsplit('/').next().unwrap_or_default(), Path::new(path));
    let fits = |signs: &&Signs| {
        let mut named = variables.iter().filter(|(name, _)| Some(name.as_str()) == signs.variable);
        signs.directories.iter().any(|directory| path == Path::new(directory))
            || signs.images.iter().any(|&(name, data)| name == image && path == Path::new(data))
            || named.any(|(_, directory)| Path::new(directory).starts_with(path))
            || signs.directory_in(image, command).is_some_and(|it| Path::new(it).starts_with(path))
    };
    ALL.iter().find(fits).map(|signs| signs.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_volume_is_expected_to_hold_a_database_only_at_its_data_directory() {
        let variables = [("PGDATA".to_owned(), "/srv/pg/data".to_owned())];
        for (repository, path, expected) in [
            ("docker.io/library/postgres", "/var/lib/postgresql/", Some("PostgreSQL")),
            ("example.com/own", "/var/lib/postgresql/data", Some("PostgreSQL")),
            ("example.com/own", "/srv/pg", Some("PostgreSQL")),
            ("docker.io/library/postgres", "/var/lib/postgresql/archive", None),
            ("docker.io/library/postgres", "/srv/p", None),
            ("docker.io/library/mariadb", "/var/lib/mysql", Some("MariaDB")),
            ("docker.io/library/percona", "/var/lib/mysql", Some("MySQL")),
            ("docker.io/library/mongo", "/data/db", Some("MongoDB")),
            ("docker.io/library/redis", "/data", Some("Redis")),
            ("docker.io/library/busybox", "/data", None),
        ] {
            assert_eq!(expected_database(repository, path, &variables, &[]), expected, "{path}");
        }
    }

    #[test]
    fn a_variable_names_no_directory_of_another_server() {
        let variables = [("PGDATA".to_owned(), "/srv/pg".to_owned())];
        let named =
            ["postgres", "own", "redis"].map(|image| named_data_directory(image, &variables, &[]));
        assert_eq!(named, [Some("/srv/pg"), Some("/srv/pg"), None]);
    }

    #[test]
    fn images_of_one_database_have_the_same_server_and_its_tools_have_not() {
        for (other, expected) in [
            ("mirror.test/postgres", true),
            ("bitnami/postgresql", true),
            ("postgis/postgis", true),
            ("postgres18", true),
            ("postgres-backup", false),
            ("redis", false),
        ] {
            assert_eq!(is_same_server("postgres", other), expected, "{other}");
        }
        assert!(is_same_server("own", "own") && !is_same_server("own", "team/own"));
    }

    #[test]
    fn a_servers_command_line_names_its_data_directory() {
        for (image, command, expected) in [
            ("postgres", &["-D", "/srv/db"][..], Some("PostgreSQL")),
            (
                "own",
                &["sh", "-c", "prepare; exec /usr/bin/postgres -D '/srv/db/main';"],
                Some("PostgreSQL"),
            ),
            ("mariadb", &["--datadir=/srv/db"], Some("MariaDB")),
            ("own", &["mongod --dbpath /srv/db"], Some("MongoDB")),
            ("redis", &["--dir", "/srv/db/"], Some("Redis")),
            ("own", &["etcd", "--data-dir=/srv/db"], Some("etcd")),
            ("postgres", &["-D", "/srv/other", "/srv/db"], None),
            ("own", &["uploads", "--dir", "/srv/db"], None),
        ] {
            assert_eq!(expected_database(image, "/srv/db", &[], command), expected, "{command:?}");
        }
    }
}
