//! An app that is large enough for calls in batches and a reconciliation in parts.

use meros_test_kit::until;
use serde_json::json;

use crate::cluster::Roles;

#[tokio::test]
async fn a_new_marathon_hears_of_all_tasks_and_none_is_launched_twice() {
    let mut roles = Roles::start(0).await;
    roles
        .agents
        .push(roles.agent(1, &["--simulate", "50", "--resources", "cpus:8;mem:4096"]).await);
    let marathon = roles.marathon().await;
    crate::cluster::registered(&roles.master.api, 50).await;
    let master = crate::http::Api::new(roles.master.api.address);
    let reaches = async |name: &str| {
        // Each step has its own deadline.
        for step in [1.0, 700.0, 1_400.0, 2_100.0] {
            until(name, async || {
                let found = master.get("/metrics/snapshot").await[name].as_f64();
                if found >= Some(step) { Ok(()) } else { Err(format!("{found:?}")) }
            })
            .await;
        }
    };
    let app = json!({"id": "/a", "cmd": "true", "portDefinitions": [], "instances": 2_100, "cpus": 0.1, "mem": 32});
    marathon.api.post("/v2/apps", &app).await.expect(201);
    reaches("master/tasks_running").await;
    marathon.stop().await;
    let marathon = roles.marathon().await;
    until("a status of each task", async || {
        let all = marathon.api.get("/metrics").await;
        let count =
            all["counters"]["marathon.mesos.task-updates.task-running.counter"]["count"].as_u64();
        if count >= Some(2_100) { Ok(()) } else { Err(format!("{count:?}")) }
    })
    .await;
    marathon.api.delete("/v2/apps/a?force=true").await.expect(200);
    reaches("master/tasks_killed").await;
    let all = master.get("/metrics/snapshot").await;
    assert_eq!(
        ["master/tasks_running", "master/tasks_killed"].map(|it| all[it].as_f64()),
        [Some(0.0), Some(2_100.0)]
    );
    marathon.stop().await;
    roles.stop().await;
}
