//! A caller without permissions sees and changes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meros_plugin_api::Plugins;
use meros_plugin_api::authz::{Action, Authorizer, Decision, Object};
use meros_proto::caller::Caller;
use serde_json::json;

use crate::{Server, examples};

#[derive(Default)]
struct Lock(AtomicBool);

impl Authorizer for Lock {
    fn authorize(&self, _: &Caller, _: Action, _: &Object<'_>) -> Decision {
        if self.0.load(Ordering::SeqCst) { Decision::Refuse } else { Decision::Permit }
    }
}

#[test]
fn lists_leave_out_forbidden_jobs_and_other_requests_are_refused() {
    let lock = Arc::new(Lock::default());
    let server = Server::start(Plugins { authorizer: lock.clone(), ..Plugins::default() });
    for (request, job) in examples() {
        assert!(server.call(request, &job).0 < 300, "{request}");
    }
    server.call("POST /v1/jobs/job-m/runs", &json!({}));
    let lists = [
        "/v1/batch/jobs",
        "/v1/jobs",
        "/v1/queue",
        "/scheduler/jobs",
        "/scheduler/jobs/summary",
        "/scheduler/jobs/search",
        "/scheduler/graph/csv",
        "/scheduler/stats/mean",
    ];
    let show_jobs = || lists.map(|path| server.get(path).to_string().contains("job-"));
    assert_eq!(show_jobs(), [true; 8]);

    lock.0.store(true, Ordering::SeqCst);
    assert_eq!(show_jobs(), [false; 8]);
    let others = [
        "GET /v1/batch/events",
        "GET /v1/batch/jobs/job-n",
        "GET /v1/batch/jobs/job-n/runs",
        "POST /v1/batch/jobs/job-n/runs",
        "POST /v1/batch/jobs/job-n/suspend",
        "DELETE /v1/batch/jobs/job-n",
        "GET /v1/batch/runs/1",
        "POST /v1/batch/runs/1/stop",
        "GET /scheduler/job/stat/job-c",
        "PUT /scheduler/job/job-c",
        "PUT /scheduler/job/success/job-c",
        "DELETE /scheduler/task/kill/job-c",
        "GET /v1/jobs/job-m/schedules",
        "DELETE /v1/jobs/job-m",
        "GET /metrics",
    ];
    for (request, body) in others.map(|request| (request, json!({}))).into_iter().chain(examples())
    {
        assert_eq!(server.call(request, &body).0, 403, "{request}");
    }
}
