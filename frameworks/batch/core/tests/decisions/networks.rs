//! Jobs in container networks.

use meros_proto::labels::APP;
use serde_json::{Value, json};

use crate::world::World;

fn job(mut docker: Value) -> Value {
    docker["image"] = "x".into();
    json!({"id": "backup", "task": {"docker": docker}})
}

#[test]
fn a_task_names_its_networks_and_its_job() {
    for is_built_in in [false, true] {
        let mut world =
            World::with(&[job(json!({"networks": ["a", "b"], "builtIn": is_built_in}))]);
        world.start("backup");
        let task = &world.launched[0];
        let networks = &task.container.as_ref().unwrap().network_infos;
        assert_eq!(Vec::from_iter(networks.iter().map(|it| it.name())), ["a", "b"]);
        let labels = &task.labels.as_ref().unwrap().labels;
        assert!(labels.iter().any(|it| (it.key(), it.value()) == (APP, "backup")), "{labels:?}");
    }
}

#[test]
fn a_list_of_networks_has_only_distinct_names() {
    for (docker, part) in [
        (json!({"networks": ["a"], "network": "b"}), "can't be combined"),
        (json!({"networks": ["a", "a"]}), "twice"),
        (json!({"networks": ["a", "host"]}), "not host"),
        (json!({"networks": [""]}), "1 to 63"),
        (json!({"networks": Vec::from_iter((0..33).map(|it| it.to_string()))}), "at most 32"),
    ] {
        let refusal = format!("{:?}", World::with(&[]).put(job(docker)).unwrap_err());
        assert!(refusal.contains(part), "{refusal}");
    }
}
