//! Quotas: guarantees and limits of cluster.

use serde_json::{Value, json};

use crate::http::list;
use crate::operator::{ENCODINGS, Operator};
use crate::subject::Subject;

fn update(role: &str, guarantees: &Value, limits: &Value, force: bool) -> Value {
    let config = json!({"role": role, "guarantees": guarantees, "limits": limits});
    json!({"type": "UPDATE_QUOTA", "update_quota": {"force": force, "quota_configs": [config]}})
}

fn cpus(amount: f64) -> Value {
    json!({"cpus": {"value": amount}})
}

#[tokio::test]
async fn a_quota_is_kept_and_shown_until_it_is_taken_away() {
    let cluster = Subject::start(1).await;
    let api = &cluster.master;
    for encoding in ENCODINGS {
        let master = Operator::of_master(api.address, encoding);
        let set = update("web", &cpus(2.0), &cpus(3.0), false);
        assert_eq!(master.call(&set).await.status, 200);
        let config = json!({"role": "web", "guarantees": cpus(2.0), "limits": cpus(3.0)});
        let told = master.get("GET_QUOTA").await;
        assert_eq!(told["status"]["configs"], json!([config]), "{told}");
        let info = &told["status"]["infos"][0];
        assert_eq!((&info["role"], &info["guarantee"][0]["name"]), (&json!("web"), &json!("cpus")));
        assert_eq!(api.get("/quota").await["configs"], json!([config]));
        let shown = api.get("/roles").await;
        let web = list(&shown["roles"]).iter().find(|one| one["name"] == "web").expect("a role");
        let quota = json!({"role": "web", "guarantee": {"cpus": 2.0}, "limit": {"cpus": 3.0}, "consumed": {}});
        assert_eq!(web["quota"], quota);
        let metrics = api.get("/metrics/snapshot").await;
        let key = "allocator/mesos/quota/roles/web/resources/cpus/guarantee";
        assert_eq!(metrics[key], 2.0, "{metrics}");
        assert_eq!(master.call(&update("web", &json!({}), &json!({}), false)).await.status, 200);
        assert_eq!(master.get("GET_QUOTA").await["status"], json!({}));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn what_the_cluster_cannot_keep_has_to_be_forced() {
    let cluster = Subject::start(1).await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let much = |force| update("web", &cpus(100.0), &json!({}), force);
        let refused = master.call(&much(false)).await;
        assert_eq!(refused.status, 400, "{refused:?}");
        assert_eq!(master.get("GET_QUOTA").await["status"], json!({}));
        assert_eq!(master.call(&much(true)).await.status, 200);
        let remove = json!({"type": "REMOVE_QUOTA", "remove_quota": {"role": "web"}});
        assert_eq!(master.call(&remove).await.status, 200);
        assert_eq!(master.call(&remove).await.status, 400, "there is none any more");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn the_older_endpoint_guarantees_what_it_limits_to() {
    let cluster = Subject::start(1).await;
    let api = &cluster.master;
    let quota = |amount: f64, force: bool| {
        let guarantee = json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": amount}}]);
        json!({"role": "eng", "guarantee": guarantee, "force": force})
    };
    assert_eq!(api.post("/quota", &quota(100.0, false)).await.status, 409);
    assert_eq!(api.post("/quota", &quota(100.0, true)).await.status, 200);
    assert_eq!(api.post("/master/quota", &quota(1.0, false)).await.status, 400, "it has one");
    let config = &api.get("/quota").await["configs"][0];
    assert_eq!((&config["guarantees"], &config["limits"]), (&cpus(100.0), &cpus(100.0)));
    assert_eq!(api.delete("/quota/eng").await.status, 200);
    assert_eq!(api.delete("/master/quota/eng").await.status, 400);
    assert_eq!(api.get("/quota").await, json!({}));
    cluster.stop().await;
}
