//! An app with priority on a cluster that jobs have filled: the time until its victim is signalled.
//!
//! That is the time of the victim's last status, which a simulated agent makes when the kill arrives.

use std::time::{Instant, SystemTime};

use anyhow::{Context, ensure};
use meros_sdk::http::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Place, free_address};
use crate::deploy::Marathon;
use crate::report::{Figure, Report, milliseconds, since};

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Simulated agents
    #[arg(long, default_value_t = 1_000)]
    agents: u32,
    /// Tasks of jobs that fill each agent
    #[arg(long, default_value_t = 16)]
    tasks_per_agent: u32,
    /// Apps that are submitted, one after the other
    #[arg(long, default_value_t = 9)]
    apps: u32,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let resources = format!("cpus:{};mem:65536;ports:[31000-32000]", flags.tasks_per_agent);
    let marathon = Marathon::start(place.with_hollow(flags.agents, &resources).await?).await?;
    let cluster = &marathon.cluster;
    let class = json!({"name": "high", "priority": 100, "preempts": true});
    send(cluster, Method::PUT, &format!("{}/priority-classes", cluster.address), &class).await?;
    let batch = free_address()?;
    let _process = cluster.start_framework("batch", batch.port())?;
    fill(cluster, &format!("{batch}/v1/batch/jobs/filler"), flags.agents * flags.tasks_per_agent)
        .await?;

    let info: Value =
        serde_json::from_slice(&marathon.call(Method::GET, "info", &Value::Null).await?)?;
    let why =
        format!("/why?framework_id={}", info["frameworkId"].as_str().context("it has no id")?);
    let (mut signalled, mut running) = (Vec::new(), Vec::new());
    for number in 0..flags.apps {
        // Two victims each, so that no agent is obviously the best and all are compared.
        let app = json!({"id": format!("urgent-{number}"), "cmd": "sleep 1000", "cpus": 2, "mem": 32,
            "priorityClass": "high"});
        let (submitted, began) = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64(), Instant::now());
        marathon.deploy("apps", &[app]).await?;
        running.push(since(began));
        let why: Value = serde_json::from_slice(&cluster.get(&why).await?)?;
        signalled.push((last_victim_ended(cluster, &why, number).await? - submitted) * 1e3);
    }
    report.add(milliseconds("victims_signalled", signalled, 100.0));
    report.add(Figure::alone("preempting_app_running", "ms", running));
    Ok(())
}

/// Runs an array that has twice as many tasks as fit.
async fn fill(cluster: &Cluster, job: &str, slots: u32) -> anyhow::Result<()> {
    let array =
        json!({"task": {"cmd": "sleep 1000", "cpus": 1, "mem": 32}, "completions": 2 * slots});
    cluster
        .until("the job is stored", async |it| send(it, Method::PUT, job, &array).await.is_ok())
        .await?;
    send(cluster, Method::POST, &format!("{job}/runs"), &json!({})).await?;
    let is_full = async |it: &Cluster| {
        it.metric("master/tasks_running").await.is_ok_and(|running| running >= f64::from(slots))
    };
    cluster.until("the cluster is full", is_full).await
}

/// In seconds since 1970.
async fn last_victim_ended(cluster: &Cluster, why: &Value, number: u32) -> anyhow::Result<f64> {
    let all = why["preemptions"].as_array().into_iter().flatten();
    let mut last = None;
    for preemption in all.filter(|it| it["demand"] == format!("/urgent-{number}")) {
        let id = preemption["victim_task_ids"][0].as_str().context("the victim has no id")?;
        let found: Value =
            serde_json::from_slice(&cluster.get(&format!("/tasks?task_id={id}")).await?)?;
        let status = found["tasks"][0]["statuses"].as_array().and_then(|all| all.last());
        let ended = status
            .filter(|it| it["state"] == "TASK_KILLED")
            .and_then(|it| it["timestamp"].as_f64());
        last = Some(ended.context("the victim wasn't killed")?.max(last.unwrap_or_default()));
    }
    last.context("nothing was preempted")
}

async fn send(cluster: &Cluster, method: Method, url: &str, body: &Value) -> anyhow::Result<()> {
    let headers = [("content-type", "application/json")];
    let answer =
        cluster.http.request(method, &format!("http://{url}"), &headers, body.to_string()).await?;
    ensure!(answer.status.is_success(), "{url}: {}", answer.text());
    Ok(())
}
