//! Plugins that are programs, with `plugin.py` on Debian's grpcio.

mod admission;
mod contract;
mod secrets;
mod tasks;

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;

use meros_test_kit::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::home::Home;
use crate::http::{Api, list, text};
use crate::marathon::sleeper;
use crate::process::Process;

/// A directory with the plugins' generated module. `None`: this machine lacks a package.
async fn home() -> Option<Home> {
    let succeeds = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
    if !succeeds(Command::new("/usr/bin/python3").args(["-c", "import grpc, google.protobuf"]))
        || !succeeds(Command::new("protoc").arg("--version"))
    {
        eprintln!("skipped: needs python3-grpcio, python3-protobuf and protobuf-compiler");
        return None;
    }
    let home = Home::new();
    fs::set_permissions(home.path(), Permissions::from_mode(0o755)).expect("it is ours");
    home.write("plugin.proto", Process::run(&home, &["plugin", "proto"]).await.stdout);
    let arguments = ["--python_out=.", "plugin.proto"];
    assert!(succeeds(Command::new("protoc").args(arguments).current_dir(home.path())));
    DirBuilder::new().mode(0o755).create(home.join("plugins")).expect("it is new");
    Some(home)
}

/// Installs `plugin.py` as `POINT/NAME`.
fn install(home: &Home, place: &str, mode: u32) -> PathBuf {
    let (new, path) =
        (home.write("new", include_str!("plugin.py")), home.path().join("plugins").join(place));
    let folder = path.parent().expect("it has a point");
    DirBuilder::new().recursive(true).mode(0o755).create(folder).expect("it is ours");
    fs::set_permissions(&new, Permissions::from_mode(mode)).expect("it is ours");
    fs::rename(new, &path).expect("it is ours");
    path
}

/// Waits until the health of a plugin at this route is as wanted.
async fn health(api: &Api, path: &str, name: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    until(&format!("a state of the plugin {name}"), async || {
        let all = api.get(path).await;
        let mut shown = list(&all["plugins"]).iter().map(|it| it.get("info").unwrap_or(it));
        let found = shown.find(|it| it["name"] == name).cloned().unwrap_or_default();
        if is_wanted(&found) { Ok(found) } else { Err(all) }
    })
    .await
}

fn runs(health: &Value) -> bool {
    health["state"] == "running"
}

fn signal(health: &Value, signal: Signal) {
    let pid = health["pid"].as_i64().and_then(|it| Pid::from_raw(it.try_into().ok()?));
    kill_process(pid.expect("it runs"), signal).expect("it is a process of this test");
}

/// Waits for a line of the plugins' events that begins like this.
async fn event(home: &Home, beginning: &str) {
    until(beginning, async || {
        let events = fs::read_to_string(home.join("events")).unwrap_or_default();
        events.lines().any(|it| it.starts_with(beginning)).then_some(()).ok_or(events)
    })
    .await;
}

fn app(id: &str, labels: Value) -> Value {
    let mut app = sleeper(id, 1);
    app["cmd"] = json!("echo \"got $PREPARED\"; cat prepared.txt; exec sleep 1000");
    (app["labels"], app["backoffSeconds"]) = (labels, json!(300));
    app
}

/// Creates an app, and waits until its task has failed with these words.
async fn fails(marathon: &Api, app: &Value, words: &str) {
    marathon.post("/v2/apps", app).await.expect(201);
    until(words, async || {
        let shown =
            marathon.get(&format!("/v2/apps{}?embed=app.lastTaskFailure", text(&app["id"]))).await;
        let message = text(&shown["app"]["lastTaskFailure"]["message"]).to_owned();
        message.contains(words).then_some(()).ok_or(message)
    })
    .await;
}
