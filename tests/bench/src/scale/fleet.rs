//! A cluster with certificates and tokens, simulated agents and Marathon.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bytes::Bytes;
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::agents;
use crate::cluster::{Cluster, Place};
use crate::report::since;
use crate::role::Role;
use crate::secured;

/// How long the number of running tasks may stay within its earlier values. A slow machine needs over half an hour in all.
const PATIENCE: Duration = Duration::from_secs(600);
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(20);

pub(super) struct Fleet {
    marathon: Role,
    /// The processes of the simulated agents.
    pub(super) agents: Vec<Role>,
    pub(super) cluster: Cluster,
    binary: PathBuf,
}

/// What the processes of one role have used so far.
#[derive(Default)]
pub(super) struct Cost {
    pub(super) cpu_seconds: f64,
    pub(super) bytes: f64,
}

/// It has one port, and so a service port.
pub(super) fn app(id: &str, instances: u32) -> Value {
    json!({"id": id, "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "instances": instances})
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
        let agents = agents::start(&cluster, agents, has_standbys).await?;
        Ok(Self { marathon, agents, cluster, binary: place.binary().to_owned() })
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
        let (mut shown, mut progressed, mut range) = (began, began, (f64::MAX, f64::MIN));
        self.call(method, path, body).await?;
        while !self.call(Method::GET, "deployments", &Value::Null).await.is_ok_and(|it| it == "[]")
        {
            if shown.elapsed() > PROGRESS_EVERY {
                shown = Instant::now();
                let count = self.running().await?;
                eprintln!("{:.0?}: {count} tasks run", began.elapsed());
                if !(range.0..=range.1).contains(&count) {
                    (progressed, range) = (shown, (range.0.min(count), range.1.max(count)));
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
        let cost = |roles: &[&Role]| {
            roles.iter().try_fold(Cost::default(), |sum, role| {
                Ok(Cost {
                    cpu_seconds: sum.cpu_seconds + role.cpu_time()?.as_secs_f64(),
                    bytes: sum.bytes + role.private_bytes()? as f64,
                })
            })
        };
        let agents = Vec::from_iter(&self.agents);
        [cost(&[self.cluster.masters.only()]), cost(&[&self.marathon]), cost(&agents)]
            .into_iter()
            .collect()
    }
}
