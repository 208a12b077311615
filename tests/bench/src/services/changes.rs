//! The time from a task's TASK_RUNNING, by its agent's timestamp, until it takes effect.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use meros_proto::services::endpoints_client::EndpointsClient;
use meros_proto::services::{Filter, WatchRequest};
use meros_runtime::tls::connect::MasterConnector;
use meros_sdk::http::Method;
use serde_json::Value;

use super::connections::{BACKEND_PORTS, until_answered};
use super::{app, queries};
use crate::deploy::Marathon;
use crate::report::{Figure, Must, Report, milliseconds};
use crate::statistics::percentile;

const ADDITIONS: usize = 30;
const FAN_OUTS: usize = 7;

/// For each new service, the milliseconds until its name resolves and a request succeeds.
pub(super) async fn additions(marathon: &Marathon, prefix: &str) -> anyhow::Result<Vec<f64>> {
    let mut times = Vec::new();
    for name in (0..ADDITIONS).map(|n| format!("{prefix}{n}")) {
        let own = name.clone();
        let answered = tokio::task::spawn_blocking(move || {
            until_answered(SocketAddr::new(queries::until_resolved(&own)?, 80)).map(|()| now())
        });
        marathon.call(Method::POST, "apps", &app(&name, BACKEND_PORTS[0])).await?;
        let answered = answered.await??;
        times.push(answered - running_since(marathon, &name).await?);
        marathon.call(Method::DELETE, &format!("apps/{name}?force=true"), &Value::Null).await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(times)
}

pub(super) fn report(with_few: Vec<f64>, with_many: Vec<f64>, report: &mut Report) {
    report.add(milliseconds("new_service_among_10", with_few.clone(), 200.0));
    report.add(milliseconds(
        "new_service_among_many_max",
        vec![percentile(&with_many, 100)],
        200.0,
    ));
    let must = Must::RatioAtMost(1.5);
    report.add(Figure {
        name: "new_service_among_many",
        unit: "ms",
        runs: with_many,
        limit: with_few,
        must,
    });
}

/// New tasks, one at a time, that all subscribers watch, each on its own connection to the one master.
pub(super) async fn fan_out(
    marathon: &Marathon,
    count: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let master = marathon.cluster.address.to_string();
    let subscribe = async |_| {
        let channel = MasterConnector::Plaintext.connect(&master, Duration::from_secs(30)).await;
        let mut client = EndpointsClient::new(channel.map_err(anyhow::Error::msg)?);
        let request = WatchRequest {
            filter: Some(Filter::default()),
            names: (0..FAN_OUTS).map(|n| format!("all{n}.marathon.mesos.")).collect(),
            ..WatchRequest::default()
        };
        let mut updates = client.watch(stream::iter([request])).await?.into_inner();
        updates.message().await?;
        anyhow::Ok(tokio::spawn(async move {
            let mut times = Vec::new();
            while times.len() < FAN_OUTS {
                let update = updates.message().await?.context("the stream ended")?;
                times.extend(update.endpoints.first().map(|_| now()));
            }
            // Closing connections would compete with the other subscribers.
            anyhow::Ok((times, client, updates))
        }))
    };
    let waiting: Vec<_> =
        stream::iter(0..count).map(subscribe).buffer_unordered(256).try_collect().await?;
    let mut starts = Vec::new();
    for name in (0..FAN_OUTS).map(|n| format!("all{n}")) {
        marathon.call(Method::POST, "apps", &app(&name, 0)).await?;
        tokio::time::sleep(Duration::from_millis(1_300)).await;
        starts.push(running_since(marathon, &name).await?);
    }
    let mut received = Vec::new();
    for subscriber in waiting {
        received.push(subscriber.await??);
    }
    let last = |n: usize| received.iter().map(|it| it.0[n]).fold(0.0, f64::max);
    let took = starts.iter().enumerate().map(|(n, start)| last(n) - start).collect();
    report.add(Figure::alone("change_to_last_subscriber", "ms", took));
    Ok(())
}

/// Milliseconds since 1970.
async fn running_since(marathon: &Marathon, app: &str) -> anyhow::Result<f64> {
    let tasks = marathon.call(Method::GET, &format!("apps/{app}/tasks"), &Value::Null).await?;
    let tasks: Value = serde_json::from_slice(&tasks)?;
    let id = tasks["tasks"][0]["id"].as_str().context("the app has no task")?;
    let shown: Value =
        serde_json::from_slice(&marathon.cluster.get(&format!("/tasks?task_id={id}")).await?)?;
    let last = shown["tasks"][0]["statuses"].as_array().and_then(|all| all.last());
    Ok(last.and_then(|status| status["timestamp"].as_f64()).context("the task has no status")?
        * 1e3)
}

fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64() * 1e3
}
