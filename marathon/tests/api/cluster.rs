//! A Marathon with a master that runs tasks only in name.

use meros_proto::v1::TaskState::{TaskRunning, TaskStarting};
use meros_proto::v1::scheduler::call::Type;
use meros_sdk::testing::FakeMaster;
use meros_test_kit::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::http_client::send;
use crate::role::{Marathon, start};

pub(crate) const OFFERED: &str = "cpus:4;mem:4096;disk:4096;ports:[31000-31010]";

pub(crate) struct FakeCluster {
    pub(crate) master: FakeMaster,
    pub(crate) marathon: Marathon,
    pub(crate) work_dir: TempDir,
}

impl FakeCluster {
    /// Starts both and creates `app`, for which nothing is offered yet.
    pub(crate) async fn with_app(app: &str) -> Self {
        let master = FakeMaster::start().await;
        master.run_tasks(&[TaskStarting, TaskRunning]);
        let work_dir = TempDir::new().expect("a directory");
        let marathon = start(&work_dir, &master.address()).await;
        let answer = send(&marathon.address, "POST", "/v2/apps", &[], app).await;
        assert_eq!(answer.status, 201, "{}", answer.text());
        Self { master, marathon, work_dir }
    }

    /// Makes an offer once Marathon has asked for one.
    pub(crate) async fn offer(&self, id: &str, agent: &str, resources: &str) {
        self.master.next_call(Type::Revive).await;
        self.master.offer(id, agent, resources);
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        let answer = send(&self.marathon.address, "GET", path, &[], "").await;
        serde_json::from_slice(&answer.body).expect("JSON")
    }

    /// Repeats a request until the answer is as wanted.
    pub(crate) async fn until(&self, path: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        until(&format!("another answer to {path}"), async || {
            let answer = self.get(path).await;
            if wanted(&answer) { Ok(answer) } else { Err(answer) }
        })
        .await
    }
}
