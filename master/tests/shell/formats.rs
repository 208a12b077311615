//! A master that goes on with what an earlier release stored: see `tests/formats`.

use std::collections::BTreeMap;
use std::path::Path;

use meros_proto::cluster_version::ClusterVersion;
use meros_proto::state::ListRequest;
use meros_proto::state::state_store_client::StateStoreClient;
use meros_test_kit::until;
use serde_json::{Value, json};
use tonic::transport::Channel;

use crate::http;
use crate::master::TestMaster;

#[path = "../../../tests/formats/samples.rs"]
mod samples;

use samples::Samples;

/// Starts a master in `work_dir`, and compares what it knows with what the release reported.
async fn check_registry(work_dir: &Path, expected: &Value) -> TestMaster {
    let master = TestMaster::start_in(work_dir, 0).await.expect("it starts");
    let post = async |path: &str, body: Value| {
        let (headers, body) = ([("Content-Type", "application/json")], body.to_string());
        http::send(master.address, "POST", path, &headers, body.as_bytes()).await
    };
    for (path, answer) in expected["answers"].as_object().expect("answers by path") {
        assert_eq!(http::get(master.address, path).await.json(), *answer, "{path}");
    }
    let upgrade = http::get(master.address, "/masters/upgrade").await.json();
    assert_eq!(upgrade["version"], ClusterVersion::OLDEST.0, "{upgrade}");
    let tokens = post("/masters/tokens", json!({"lasting": true})).await.json();
    for (role, token) in ["master", "agent"].iter().zip(0..) {
        let shown = tokens[role].as_str().and_then(|token| token.split('@').next());
        assert_eq!(shown, expected["tokens"][token].as_str(), "{role}");
    }

    let slaves = http::get(master.address, "/slaves").await.json();
    let recovered = slaves["recovered_slaves"].as_array().expect("a list");
    let recovered: BTreeMap<&str, &Value> = recovered
        .iter()
        .map(|it| (it["hostname"].as_str().unwrap_or_default(), &it["id"]))
        .collect();
    for (name, agent) in expected["agents"].as_object().expect("agents by name") {
        let state = agent["state"].as_str().expect("a state");
        let is_awaited = ["active", "deactivated", "drained"].contains(&state);
        let awaited = is_awaited.then_some(&agent["id"]);
        assert_eq!(recovered.get(&**name).copied(), awaited, "{name} is {state}");
        let order = json!({"agent_id": {"value": agent["id"]}});
        let call = json!({"type": "REACTIVATE_AGENT", "reactivate_agent": order});
        let answer = post("/api/v1", call).await;
        let (status, refusal) = match state {
            "deactivated" | "drained" => (200, "".to_owned()),
            "gone" | "removed" => (400, "Unknown agent".to_owned()),
            _ => (400, format!("Agent {} is not deactivated", agent["id"].as_str().unwrap_or(""))),
        };
        assert_eq!((answer.status, answer.text()), (status, refusal), "{name} is {state}");
    }
    let metrics = http::get(master.address, "/metrics/snapshot").await.json();
    assert_eq!(metrics["master/slaves_unreachable"], 1.0);

    let info = json!({"user": "u", "name": "n", "id": {"value": expected["removed framework"]}});
    let mut stream = http::subscribe(master.address, info).await;
    let error = stream.wait_for("ERROR").await.error.expect("it has a body");
    assert_eq!(error.message.as_deref(), Some("Framework has been removed"));
    master
}

/// Compares Marathon's rows with what the release reported. `large` is the version of an app that
/// takes several rows.
async fn check_store(master: &TestMaster, expected: &Value, large: Option<&str>) {
    let url = format!("http://{}", master.address);
    let channel = Channel::from_shared(url).expect("a URI").connect().await;
    let mut client = StateStoreClient::new(channel.expect("it listens"));
    let mut rows = BTreeMap::new();
    loop {
        let after = rows.keys().next_back().cloned().unwrap_or_default();
        let request =
            ListRequest { namespace: "marathon".to_owned(), after, ..ListRequest::default() };
        let page = client.list(request).await.expect("it answers").into_inner();
        rows.extend(page.rows.into_iter().map(|row| (row.key, row.value)));
        if !page.more {
            break;
        }
    }
    let read = |key: &str| -> Value {
        let first = rows.get(key).unwrap_or_else(|| panic!("no {key} in {:?}", rows.keys()));
        let more = rows.iter().filter(|row| row.0.starts_with(&format!("more/{key}#")));
        let value: Vec<u8> = first.iter().chain(more.flat_map(|row| row.1)).copied().collect();
        serde_json::from_slice(&value).expect("Marathon's rows are JSON")
    };
    assert_eq!(read("state/current:/shop/web")["body"], expected["app"]["version"]);
    for version in expected["versions"].as_array().expect("a list") {
        let version = version.as_str().expect("a version");
        assert_eq!(read(&format!("state/app:/shop/web@{version}"))["body"]["version"], version);
    }
    for id in expected["deployments"].as_object().expect("deployments by id").keys() {
        read(&format!("state/deployment:{id}"));
    }
    let instances = rows.keys().filter(|key| key.starts_with("state/instance:shop_web."));
    assert_eq!(instances.count(), 2);

    assert_eq!(read("layout"), if large.is_some() { 2 } else { 1 });
    if let Some(version) = large {
        assert_eq!(read(&format!("state/app:/large@{version}"))["body"]["version"], version);
    }
}

#[tokio::test]
async fn the_registry_of_any_release_is_read_completely_and_its_certificates_stay() {
    for release in Samples::of_all_releases() {
        let work_dir = release.unpack("master");
        let authority = work_dir.path().join("authority.pem");
        let before = std::fs::read(&authority).expect("it was unpacked");
        let master = check_registry(work_dir.path(), &release.expected).await;
        assert_eq!(std::fs::read(&authority).expect("it is there"), before);
        master.stop().await;
    }
}

#[tokio::test]
async fn the_backup_of_any_release_is_restored_completely() {
    for release in Samples::of_all_releases() {
        let backup = std::fs::read(release.path("backup")).expect("it is there");
        let work_dir = tempfile::tempdir().expect("a temporary directory");
        meros_master::backup::restore(work_dir.path(), &backup, None).expect("it is whole");
        let master = check_registry(work_dir.path(), &release.expected).await;
        // The first release backed up only the registry.
        if release.expected["backup has the store"] == true {
            check_store(&master, &release.expected["marathon"], None).await;
        }
        master.stop().await;
    }
}

#[tokio::test]
async fn what_frameworks_stored_with_any_release_is_found_again() {
    for release in Samples::of_all_releases() {
        let work_dir = release.unpack("master");
        let master = TestMaster::start_in(work_dir.path(), 0).await.expect("it starts");
        let large = release.expected["version of the large app"].as_str();
        check_store(&master, &release.expected["marathon"], large).await;
        master.stop().await;
    }
}

#[tokio::test]
async fn a_master_whose_others_were_removed_leads_again() {
    for release in Samples::of_all_releases() {
        let work_dir = release.unpack("shrunk");
        let master = TestMaster::start_in(work_dir.path(), 0).await.expect("it starts");
        let weights = until("a leading master", async || {
            let answer = http::get(master.address, "/weights").await;
            if answer.status == 200 { Ok(answer.json()) } else { Err(answer.status) }
        });
        assert_eq!(weights.await, json!([{"role": "db", "weight": 2.5}]));
        master.stop().await;
    }
}
