//! The three APIs of a framework in this process, whose master never answers.

mod authorization;
mod documents;
mod mail;
mod places;

use std::net::TcpListener;

use clap::{Args, FromArgMatches};
use meros_batch::{Config, Flags};
use meros_plugin_api::Plugins;
use meros_sdk::http::HttpClient;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

struct Server {
    url: String,
    http: HttpClient,
    runtime: Runtime,
    _master: TcpListener,
    _dir: TempDir,
}

impl Server {
    fn start(plugins: Plugins) -> Self {
        Self::with_flags(plugins, &[])
    }

    fn with_flags(plugins: Plugins, more: &[&str]) -> Self {
        let (master, dir, runtime) = (
            TcpListener::bind("127.0.0.1:0").unwrap(),
            TempDir::new().unwrap(),
            Runtime::new().unwrap(),
        );
        let own = [
            format!("--master={}", master.local_addr().unwrap()),
            format!("--work-dir={}", dir.path().display()),
        ];
        let line = ["batch", "--ip=127.0.0.1", "--port=0", "--state=file", &own[0], &own[1]];
        let flags = Flags::from_arg_matches(
            &Flags::augment_args(clap::Command::new("batch"))
                .get_matches_from(line.iter().chain(more)),
        );
        let (ready, bound) = tokio::sync::oneshot::channel();
        runtime.spawn(meros_batch::run(
            Config::try_from(flags.unwrap()).unwrap(),
            plugins,
            Default::default(),
            ready,
        ));
        let url = format!("http://{}", bound.blocking_recv().unwrap().address);
        Self { url, http: HttpClient::new(), runtime, _master: master, _dir: dir }
    }

    /// Sends `METHOD PATH`, and returns the status and the body.
    fn call(&self, request: &str, body: &Value) -> (u16, Value) {
        let (method, path) = request.split_once(' ').unwrap();
        let url = format!("{}{path}", self.url);
        let answer = self
            .runtime
            .block_on(self.http.request(method.parse().unwrap(), &url, &[], body.to_string()))
            .unwrap();
        (
            answer.status.as_u16(),
            serde_json::from_slice(&answer.body).unwrap_or_else(|_| answer.text().into()),
        )
    }

    fn warnings(&self, request: &str, body: &Value) -> Vec<String> {
        let (method, path) = request.split_once(' ').unwrap();
        let url = format!("{}{path}", self.url);
        let sent = self.http.request(method.parse().unwrap(), &url, &[], body.to_string());
        let answer = self.runtime.block_on(sent).unwrap();
        assert!(answer.status.is_success(), "{}", answer.text());
        let all = answer.headers.get_all(meros_proto::versions::WARNING_HEADER);
        all.iter().map(|it| it.to_str().unwrap().to_owned()).collect()
    }

    fn get(&self, path: &str) -> Value {
        self.call(&format!("GET {path}"), &Value::Null).1
    }
}

/// For each API: the request that creates a job, and a valid job with many fields.
fn examples() -> [(&'static str, Value); 3] {
    use serde_json::json;
    [
        (
            "PUT /v1/batch/jobs/job-n",
            json!({
                            "task": {"cmd": "x", "cpus": 1, "env": {"A": "b"}, "constraints": [["a", "LIKE", "b"]], "timeLimitSeconds": 1,
                                "resourceLimits": {"cpus": 2, "mem": "unlimited"}},
                            "schedules": [{"cron": "0 0 29 2 *", "timeZone": "UTC", "startWithinSeconds": 9}],
                            "completions": 2, "retry": {"limit": 1, "factor": 2}, "notify": {"on": ["failed"], "mail": []},
            }),
        ),
        (
            "POST /scheduler/iso8601",
            json!({
                            "name": "job-c", "command": "x", "schedule": "R/2999-01-01T00:00:00Z/P1D", "mem": 9, "retries": 1, "owner": "a@b",
                            "container": {"image": "i", "volumes": [{"containerPath": "/a", "external": {"name": "n", "provider": "p"}}]},
                            "constraints": [["a", "EQUALS", "b"]], "lastError": "", "environmentVariables": [{"name": "A", "value": 1}],
            }),
        ),
        (
            "POST /v0/scheduled-jobs",
            json!({
                            "id": "job-m", "schedules": [{"id": "leap", "cron": "0 0 29 2 *", "startingDeadlineSeconds": 99}],
                            "run": {"cmd": "x", "cpus": 1, "mem": 32, "disk": 0, "env": {"A": "b"}, "maxLaunchDelay": 5,
                                "restart": {"policy": "ON_FAILURE", "activeDeadlineSeconds": 5}, "artifacts": [{"uri": "/a"}]},
            }),
        ),
    ]
}
