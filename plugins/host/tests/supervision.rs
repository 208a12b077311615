//! Supervision without a protocol: which files run, and which processes are ended.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_plugin_host::supervision::{
    Description, Folder, Plugins, Program, Protocol, Socket, State, end_all,
};
use meros_test_kit::until_true;
use tempfile::TempDir;

/// Starts a child, and writes the ids of both processes and its variables.
const SCRIPT: &str =
    "#!/bin/sh\nsleep 1000 &\nenv >variables\necho $$ $! >new; mv new pids\nwait\n";

struct Any;

impl Protocol for Any {
    fn socket_variable(&self) -> &str {
        "SOCKET"
    }

    fn check<'a>(
        &'a self,
        _: &'a str,
        _: &'a Socket,
    ) -> BoxFuture<'a, Result<Description, String>> {
        Box::pin(async { Ok(Description::default()) })
    }
}

struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().expect("a temporary directory"));
        fs::create_dir(host.at("plugins")).expect("it is new");
        ["", "plugins"].into_iter().for_each(|it| set_mode(&host.at(it), 0o755));
        host
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn install(&self, name: &str) -> PathBuf {
        fs::write(self.at("new"), SCRIPT).expect("it is ours");
        set_mode(&self.at("new"), 0o755);
        fs::rename(self.at("new"), self.at(name)).expect("it is ours");
        self.at(name)
    }

    fn start(&self) -> Plugins {
        let folder = Folder {
            path: self.at("plugins"),
            needs_parent: true,
            has_sockets: false,
            check_name: |_| Ok(()),
        };
        Plugins::start(folder, &self.at("work"), Arc::new(Any))
    }

    fn state(&self, name: &str) -> PathBuf {
        self.at("work/plugins-v1/1/plugin-a").join(name)
    }

    /// The processes of the next start of the plugin `a`.
    async fn started(&self) -> Vec<String> {
        let file = self.state("data/pids");
        until_true("a start", async || file.exists()).await;
        let pids = fs::read_to_string(&file).expect("it exists");
        fs::remove_file(file).expect("it exists");
        pids.split_whitespace().map(str::to_owned).collect()
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("it is ours");
}

fn lives(pid: &String) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|it| !it.is_empty())
}

#[test]
fn a_program_is_trusted_only_if_no_other_user_can_replace_it() {
    let host = Host::new();
    for (folder, mode) in [("open", 0o777), ("sticky", 0o1777)] {
        fs::create_dir(host.at(folder)).expect("it is new");
        set_mode(&host.at(folder), mode);
        host.install(&format!("{folder}/a"));
    }
    for (name, mode) in [("good", 0o755), ("group", 0o775), ("text", 0o644)] {
        set_mode(&host.install(name), mode);
    }
    let links = [
        ("link", "plugins/../good"),
        ("open/hop", "../good"),
        ("far", "open/hop"),
        ("loop", "loop"),
    ];
    for (name, target) in links {
        symlink(target, host.at(name)).expect("it is new");
    }
    let mut cases = vec![
        ("good", ""),
        ("link", ""),
        ("sticky/a", ""),
        ("group", "others may write"),
        ("open/a", "others may write"),
        ("far", "others may write"),
        ("text", "is not executable"),
        ("loop", "too many links"),
    ];
    // Only root can give a file away.
    cases.extend(
        chown(host.install("foreign"), Some(12_345), None).map(|()| ("foreign", "another user")),
    );
    for (name, words) in cases {
        let error = Program::trusted(&host.at(name)).err().unwrap_or_default();
        assert!(error.contains(words) && error.is_empty() == words.is_empty(), "{name}: {error}");
    }
}

#[tokio::test]
async fn a_replaced_or_removed_program_leaves_no_process() {
    let host = Host::new();
    let plugins = host.start();
    let file = host.install("plugins/a");
    let first = host.started().await;
    let variables = fs::read_to_string(host.state("data/variables")).expect("it is written");
    assert!(variables.contains("SOCKET=") && !variables.contains("CARGO"), "{variables}");
    host.install("plugins/a");
    let second = host.started().await;
    until_true("the end of the first", async || !first.iter().any(lives)).await;
    fs::remove_file(file).expect("it is there");
    until_true("the end of the second", async || !second.iter().any(lives)).await;
    assert!(plugins.all().is_empty());
}

#[tokio::test]
async fn the_next_role_takes_a_process_over_or_ends_it() {
    let host = Host::new();
    let file = host.install("plugins/a");
    let plugins = host.start();
    let pids = host.started().await;
    // In the script's place.
    let _listener = UnixListener::bind(host.state("socket")).expect("it is free");
    plugins.detach().await;

    let plugins = host.start();
    let status = || plugins.get("a").expect("it is installed").status();
    until_true("the check", async || status().state == State::Running).await;
    assert_eq!(status().pid.map(|it| it.to_string()).as_ref(), pids.first());
    plugins.detach().await;

    fs::remove_file(file).expect("it is there");
    let plugins = host.start();
    until_true("the end of what was removed meanwhile", async || !pids.iter().any(lives)).await;
    host.install("plugins/a");
    let pids = host.started().await;
    plugins.detach().await;
    end_all(&host.at("work")).await;
    until_true("the end of all", async || !pids.iter().any(lives)).await;
}

#[tokio::test]
async fn a_process_that_only_has_the_recorded_id_gets_no_signal() {
    let host = Host::new();
    let mut stranger = Command::new("sleep").arg("1000").spawn().expect("it is installed");
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").expect("this is Linux");
    let record = serde_json::json!({"pid": stranger.id(), "boot_id": boot_id.trim(), "start_time": 1, "program": ""});
    fs::create_dir_all(host.state("")).expect("it is new");
    fs::write(host.state("process.json"), record.to_string()).expect("it is new");
    host.install("plugins/a");
    let plugins = host.start();
    host.started().await;
    plugins.stop().await;
    assert!(stranger.try_wait().expect("it is our child").is_none());
    stranger.kill().and_then(|()| stranger.wait()).expect("it is our child");
}
