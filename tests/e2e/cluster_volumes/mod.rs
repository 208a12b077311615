//! The cluster's volumes, from `meros volume` to the tasks of any framework.

mod archives;
mod backups;
mod csi;
mod directories;
mod disks;
mod drivers;
mod images;
mod kept_data;
mod moves;
mod nfs;

use std::path::PathBuf;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::home::Home;
use crate::http::{Api, list, text};

/// A volume at `path`. `named` is its name, followed by options as in `db nocopy=true`.
fn mount(path: &str, named: &str) -> Value {
    let mut words = named.split(' ');
    let name = words.next();
    let options = words.filter_map(|it| it.split_once('='));
    let options = Vec::from_iter(options.map(|(key, value)| json!({"key": key, "value": value})));
    let named = json!({"driver": "meros", "name": name, "driver_options": {"parameter": options}});
    json!({"container_path": path, "mode": "RW", "source": {"type": "DOCKER_VOLUME", "docker_volume": named}})
}

/// A command without an image, which has the volume at `data`.
fn task(script: &str, named: &str) -> Value {
    json!({
        "command": {"value": script}, "kill_policy": {"grace_period": {"nanoseconds": 0}},
        "container": {"type": "MESOS", "volumes": [mount("data", named)]},
    })
}

async fn status(master: &Api, name: &str) -> Value {
    master.get(&format!("/objects/volumes/{name}")).await["status"].take()
}

/// The folder of a volume on the first agent.
async fn folder(home: &Home, master: &Api, name: &str) -> PathBuf {
    let id = text(&status(master, name).await["id"]).to_owned();
    home.path().join("agent-1/cluster-volumes-v1/volumes").join(id)
}

async fn released(master: &Api, name: &str) {
    until("no claim", async || {
        let status = status(master, name).await;
        if status["claims"].is_null() { Ok(()) } else { Err(status) }
    })
    .await;
}

async fn all_deleted(master: &Api) {
    until("no deletion", async || {
        let all = master.get("/objects/volume-deletions").await;
        if list(&all).is_empty() { Ok(()) } else { Err(all) }
    })
    .await;
}

/// Purges all that is in the trash, and waits until it is deleted.
pub(crate) async fn empty_trash(master: &Api) {
    for entry in list(&master.get("/objects/volume-deletions").await) {
        let [namespace, name] = ["namespace", "name"].map(|key| text(&entry["spec"][key]));
        let path = format!("/objects/volumes/{name}/copies?namespace={namespace}");
        let answer = master.post(&path, &json!({"step": "purge", "id": entry["name"]})).await;
        // One that wasn't kept may be gone by now.
        assert!(answer.status == 204 || answer.text.contains("no such copy"), "{answer:?}");
    }
    all_deleted(master).await;
}

fn kill(task: &str) -> Value {
    json!({"type": "KILL", "kill": {"task_id": {"value": task}}})
}
