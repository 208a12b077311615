use std::fs;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::super::server_process::stand_in::StandIn;
use super::*;

/// The folders `data` and `other` are mounts, and `image` is not.
struct Host(TempDir);

impl Host {
    /// `script` makes the files that are there before the task.
    fn with(script: &str) -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        let script = format!("mkdir data other image; {script}");
        let made = Command::new("sh").args(["-ec", &script]).current_dir(host.0.path()).status();
        assert!(made.unwrap().success(), "{script}");
        host
    }

    /// Only `data` is at the path of a data directory.
    fn plan(&self, other_servers: OtherServers) -> Plan {
        let folders = ["data", "other"].map(|name| Folder {
            source: self.0.path().join(name),
            path: Some(Path::new("/").join(name)),
            is_for_database: name == "data",
            other_servers,
            is_of_image: false,
        });
        Plan { folders: folders.into(), turns_on_redis_log: false }
    }

    fn watch(&self, other_servers: OtherServers, is_job: bool) -> ServerWatch {
        let watch = self.plan(other_servers).begin(is_job, &Company::default()).unwrap().unwrap();
        let_the_clock_of_files_advance();
        watch
    }

    fn start(&self, server: &str, script: &str) -> Finding {
        let mut watch = self.watch(OtherServers::StayIfEarlier, false);
        let server = StandIn::start(server, self.0.path(), script);
        let finding = watch.look(server.pid());
        let_the_clock_of_files_advance();
        finding
    }
}

/// It is a few milliseconds behind, and has steps.
fn let_the_clock_of_files_advance() {
    std::thread::sleep(Duration::from_millis(20));
}

fn postgres_in(directory: &str) -> String {
    format!(
        "mkdir -p {directory}; [ -e {directory}/PG_VERSION ] || touch {directory}/PG_VERSION; cd {directory}"
    )
}

#[test]
fn a_server_must_open_the_database_of_its_mount_unless_the_user_has_made_room_for_another() {
    for (old, before, during, new, missed) in [
        ("data", "", "", "data", None),
        ("data", "", "", "image", Some("/data")),
        ("data", "", "", "data/pgdata", Some("/data")),
        ("data", "", "", "other", Some("/data")),
        ("data/18/docker", "", "", "data/19/docker", Some("/data/18/docker")),
        ("other/a", "", "", "other/b", Some("/other/a")),
        ("other/a", "", "", "image", Some("/other/a")),
        // The user has made the folder, or has had a database there before.
        ("other/a", "mkdir other/b", "", "other/b", None),
        ("data/old", "touch image/PG_VERSION", "", "image", None),
        // A backup, and three upgrades.
        ("other/base", "", "", "data", None),
        ("data/18/docker", "", "touch data/18/docker/postmaster.pid", "data/19/docker", None),
        ("data/18/docker", "", "cp -a data/18 data/19", "data/19/docker", None),
        ("data", "", "mkdir data/old; mv data/PG_VERSION data/old", "data/new", None),
    ] {
        let host = Host::with(&format!("({})\n{before}", postgres_in(old)));
        let finding = host.start("postgres", &format!("{during}\n{}", postgres_in(new)));
        match (&finding, missed) {
            (Finding::Fault(why), Some(path)) => {
                assert!(why.contains(&format!(" {path}, ")), "{why}");
            }
            (Finding::Fine, None) => {}
            _ => panic!("from {old} to {new}: {finding:?}"),
        }
    }
}

#[test]
fn a_missed_database_is_missed_at_each_start_until_a_server_opens_it() {
    let host = Host::with(&postgres_in("data/18/docker"));
    for (release, is_fine) in [(19, false), (19, false), (18, true), (19, true)] {
        let finding = host.start("postgres", &postgres_in(&format!("data/{release}/docker")));
        assert_eq!(finding == Finding::Fine, is_fine, "{release}: {finding:?}");
        let files = fs::read_dir(host.0.path().join("data/18/docker")).unwrap();
        assert_eq!(files.count(), if is_fine { 1 } else { 2 });
    }
}

#[test]
fn each_kind_of_server_shows_its_directory_in_its_own_way() {
    for (server, file, opens) in [
        ("redis-server", "dump.rdb", "cd DIR"),
        ("mysqld", "ibdata1", "cd DIR; touch ibdata1"),
        ("mongod", "WiredTiger", "exec 3>>DIR/WiredTiger.lock"),
        ("etcd", "member/wal", "mkdir -p DIR/member/snap; exec 3>>DIR/member/snap/db"),
    ] {
        let host = Host::with(&format!("mkdir data/member; touch data/{file}"));
        let finding = host.start(server, &opens.replace("DIR", "image"));
        assert!(matches!(finding, Finding::Fault(_)), "{server}: {finding:?}");
        assert_eq!(host.start(server, &opens.replace("DIR", "data")), Finding::Fine, "{server}");
    }
}

#[test]
fn jobs_other_programs_and_servers_that_take_no_clients_are_left_alone() {
    let host = Host::with(&postgres_in("data"));
    assert_eq!(host.start("redis-server", "cd image"), Finding::Undecided);
    assert_eq!(host.start("pgbackrest", "cd image"), Finding::Undecided);
    assert_eq!(host.start("postgres", "cd image; exec 2>/dev/null"), Finding::Undecided);
    let mut watch = host.watch(OtherServers::StayIfEarlier, true);
    let job = StandIn::start("postgres", host.0.path(), &postgres_in("image"));
    assert_eq!(watch.look(job.pid()), Finding::Fine);
}

#[test]
fn of_two_servers_in_one_directory_the_later_one_ends() {
    let host = Host::with("mkdir data/a; touch data/a/dump.rdb");
    let start = || StandIn::start("redis-server", host.0.path(), "cd data/a");
    let (first, second) = (start(), start());
    let look = |other_servers, server: &StandIn| host.watch(other_servers, true).look(server.pid());
    assert_eq!(look(OtherServers::StayIfEarlier, &first), Finding::Fine);
    assert_eq!(look(OtherServers::AreAllowed, &second), Finding::Fine);
    let Finding::Fault(why) = look(OtherServers::StayIfEarlier, &second) else { panic!() };
    assert!(
        why.contains(&format!("/data/a, where redis-server (process {})", first.pid())),
        "{why}"
    );
    assert_eq!(host.start("redis-server", "mkdir data/b; cd data/b"), Finding::Fine);
}

#[test]
fn a_task_that_joins_another_writer_ends_whenever_both_have_a_server_in_a_new_database() {
    let host = Host::with("");
    let begin = |is_job, taken: &str| {
        let company = Company { taken: vec![host.0.path().join(taken)], ..Company::default() };
        host.plan(OtherServers::AreAllowed).begin(is_job, &company).unwrap()
    };
    assert!(begin(false, "image").is_none() && begin(true, "data").is_none());
    let mut watch = begin(false, "data").unwrap();
    let start = |directory| StandIn::start("postgres", host.0.path(), &postgres_in(directory));
    let (own, _elsewhere) = (start("data/a"), start("data/b"));
    assert_eq!(watch.look(own.pid()), Finding::Undecided);
    let _other = start("data/a");
    let Finding::Fault(why) = watch.look(own.pid()) else { panic!() };
    assert!(why.contains("second writer of the database in /data/a"), "{why}");
}

#[test]
fn a_task_that_restarts_beside_an_unwatched_one_ends_although_its_server_is_the_earlier() {
    let host = Host::with(&postgres_in("data/a"));
    let company = Company { taken: vec![host.0.path().join("data")], ..Company::default() };
    let mut watch = host.plan(OtherServers::StayIfEarlier).begin(false, &company).unwrap().unwrap();
    let own = StandIn::start("postgres", host.0.path(), "cd data/a");
    assert_eq!(watch.look(own.pid()), Finding::Undecided);
    let _other = StandIn::start("postgres", host.0.path(), "cd data/a");
    assert!(matches!(watch.look(own.pid()), Finding::Fault(_)));
}

#[test]
fn the_processes_that_a_server_forks_for_its_clients_are_no_other_servers() {
    let host = Host::with(&postgres_in("data/a"));
    let company = Company { taken: vec![host.0.path().join("data")], ..Company::default() };
    let mut watch = host.plan(OtherServers::StayIfEarlier).begin(false, &company).unwrap().unwrap();
    let clients = "cd data/a; while [ -e busy ]; do (sleep 0.01; :); done >/dev/null &";
    let busy = host.0.path().join("data/a/busy");
    fs::write(&busy, "").unwrap();
    let server = StandIn::start("postgres", host.0.path(), clients);
    let findings = Vec::from_iter((0..200).map(|_| watch.look(server.pid())));
    fs::remove_file(busy).unwrap();
    assert!(findings.iter().all(|finding| *finding == Finding::Undecided), "{findings:?}");
}

#[test]
fn a_twin_or_a_known_server_does_not_start_beside_a_running_server() {
    let host = Host::with(&postgres_in("data/a"));
    let [server, tool] =
        ["postgres", "backup"].map(|name| StandIn::start(name, host.0.path(), "cd data/a"));
    for (twin, is_known_server, other_servers, is_refused) in [
        (&server, false, OtherServers::StayIfEarlier, true),
        (&tool, false, OtherServers::StayIfEarlier, false),
        (&tool, true, OtherServers::StayIfEarlier, true),
        (&server, true, OtherServers::AreAllowed, false),
    ] {
        let company = Company { twins: vec![twin.pid()], is_known_server, ..Company::default() };
        assert_eq!(
            host.plan(other_servers).begin(false, &company).is_err(),
            is_refused,
            "{company:?}"
        );
    }
}

#[test]
fn redis_must_load_the_file_that_has_its_latest_keys() {
    // Each step is what a server does. `!` marks those that have to end.
    for steps in [
        "!log !log plain",
        "plain rewrite log log",
        "rewrite log+save plain !log plain !log rewrite log",
        "rewrite log+write !plain !plain log log+save plain",
        "!log rewrite log+write !plain",
        "rewrite log+export !plain log",
    ] {
        let layouts = [
            ("appendonlydir/appendonly.aof.1.base.rdb", "appendonlydir/appendonly.aof.1.incr.aof"),
            ("appendonly.aof", "appendonly.aof"),
        ];
        for (base, tail) in layouts {
            let host = Host::with("mkdir data/appendonlydir; touch data/dump.rdb");
            let open = format!("[ -e {base} ] || touch {base}; exec 3>>{tail}");
            for (index, step) in steps.split(' ').enumerate() {
                let script = match step.trim_start_matches('!') {
                    "plain" => String::new(),
                    "log" => open.clone(),
                    "log+write" => format!("{open}; echo key >&3"),
                    "log+export" => format!("{open}; touch -r {tail} dump.rdb"),
                    "log+save" => format!("{open}; sleep 0.02; touch dump.rdb"),
                    _ => format!("touch new; mv new {base}; {open}; sleep 0.02; touch dump.rdb"),
                };
                let script = format!("cd data; {script}");
                // A running server rewrites its log long after the watch.
                let finding = if step == "rewrite" {
                    drop(StandIn::start("redis-server", host.0.path(), &script));
                    Finding::Fine
                } else {
                    host.start("redis-server", &script)
                };
                let has_to_end =
                    matches!(&finding, Finding::Fault(why) if why.contains("without the keys"));
                assert_eq!(
                    has_to_end,
                    step.starts_with('!'),
                    "{steps}, step {index}, {base}: {finding:?}"
                );
                assert_ne!(finding, Finding::Undecided);
            }
        }
    }
}

#[test]
fn redis_does_not_begin_a_log_beside_its_only_snapshot() {
    let commands = [
        &["redis-server", "--appendonly", "yes"][..],
        &["exec redis-server --appendonly 'yes'"],
        &["--appendonly", "no"],
    ];
    for (files, expected) in [
        ("data/dump.rdb", [true, true, false]),
        ("data/dump.rdb data/appendonly.aof", [false; 3]),
        ("other/dump.rdb", [false; 3]),
    ] {
        let host = Host::with(&format!("touch {files}"));
        let is_refused = |command| {
            let turns_on_redis_log = meros_volumes::turns_on_redis_log(command);
            Plan { turns_on_redis_log, ..host.plan(OtherServers::StayIfEarlier) }
                .begin(false, &Company::default())
                .is_err()
        };
        assert_eq!(commands.map(is_refused), expected, "{files}");
    }
}
