//! Definitions that were stored before there were limits.

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::json;

use super::capped;
use crate::cluster::Roles;
use crate::jobs::samples::Samples;
use crate::marathon::{deployed, running};

#[tokio::test]
async fn stored_definitions_over_the_limits_run_and_can_be_scaled_and_removed() {
    let releases = Samples::of_all_releases();
    let release = releases.iter().find(|it| it.path("over-limits.tar.gz").exists());
    let stored = release.expect("one has it").unpack("over-limits");
    let roles = Roles::start(1).await;
    let start = async |verb: &str, ready: &str| {
        let (master, work_dir) = (roles.master.address(), stored.path().join(verb));
        let work_dir = work_dir.to_str().expect("it is text");
        let line = [
            "--master",
            &master,
            "--work-dir",
            work_dir,
            "--hostname",
            "127.0.0.1",
            "--state",
            "file",
        ];
        capped(&roles.home, verb, &line, ready).await
    };

    let batch = start("batch", "/v1/jobs").await;
    let mut job = batch.api.get("/v1/batch/jobs/patterns").await;
    batch.api.put("/v1/batch/jobs/patterns", &job).await.expect(200);
    batch.api.post("/v1/batch/jobs/patterns/runs", &json!({})).await.expect(201);
    until("its success", async || {
        let job = batch.api.get("/v1/batch/jobs/patterns").await;
        if job["status"]["successes"] == 1 { Ok(()) } else { Err(job["status"].clone()) }
    })
    .await;
    job["task"]["constraints"][0][2] = json!("other");
    batch.api.put("/v1/batch/jobs/patterns", &job).await.expect(422);
    assert_eq!(batch.api.send(Method::DELETE, "/v1/batch/jobs/patterns", "").await.status, 204);

    let marathon = start("marathon", "/v2/apps").await;
    let api = &marathon.api;
    running(api, "/patterns", 1).await;
    deployed(api, &api.put("/v2/apps/patterns?force=true", &json!({"instances": 2})).await).await;
    running(api, "/patterns", 2).await;
    for path in ["/v2/apps/patterns", "/v2/apps/wide"] {
        let mut app = api.get(path).await["app"].take();
        let version = app.as_object_mut().and_then(|fields| fields.remove("version"));
        api.put(&format!("{path}?partialUpdate=false&force=true"), &app).await.expect(200);
        assert_eq!(Some(api.get(path).await["app"]["version"].take()), version);
    }
    let more = json!({"ports": vec![0; 1_101]});
    api.put("/v2/apps/wide?force=true", &more).await.expect(422);
    for path in ["/v2/apps/patterns", "/v2/apps/wide"] {
        deployed(api, &api.delete(path).await).await;
    }
    assert_eq!(api.get("/v2/tasks").await["tasks"], json!([]));
    batch.stop().await;
    marathon.stop().await;
    roles.stop().await;
}
