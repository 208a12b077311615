//! The routes that all kinds of objects share.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_rule::{Effect, NetworkRule};
use meros_objects::kinds::volume::Volume;
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::subnets::Ledger;
use meros_objects::{Event, Object, Spec, Table};
use meros_proto::state::GetRequest;
use meros_proto::state::state_store_client::StateStoreClient;
use serde_json::{Value, json};

use crate::http::{self, Answer};
use crate::master::TestMaster;

async fn put(master: &TestMaster, name: &str, body: Value) -> Answer {
    let path = format!("/objects/namespaces/{name}");
    http::send(master.address, "PUT", &path, &[], body.to_string().as_bytes()).await
}

#[tokio::test]
async fn a_change_needs_the_expected_version_and_survives_a_crash() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let master = TestMaster::start_in(work_dir.path(), 0).await.expect("it starts");
    let create = || put(&master, "shop", json!({"version": 0, "spec": {"description": "a"}}));
    let mut answers = join_all([create(), create(), create()]).await;
    answers.sort_by_key(|it| it.status);
    assert_eq!(Vec::from_iter(answers.iter().map(|it| it.status)), [201, 409, 409]);
    let mut object = answers[0].json();
    assert_eq!(put(&master, "shop", object.clone()).await.json(), object, "nothing has changed");
    object["spec"]["description"] = "b".into();
    let changed = put(&master, "shop", object.clone()).await.json();
    assert!(changed["version"].as_u64() > object["version"].as_u64());
    assert_eq!(put(&master, "shop", object).await.status, 409);

    for (name, body, reason) in [
        ("Shop", json!({}), "no valid name"),
        ("shop", json!({"spek": {}}), "did you mean 'spec'"),
        ("shop", json!({"spec": {"description": 1}}), "description: invalid type"),
        ("shop", json!({"labels": {"a": "b".repeat(5_000)}}), "more than 4096 bytes"),
    ] {
        let answer = put(&master, name, body).await;
        assert!(answer.status == 400 && answer.text().contains(reason), "{}", answer.text());
    }

    let copy = master.kill(work_dir.path()).await;
    let master = TestMaster::start_in(copy.path(), 0).await.expect("it starts");
    assert_eq!(http::get(master.address, "/objects/namespaces").await.json(), json!([changed]));
    master.stop().await;
}

#[tokio::test]
async fn the_shares_of_namespaces_never_add_up_to_more_than_the_store_has() {
    let master = TestMaster::start().await;
    let limit = |name: &str, mib: u64| json!({"spec": {"limits": {name: mib << 20}}});
    for (name, body, status) in [
        ("a", limit("store-bytes", 750), 201),
        ("b", json!({}), 201),
        ("c", json!({}), 409),
        ("c", limit("store-bytes", 2), 201),
        ("b", limit("secret-bytes", 17), 409),
        ("a", limit("store-bytes", 751), 409),
        ("a", limit("store-bytes", 749), 200),
        ("c", limit("store-bytes", 3), 200),
    ] {
        let answer = put(&master, name, body).await;
        assert_eq!(answer.status, status, "{name}: {}", answer.text());
    }
    let why = put(&master, "d", json!({})).await.text().to_string();
    assert!(why.contains("needs 16777216 bytes") && why.contains("leave 0 of"), "{why}");
    http::send(master.address, "DELETE", "/objects/namespaces/b", &[], b"").await;
    assert_eq!(put(&master, "d", json!({})).await.status, 201);
    master.stop().await;
}

#[tokio::test]
async fn all_rows_of_objects_count_and_stay_set_aside_above_a_lowered_limit() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let master = TestMaster::start_in(work_dir.path(), 0).await.expect("it starts");
    let limit = |kib: u64| json!({"spec": {"limits": {"store-bytes": kib << 10}}});
    let config = async |master: &TestMaster, method: &str, key: &str, body: Value| {
        let (path, body) = (format!("/objects/configs/{key}"), body.to_string());
        http::send(master.address, method, &path, &[], body.as_bytes()).await.status
    };
    let used = async |master: &TestMaster| {
        let object = http::get(master.address, "/objects/namespaces/a?space=true").await.json();
        object["status"]["space"]["objects"]["used"].as_f64().expect("a number")
    };
    let stored = async |master: &TestMaster| {
        let metrics = http::get(master.address, "/metrics/snapshot").await.json();
        metrics["state_store/size_bytes"].as_f64().expect("a number")
    };
    assert_eq!(put(&master, "a", limit(1_024)).await.status, 201);
    // The first value creates the keyring.
    let first = json!({"spec": {"text": "a".repeat(20_000)}});
    assert_eq!(config(&master, "PUT", "first", first).await, 201);
    meros_test_kit::until_true("the metric has that value", async || {
        stored(&master).await > 20_000.0
    })
    .await;
    let (before, key) = (stored(&master).await, "c?namespace=a");
    let version = |nth: usize| {
        let labels = json!({"note": "\n".repeat(4_000)});
        json!({"labels": labels, "spec": {"text": "x".repeat(10_000 + nth)}})
    };
    for nth in 0..12 {
        assert!(config(&master, "PUT", key, version(nth)).await < 300);
    }
    let (counted, rows) = (used(&master).await, stored(&master).await - before);
    assert!(rows <= counted && counted < rows * 1.02, "{counted} for {rows}");

    assert_eq!(put(&master, "a", limit(64)).await.status, 200);
    let copy = master.kill(work_dir.path()).await;
    let master = TestMaster::start_in(copy.path(), 0).await.expect("it starts");
    assert!((used(&master).await - counted).abs() < 1.0);
    let larger = json!({"labels": {"note": "\n".repeat(4_001)}});
    assert_eq!(config(&master, "PUT", key, larger).await, 403);
    assert_eq!(config(&master, "PUT", key, json!({})).await, 200, "without labels it is smaller");
    let rest = || limit((768 << 10) - 64);
    assert_eq!(put(&master, "b", rest()).await.status, 409);
    assert_eq!(config(&master, "DELETE", key, json!({})).await, 204);
    assert_eq!(put(&master, "b", rest()).await.status, 201);
    master.stop().await;
}

#[tokio::test]
async fn a_watch_has_all_objects_and_then_each_change() {
    let master = TestMaster::start().await;
    let first = put(&master, "a", json!({})).await.json();
    let path = "/objects/namespaces?watch=true";
    let mut watch = http::request(master.address, "GET", path, &[], b"").await;
    let head = watch.head().await;
    let second = put(&master, "b", json!({})).await.json();
    http::send(master.address, "DELETE", "/objects/namespaces/a", &[], b"").await;
    for expected in [
        json!({"all": [first]}),
        json!({"put": second}),
        json!({"remove": {"kind": "namespace", "name": "a"}}),
    ] {
        let line = watch.piece(&head).await.expect("a line");
        assert_eq!(serde_json::from_slice::<Value>(&line).expect("JSON"), expected);
    }
    master.stop().await;
}

#[tokio::test]
async fn frameworks_cannot_reach_the_rows_of_objects() {
    let master = TestMaster::start().await;
    assert_eq!(put(&master, "a", json!({})).await.status, 201);
    let channel = tonic::transport::Channel::from_shared(format!("http://{}", master.address));
    let channel = channel.expect("a URI").connect().await.expect("it listens");
    let request = GetRequest { namespace: "meros:objects".into(), key: "1/namespace//a".into() };
    let refusal = StateStoreClient::new(channel).get(request).await.expect_err("it is refused");
    assert_eq!(refusal.code(), tonic::Code::PermissionDenied);
    master.stop().await;
}

#[test]
fn stored_networks_rules_pools_and_subnets_are_found_again() {
    let sample = include_str!("../../../tests/formats/0.3.0/network-objects.json");
    let rows: BTreeMap<String, Object> = serde_json::from_str(sample).expect("objects");
    let mut table = Table::default();
    table.apply(&Event::All(rows.into_values().map(Into::into).collect()));
    assert!(table.spec::<Network>("shop", "back").expect("a network").internal);
    let rule = table.spec::<NetworkRule>("shop", "db").expect("a rule");
    assert_eq!((rule.validate(), rule.effect), (Ok(()), Effect::Allow));
    assert_eq!((rule.from.entries().count(), rule.to.networks.len(), rule.ports.len()), (3, 1, 1));

    // The first host keeps its subnet, and the released one isn't reused yet.
    let mut ledger = Ledger::new(&table);
    assert_eq!((ledger.assign("a1", 1, &[]), ledger.assign("a2", 1, &[])), (Ok(()), Ok(())));
    let (changed, _) = ledger.finish();
    assert_eq!(Vec::from_iter(changed.iter().map(|it| &it.key.name)), ["main", "a2"]);
    assert_eq!(changed[0].status["assigned"], 2);
    assert_eq!(changed[1].spec["subnets"], json!(["10.200.0.128/26"]));
}

#[test]
fn stored_volumes_are_read_completely() {
    check_volume_sample(include_str!("../../../tests/formats/0.3.0/volume-csi.json"));
    check_volume_sample(include_str!("../../../tests/formats/0.3.0/volume-objects.json"));
    check_volume_sample(include_str!("../../../tests/formats/0.3.0/volume-moves.json"));
    check_volume_sample(include_str!("../../../tests/formats/0.4.0/volume-trash.json"));
}

fn check_volume_sample(sample: &str) {
    let rows: BTreeMap<String, Object> = serde_json::from_str(sample).expect("objects");
    let (volume, deletion) = (&rows["1/volume/shop/db"], &rows["1/volume-deletion//77ab"]);
    assert_eq!(json!(volume.spec::<Volume>()), volume.spec);
    assert_eq!(json!(volume.volume_status()), volume.status);
    assert_eq!(json!(deletion.spec::<VolumeDeletion>()), deletion.spec);
    assert_eq!(json!(deletion.volume_status().csi), deletion.status["csi"]);
    assert_eq!(json!(deletion.volume_status().removal), deletion.status["removal"]);
}
