//! Marathon on simulated agents: large apps, many apps, lists, events, restart.
//!
//! In a profile of the large app, Marathon takes 31 % of the used CPU time, and storing its instances in the master 10 %.
//! No function of either takes more than 4 %.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::{Cluster, Place, free_address};
use crate::event_streams;
use crate::report::{Report, milliseconds, since};
use crate::role::Role;
use crate::statistics::percentile;

const AGENTS: u32 = 1_000;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Measure only this
    #[arg(long)]
    only: Option<Part>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    Apps,
    Instances,
    Lists,
    Events,
}

/// A cluster with one Marathon.
pub(crate) struct Marathon {
    process: Option<Role>,
    pub(crate) address: SocketAddr,
    pub(crate) cluster: Cluster,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    for part in
        Part::value_variants().iter().filter(|part| flags.only.is_none_or(|only| only == **part))
    {
        let cluster = place.with_hollow(AGENTS, "cpus:8;mem:16384;ports:[31000-32000]").await?;
        let mut marathon = Marathon::start(cluster).await?;
        let group = |count, instances| json!({"id": "group", "apps": apps(count, instances)});
        match part {
            Part::Apps => {
                for (name, path, bodies, most) in [
                    ("500_instances", "apps", apps(1, 500), 1_000.0),
                    ("1000_apps_in_a_group", "groups", vec![group(1_000, 1)], 2_000.0),
                    ("1000_apps_one_by_one", "apps", apps(1_000, 1), 10_000.0),
                ] {
                    let mut runs = Vec::new();
                    for _ in 0..3 {
                        runs.push(marathon.deploy(path, &bodies).await?);
                        marathon.call(Method::DELETE, "groups", &Value::Null).await?;
                        marathon.until_deployed().await?;
                    }
                    report.add(milliseconds(name, runs, most));
                }
            }
            Part::Instances => {
                report.add(milliseconds(
                    "50000_instances",
                    vec![marathon.deploy("apps", &apps(1, 50_000)).await?],
                    30_000.0,
                ));
                ensure!(
                    marathon.cluster.metric("master/tasks_running").await? == 50_000.0,
                    "not all tasks run"
                );
            }
            Part::Lists => {
                let took = marathon.deploy("groups", &[group(10_000, 5)]).await?;
                report.note(format!(
                    "10,000 apps with 50,000 instances were deployed in {:.1} s",
                    took / 1e3
                ));
                lists(&marathon, report).await?;
                report.add(milliseconds(
                    "restart_with_10000_apps",
                    vec![marathon.restart().await?],
                    3_000.0,
                ));
            }
            Part::Events => event_streams::run(&marathon, report).await?,
        }
    }
    Ok(())
}

/// Each has one port, and so a service port.
pub(crate) fn apps(count: usize, instances: u32) -> Vec<Value> {
    (0..count).map(|n| json!({"id": format!("app-{n}"), "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "instances": instances})).collect()
}

/// Lists all apps again and again, while another client reads one.
async fn lists(marathon: &Marathon, report: &mut Report) -> anyhow::Result<()> {
    let (mut all, mut one) = (Vec::new(), Vec::new());
    let measure = async |path, count, times: &mut Vec<f64>| {
        for _ in 0..count {
            let began = Instant::now();
            marathon.call(Method::GET, path, &Value::Null).await?;
            times.push(since(began));
            sleep(Duration::from_millis(1)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ended = measure("apps", 30, &mut all) => ended?,
        ended = measure("apps/group/app-7", usize::MAX, &mut one) => ended?,
    }
    report.add(milliseconds("list_10000_apps", all, 300.0));
    report.add(milliseconds("other_requests_p99", vec![percentile(&one, 99)], 20.0));
    Ok(())
}

impl Marathon {
    pub(crate) async fn start(cluster: Cluster) -> anyhow::Result<Self> {
        let mut marathon = Self { process: None, address: free_address()?, cluster };
        marathon.restart().await?;
        Ok(marathon)
    }

    pub(crate) fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.process.as_ref().context("Marathon runs")?.cpu_time()
    }

    /// Kills the process. Returns the milliseconds until its successor answers as the leader.
    async fn restart(&mut self) -> anyhow::Result<f64> {
        self.process = None;
        let began = Instant::now();
        self.process = Some(self.cluster.start_framework("marathon", self.address.port())?);
        self.until_deployed().await?;
        Ok(since(began))
    }

    /// Posts one body after the other. Returns the milliseconds until all deployments have ended.
    pub(crate) async fn deploy(&self, path: &str, bodies: &[Value]) -> anyhow::Result<f64> {
        let began = Instant::now();
        for body in bodies {
            self.call(Method::POST, path, body).await?;
        }
        self.until_deployed().await?;
        Ok(since(began))
    }

    async fn until_deployed(&self) -> anyhow::Result<()> {
        let began = Instant::now();
        while !self
            .call(Method::GET, "deployments", &Value::Null)
            .await
            .is_ok_and(|list| list == "[]")
        {
            ensure!(since(began) < 120e3, "the deployments don't end");
            sleep(Duration::from_millis(10) + began.elapsed() / 30).await;
        }
        Ok(())
    }

    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<Bytes> {
        let answer = self
            .cluster
            .http
            .request(method, &format!("http://{}/v2/{path}", self.address), &[], body.to_string())
            .await?;
        ensure!(answer.status.is_success(), "{path}: {}", answer.text());
        Ok(answer.body)
    }
}
