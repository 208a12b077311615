//! Meros's own labels outlast requests that don't name them.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::http_client::send;
use crate::role::{NO_MASTER, start};

#[tokio::test(flavor = "multi_thread")]
async fn a_request_keeps_the_labels_of_meros_unless_it_replaces_them() {
    let work_dir = TempDir::new().expect("a directory");
    let marathon = start(&work_dir, NO_MASTER).await;
    let container = json!({"name": "main", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "serve"}}});
    let first = json!({"MEROS_COMPOSE_SERVICE": "a", "MEROS_TYPO": "a", "old": "y"});
    let team = json!({"team": "x"});
    for (path, mut definition) in [
        ("/v2/apps/a", json!({"id": "/a", "cmd": "serve"})),
        ("/v2/pods/p", json!({"id": "/p", "containers": [container]})),
    ] {
        for (query, labels, replaces, wanted) in [
            ("", &first, None, first.clone()),
            ("", &team, None, json!({"MEROS_COMPOSE_SERVICE": "a", "team": "x"})),
            ("&partialUpdate=false", &Value::Null, None, json!({"MEROS_COMPOSE_SERVICE": "a"})),
            ("", &team, Some(true), team.clone()),
        ] {
            (definition["labels"], definition["replaceLabels"]) = (labels.clone(), json!(replaces));
            let url = format!("{path}?force=true{query}");
            let answer = send(&marathon.address, "PUT", &url, &[], &definition.to_string()).await;
            assert!(answer.status < 300, "{}", answer.text());
            let shown = send(&marathon.address, "GET", path, &[], "").await;
            let shown: Value = serde_json::from_slice(&shown.body).expect("JSON");
            assert_eq!(shown.get("app").unwrap_or(&shown)["labels"], wanted, "{definition}");
        }
    }
    marathon.stop().await;
}
