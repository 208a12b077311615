//! Tasks with Mesos's `Secret` messages, and the commands that store their values.

use std::fs;
use std::path::{Path, PathBuf};

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::home::Home;
use crate::http::{Api, text};
use crate::process::{Ended, Process};
use crate::scheduler::{Scheduler, user};

/// Runs a command of `meros` against a master.
pub(crate) async fn meros(home: &Home, master: &Api, line: &str) -> Ended {
    let line = format!("{line} --master {}", master.address);
    Process::run(home, &Vec::from_iter(line.split(' '))).await
}

/// Runs `meros LINE FILE` with a file that has `value` and is removed again. Returns the output.
pub(crate) async fn store(home: &Home, master: &Api, line: &str, value: &str) -> String {
    let file = home.write("value", value);
    let ended = meros(home, master, &format!("{line} {file}")).await;
    fs::remove_file(file).expect("it was written");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

pub(crate) fn framework(role: &str) -> Value {
    json!({"user": user(), "name": role, "role": role, "failover_timeout": 600.0, "checkpoint": true})
}

/// `NAME`, or `NAME KEY`.
pub(crate) fn reference(name: &str) -> Value {
    let reference =
        name.split_once(' ').map_or(json!({"name": name}), |it| json!({"name": it.0, "key": it.1}));
    json!({"type": "REFERENCE", "reference": reference})
}

pub(crate) fn command(script: &str, variables: &[(&str, Value)]) -> Value {
    let variable =
        |(name, secret): &(&str, Value)| json!({"name": name, "type": "SECRET", "secret": secret});
    json!({"value": script, "environment": {"variables": Vec::from_iter(variables.iter().map(variable))}})
}

/// A container without an image, with references at these paths.
pub(crate) fn with_files(files: &[(&str, &str)]) -> Value {
    let volume = |(path, name): &(&str, &str)| json!({"container_path": path, "mode": "RO", "source": {"type": "SECRET", "secret": reference(name)}});
    json!({"type": "MESOS", "volumes": Vec::from_iter(files.iter().map(volume))})
}

fn resources() -> Value {
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    json!([scalar("cpus", 0.1), scalar("mem", 64.0), scalar("disk", 16.0)])
}

/// Launches a task with these fields on the next offer. With `in_group`, a default executor runs it.
pub(crate) async fn launch(scheduler: &mut Scheduler, id: &str, mut task: Value, in_group: bool) {
    let offer = scheduler.offer().await;
    (task["name"], task["task_id"]) = (json!(id), json!({"value": id}));
    (task["agent_id"], task["resources"]) = (offer["agent_id"].clone(), resources());
    let executor = json!({
        "type": "DEFAULT", "executor_id": {"value": id}, "resources": resources(),
        "framework_id": {"value": scheduler.framework},
    });
    let operation = match in_group {
        true => {
            json!({"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": [task]}}})
        }
        false => json!({"type": "LAUNCH", "launch": {"task_infos": [task]}}),
    };
    let accept = json!({"offer_ids": [offer["id"]], "operations": [operation], "filters": {"refuse_seconds": 0}});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
}

/// Runs a task to its end, which must be `state`. Returns the message.
pub(crate) async fn run(scheduler: &mut Scheduler, id: &str, task: Value, state: &str) -> String {
    launch(scheduler, id, task, false).await;
    text(&scheduler.status_of(state).await["message"]).to_owned()
}

/// Waits until a task has printed this line.
pub(crate) async fn prints(home: &Home, task: &str, line: &str) {
    until(line, async || {
        let is_output = |it: &PathBuf| it.ends_with("stdout") && it.iter().any(|part| part == task);
        let outputs = files_in(home.path()).into_iter().filter(is_output);
        let output = String::from_iter(outputs.flat_map(fs::read_to_string));
        output.lines().any(|it| it == line).then_some(()).ok_or(output)
    })
    .await;
}

/// All regular files below a folder.
pub(crate) fn files_in(folder: &Path) -> Vec<PathBuf> {
    let of_entry = |entry: fs::DirEntry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => files_in(&entry.path()),
        Ok(kind) if kind.is_file() => vec![entry.path()],
        _ => Vec::new(),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().flat_map(of_entry).collect()
}

/// Whether tasks of the built-in runtime can have mounts here.
pub(crate) fn has_mounts() -> bool {
    let has = meros_agent::runs_images();
    if !has {
        eprintln!("skipped: needs namespaces");
    }
    has
}
