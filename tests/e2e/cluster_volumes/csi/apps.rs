//! Apps whose volumes follow them to other agents.

use serde_json::{Value, json};

use super::Site;
use crate::cluster::registered;
use crate::cluster_volumes::{all_deleted, released};
use crate::http::text;
use crate::marathon::{deploy, deployed, running, sleeper};

fn app(id: &str, instances: u32, external: &Value) -> Value {
    let mut app = sleeper(id, instances);
    app["cmd"] = json!("printf x >>data/starts; exec sleep 600");
    let volume = json!({"containerPath": "data", "mode": "RW", "external": external});
    app["container"] = json!({"type": "MESOS", "volumes": [volume]});
    app
}

#[tokio::test]
async fn a_volume_follows_its_app_within_its_zone_and_leaves_a_dead_agent_only_on_request() {
    let Some(mut site) = Site::start(&["a", "a", "b"], &[]).await else { return };
    site.add_agent(4, &[]).await;
    let marathon = site.roles.marathon().await;
    let options = json!({"driver": "csi:disk", "opt.label": "db"});
    let external = json!({"name": "db", "provider": "meros", "options": options});
    marathon.api.post("/v2/apps", &app("db", 1, &external)).await.expect(201);
    site.shows(
        &marathon.address(),
        "why db",
        "an agent with the CSI driver disk for the volume db",
    )
    .await;
    site.add_agent(1, &[]).await;
    site.has("storage/db/data/starts", "x").await;
    site.shows(&marathon.address(), "plugin ls", "running  strict.test 1.0").await;

    site.add_agent(3, &[]).await;
    site.meros("agent drain 127.0.0.1", 0, "").await;
    site.shows(&marathon.address(), "why db", "the CSI driver disk in zone=a for the volume db")
        .await;
    site.add_agent(2, &["--recovery-timeout", "1secs"]).await;
    site.has("storage/db/data/starts", "xx").await;
    let moved = "create attach:1 stage publish unpublish unstage detach:1 attach:2 stage publish";
    running(&marathon.api, "db", 1).await;
    assert!(
        marathon.api.get("/v2/apps/db?embed=app.lastTaskFailure").await["app"]["lastTaskFailure"]
            .is_null()
    );

    site.meros("agent reactivate 127.0.0.1", 0, "").await;
    site.kill_agent().await;
    registered(site.master(), 3).await;
    marathon.api.post("/v2/apps", &app("second", 1, &external)).await.expect(201);
    site.shows(&marathon.address(), "why second", "frees the volume").await;
    assert_eq!(site.calls("db"), moved);
    site.roles.home.write("dead-2", "");
    site.meros("agent remove --yes 127.0.0.2", 0, "").await;
    site.has("storage/db/data/starts", "xxxx").await;
    assert_eq!(site.calls("db"), format!("{moved} detach:2 attach:1 stage publish"));

    deployed(&marathon.api, &marathon.api.delete("/v2/groups?force=true").await).await;
    released(site.master(), "db").await;
    site.meros("volume rm db", 0, "volume reinstate").await;
    site.meros("volume reinstate db", 0, "is reinstated").await;
    assert_eq!(site.read("storage/db/data/starts"), "xxxx");
    site.meros("volume rm db --purge", 0, "this deletes the data in db").await;
    all_deleted(site.master()).await;
    site.did("db", "unpublish unstage detach:1 delete").await;
    marathon.stop().await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn marathons_provider_shares_existing_storage_which_grows_on_each_agent_and_is_kept() {
    let Some(mut site) = Site::start(&["a", "b"], &[]).await else { return };
    std::fs::create_dir_all(site.roles.home.join("storage/media")).expect("it is ours");
    let marathon = site.roles.marathon().await;
    for number in 1..=3 {
        site.add_agent(number, &[]).await;
    }
    registered(site.master(), 3).await;
    let capability = json!({"accessType": "mount", "accessMode": "MULTI_NODE_MULTI_WRITER"});
    let options = json!({"pluginName": "disk", "capability": capability, "volumeContext": {"label": "media"}});
    let mut app = app("web", 3, &json!({"name": "media", "provider": "csi", "options": options}));
    app["constraints"] = json!([["hostname", "MAX_PER", "2"]]);
    let tasks = deploy(&marathon.api, &app).await;
    assert!(tasks.iter().all(|it| text(&it["host"]) != "127.0.0.3"), "it has no driver");
    site.has("storage/media/starts", "xxx").await;
    site.meros("volume create twin -d csi:disk --opt csi.handle=media", 1, "has the handle").await;
    site.meros("volume resize media 8m", 0, "has 8 MiB\n").await;

    deployed(&marathon.api, &marathon.api.delete("/v2/apps/web").await).await;
    released(site.master(), "media").await;
    site.meros("volume rm media", 0, "").await;
    all_deleted(site.master()).await;
    let calls = site.calls("media");
    let mut calls = Vec::from_iter(calls.split(' ').filter(|it| it.contains(':')));
    calls.sort_unstable();
    assert_eq!(calls.join(" "), "attach:1 attach:2 detach:1 detach:2 expand:8 grow:1 grow:2");
    assert_eq!(site.read("storage/media/starts"), "xxx");
    marathon.stop().await;
    site.stop(&[]).await;
}
