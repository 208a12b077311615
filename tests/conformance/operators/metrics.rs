//! Metrics that exporters look up by name.

use meros_sdk::http::Method;
use serde_json::Value;

use crate::http::Api;
use crate::subject::Subject;

/// Metrics that dashboards and alerts for Mesos use.
const OF_MASTER: &str = "master/elected master/uptime_secs master/slaves_active \
    master/slaves_inactive master/slaves_connected master/slaves_disconnected \
    master/slaves_unreachable master/frameworks_active master/frameworks_inactive \
    master/frameworks_connected master/frameworks_disconnected master/outstanding_offers \
    master/tasks_staging master/tasks_starting master/tasks_running master/tasks_killing \
    master/tasks_unreachable master/tasks_finished master/tasks_failed master/tasks_killed \
    master/tasks_lost master/tasks_error master/tasks_dropped master/tasks_gone \
    master/tasks_gone_by_operator master/cpus_total master/cpus_used master/cpus_percent \
    master/mem_total master/mem_used master/mem_percent master/disk_total master/disk_used \
    master/disk_percent master/gpus_total master/gpus_used master/gpus_percent \
    master/cpus_revocable_total master/cpus_revocable_used master/cpus_revocable_percent \
    master/event_queue_messages master/event_queue_dispatches master/event_queue_http_requests \
    master/messages_register_framework master/messages_launch_tasks master/messages_kill_task \
    master/messages_decline_offers master/messages_revive_offers master/messages_status_update \
    master/messages_status_update_acknowledgement master/messages_register_slave \
    master/slave_registrations master/slave_reregistrations master/slave_removals \
    master/valid_status_updates master/invalid_status_updates registrar/state_store_ms \
    registrar/state_store_ms/p50 registrar/state_store_ms/p99 registrar/state_store_ms/p9999 \
    registrar/state_store_ms/count registrar/log/recovered registrar/queued_operations allocator/mesos/allocation_run_ms \
    allocator/mesos/allocation_run_ms/p99 allocator/mesos/allocation_runs system/cpus_total \
    system/load_1min system/load_5min system/load_15min system/mem_free_bytes \
    system/mem_total_bytes";

const OF_AGENT: &str = "slave/uptime_secs slave/registered slave/tasks_running slave/tasks_staging \
    slave/tasks_finished slave/tasks_failed slave/tasks_killed slave/tasks_lost \
    slave/executors_registering slave/executors_running slave/executors_terminating \
    slave/executors_terminated slave/container_launch_errors slave/valid_framework_messages \
    slave/invalid_framework_messages slave/cpus_revocable_total slave/frameworks_active slave/cpus_total slave/cpus_used \
    slave/cpus_percent slave/mem_total slave/mem_used slave/mem_percent slave/disk_total \
    slave/valid_status_updates slave/invalid_status_updates slave/recovery_errors \
    system/cpus_total system/mem_total_bytes";

async fn has_all(api: &Api, keys: &str) -> Value {
    let metrics = api.get("/metrics/snapshot?timeout=10secs").await;
    for key in keys.split_whitespace() {
        assert!(metrics[key].is_number(), "{key}");
    }
    metrics
}

#[tokio::test]
async fn every_metric_that_tools_read_exists() {
    let cluster = Subject::start(1).await;
    let metrics = has_all(&cluster.master, OF_MASTER).await;
    assert_eq!(
        (&metrics["master/slaves_active"], &metrics["master/elected"]),
        (&1.0.into(), &1.0.into())
    );
    assert!(
        metrics["registrar/state_store_ms/count"].as_f64() >= Some(1.0),
        "an agent was admitted"
    );
    has_all(&cluster.agents[0], OF_AGENT).await;
    cluster.stop().await;
}

#[tokio::test]
async fn prometheus_gets_the_same_metrics_with_explanations() {
    let cluster = Subject::start(1).await;
    for (api, prefix, key, name) in [
        (&cluster.master, "master/", "master/slaves_active", "meros_master_slaves_active"),
        (&cluster.agents[0], "slave/", "slave/cpus_total", "meros_agent_cpus_total"),
    ] {
        let flat = api.get("/metrics/snapshot").await;
        let answer = api.send(Method::GET, "/metrics", "").await;
        assert!(answer.header("content-type").starts_with("text/plain; version=0.0.4"));
        let sample = |name: &str| {
            let line = answer.text.lines().find(|line| line.split(' ').next() == Some(name));
            line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        };
        assert_eq!(sample(name), flat[key].as_f64(), "{name}");
        let explained = answer.text.lines().filter(|line| line.starts_with("# HELP ")).count();
        let typed = answer.text.lines().filter(|line| line.starts_with("# TYPE ")).count();
        let own = flat.as_object().expect("an object").keys().filter(|key| key.starts_with(prefix));
        assert!(explained == typed && explained >= own.count() / 2, "{}", answer.text);
    }
    cluster.stop().await;
}
