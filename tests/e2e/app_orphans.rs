//! Persistent volumes that a Marathon has forgotten together with its state.

use std::fs;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::Roles;
use crate::http::{list, text};
use crate::marathon::deploy;

/// Copies its number of starts to a file of the host.
fn app(roles: &Roles, name: &str, path: &str, instances: u32) -> Value {
    let volume = json!({"containerPath": path, "mode": "RW", "persistent": {"size": 5}});
    json!({
        "id": format!("/shop/{name}"), "role": "shop", "cpus": 0.1, "instances": instances,
        "cmd": format!("printf x >> data/starts; cp data/starts {}; exec sleep 600", roles.home.join(name)),
        "container": {"type": "MESOS", "volumes": [volume]}, "ordered": name == "members",
    })
}

async fn has_starts(roles: &Roles, name: &str, expected: &str) {
    until(&format!("{expected} in the volume of {name}"), async || {
        let found = fs::read_to_string(roles.home.join(name)).unwrap_or_default();
        if found == expected { Ok(()) } else { Err(found) }
    })
    .await;
}

#[tokio::test]
async fn forgotten_volumes_are_listed_and_then_adopted_or_deleted() {
    let roles = Roles::start(1).await;
    let first = roles.marathon().await;
    for name in ["db", "members", "old"] {
        deploy(&first.api, &app(&roles, name, "data", 1)).await;
        has_starts(&roles, name, "x").await;
    }
    check(&roles.run(&first.address(), "app orphans").ended().await, 0, &["no persistent volume"]);
    let framework = first.api.get("/v2/info").await["frameworkId"].clone();
    first.stop().await;
    fs::remove_dir_all(roles.home.join("marathon")).expect("its state");

    let marathon = roles.marathon().await;
    let meros = async |line: &str| roles.run(&marathon.address(), line).ended().await;
    // They are another Marathon's for as long as its framework exists.
    check(&meros("app orphans").await, 0, &["no persistent volume"]);
    check(&meros(&format!("framework remove --yes {}", text(&framework))).await, 0, &[]);
    check(&meros("app orphans").await, 0, &["/shop/db", "data (5 MiB)"]);
    let listed = meros("app orphans -q").await.stdout;
    let [db, members, old] = Vec::from_iter(listed.lines())[..] else { panic!("{listed}") };

    let refused = async |line: &str, why: &str| {
        let ended = meros(line).await;
        assert!(ended.code == Some(1) && ended.stderr.contains(why), "{line}: {ended:?}");
    };
    refused(&format!("app adopt {db}"), "it needs /shop/db in the role shop").await;
    for (name, path) in [("db", "data"), ("members", "data"), ("old", "other")] {
        deploy(&marathon.api, &app(&roles, name, path, 0)).await;
    }
    refused(&format!("app adopt {old}"), "can't use the volumes").await;
    refused(&format!("app adopt {members}"), "needs the number").await;
    refused(&format!("app adopt {db} --number 0"), "isn't ordered").await;
    for (name, line) in [("db", db.to_owned()), ("members", format!("{members} --number 0"))] {
        check(&meros(&format!("app adopt {line}")).await, 0, &["has its instance back"]);
        check(&meros(&format!("app scale shop/{name}=1")).await, 0, &[]);
        has_starts(&roles, name, "xx").await;
    }
    refused(&format!("app discard --yes {db}"), "is no orphan").await;
    let again = json!({"instance": db, "agent": "any"});
    marathon.api.post("/v2/orphans/adopt", &again).await.expect(422);

    refused(&format!("app discard {old}"), "--yes confirms").await;
    until("the end of the task that used it", async || {
        let ended = meros(&format!("app discard --yes {old}")).await;
        if ended.code == Some(0) { Ok(()) } else { Err(ended.stderr) }
    })
    .await;
    check(&meros("group remove --yes shop").await, 0, &[]);
    until("no reservations", async || {
        let agents = roles.master.api.get("/slaves").await;
        let reserved = &list(&agents["slaves"])[0]["reserved_resources"];
        if reserved.get("shop").is_none() { Ok(()) } else { Err(reserved.clone()) }
    })
    .await;
    marathon.stop().await;
    roles.stop().await;
}
