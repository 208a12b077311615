//! Apps as people have them: those of `docs/reference/apps.md` and `examples/`, and what older versions showed.

use std::path::PathBuf;

use serde_json::Value;
use tempfile::TempDir;

use crate::http_client::send;
use crate::role::{Marathon, NO_MASTER, start};

fn read(path: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

async fn version(marathon: &Marathon, id: &str) -> Value {
    let answer = send(&marathon.address, "GET", &format!("/v2/apps{id}"), &[], "").await;
    let found: Value = serde_json::from_slice(&answer.body).expect("JSON");
    found["app"]["version"].clone()
}

/// Creates the app `text`, and sends it once more, which is to change nothing.
async fn deploy(marathon: &Marathon, text: &str) {
    let created = send(&marathon.address, "POST", "/v2/apps", &[], text).await;
    assert_eq!(created.status, 201, "{text}\n{}", created.text());
    let app: Value = serde_json::from_slice(&created.body).expect("JSON");
    let id = app["id"].as_str().expect("text");
    let path = format!("/v2/apps{id}?force=true");
    let again = send(&marathon.address, "PUT", &path, &[], text).await;
    assert_eq!(again.status, 200, "{text}\n{}", again.text());
    assert_eq!(version(marathon, id).await, app["version"], "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_app_of_the_documentation_is_accepted() {
    let work_dir = TempDir::new().expect("a directory");
    let marathon = start(&work_dir, NO_MASTER).await;
    let page = read("docs/reference/apps.md")
        + &read("docs/reference/updates.md")
        + &read("docs/reference/networks.md");
    let blocks = page.split("```json\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<&str> = blocks.collect();
    assert!(blocks.len() > 5, "the page has its apps in blocks of JSON");
    for block in blocks {
        deploy(&marathon, block).await;
    }
    for example in ["hello", "worker", "docker"] {
        deploy(&marathon, &read(&format!("examples/{example}.json"))).await;
    }
    marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_saved_from_older_versions_are_accepted() {
    let work_dir = TempDir::new().expect("a directory");
    let marathon = start(&work_dir, NO_MASTER).await;
    for name in ["shown-by-1.4", "docker-on-host", "mesos-on-host"] {
        deploy(&marathon, &read(&format!("marathon/tests/api/definitions/{name}.json"))).await;
    }
    marathon.stop().await;
}
