//! A cluster with certificates and tokens, simulated agents and Marathon.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use meros_sdk::http::Method;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::{Cluster, Place};
use crate::report::since;
use crate::role::Role;
use crate::secured;

/// How long the number of running tasks may stay the same. A slow machine needs over half an hour in all.
const PATIENCE: Duration = Duration::from_secs(600);
/// What a master may open besides the connections of agents.
const OTHER_FILES: u64 = 1_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(20);

pub(super) struct Fleet {
    marathon: Role,
    pub(super) cluster: Cluster,
    binary: PathBuf,
}

/// What one process has used so far.
pub(super) struct Cost {
    pub(super) cpu_seconds: f64,
    pub(super) bytes: f64,
}

/// It has one port, and so a service port.
pub(super) fn app(id: &str, instances: u32) -> Value {
    json!({"id": id, "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "instances": instances})
}

/// Each agent has two connections to the masters.
fn agents_that_fit(wanted: u32) -> u32 {
    let files = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let fit = u32::try_from(files.saturating_sub(OTHER_FILES) / 2).unwrap_or(u32::MAX);
    if fit < wanted {
        eprintln!("a process may open {files} files, which suffice for {fit} agents");
    }
    fit.min(wanted)
}

impl Fleet {
    pub(super) async fn start(
        place: &Place,
        agents: u32,
        has_standbys: bool,
    ) -> anyhow::Result<Self> {
        // Without a pool, the streams of networks would be refused.
        let mut cluster = secured::start_with(place, &["--network-pool=10.64.0.0/11"]).await?;
        if has_standbys {
            cluster.masters.invite_two(&cluster.http).await?;
        }
        let marathon = secured::marathon(place, &mut cluster).await?;
        let flags = ["--simulate-streams", "--resources=cpus:32;mem:65536;ports:[31000-32000]"];
        cluster.add_hollow_with(agents_that_fit(agents), &flags).await?;
        Ok(Self { marathon, cluster, binary: place.binary().to_owned() })
    }

    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<Bytes> {
        secured::admin(&self.cluster).call(method, &format!("/v2/{path}"), body).await
    }

    /// Returns the milliseconds until all deployments have ended.
    pub(super) async fn change(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<f64> {
        let began = Instant::now();
        let (mut shown, mut progressed, mut running) = (began, began, None);
        self.call(method, path, body).await?;
        while !self.call(Method::GET, "deployments", &Value::Null).await.is_ok_and(|it| it == "[]")
        {
            if shown.elapsed() > PROGRESS_EVERY {
                shown = Instant::now();
                let count = self.running().await?;
                eprintln!("{:.0?}: {count} tasks run", began.elapsed());
                if running.replace(count) != Some(count) {
                    progressed = shown;
                }
                ensure!(progressed.elapsed() < PATIENCE, "the deployments make no progress");
            }
            sleep(Duration::from_millis(1) + began.elapsed() / 50).await;
        }
        Ok(since(began))
    }

    pub(super) async fn running(&self) -> anyhow::Result<f64> {
        self.cluster.metric("master/tasks_running").await
    }

    pub(super) async fn expect_running(&self, tasks: u32) -> anyhow::Result<()> {
        let running = self.running().await?;
        ensure!(running == f64::from(tasks), "{running} tasks run, and not {tasks}");
        Ok(())
    }

    /// Runs `meros why`. Returns whether it names the `cause`.
    pub(super) fn why(&self, app: &str, cause: &str) -> anyhow::Result<bool> {
        let output = secured::command(&self.binary, &self.cluster).args(["why", app]).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8_lossy(&output.stdout).contains(cause))
    }

    /// Of the first master, Marathon and the agents.
    pub(super) fn costs(&self) -> anyhow::Result<Vec<Cost>> {
        let agents = self.cluster.agents.as_ref().context("the cluster has agents")?;
        let cost = |role: &Role| {
            Ok(Cost {
                cpu_seconds: role.cpu_time()?.as_secs_f64(),
                bytes: role.private_bytes()? as f64,
            })
        };
        [self.cluster.masters.only(), &self.marathon, agents].into_iter().map(cost).collect()
    }
}
