//! `/metrics/snapshot` (one flat JSON object, as in Mesos) and `/metrics` (the same metrics for
//! Prometheus).
//!
//! Tools look keys up by name and omit a metric when its key is missing. So every key of Mesos is
//! present, with zero where nothing of the kind can happen here.

mod catalog;

use std::collections::BTreeMap;
use std::time::Duration;

use meros_master_core::Snapshot;
use meros_proto::resources::{Quantities, Resources};
use meros_proto::v1::TaskState;
use meros_runtime::metrics;
use meros_runtime::runner::RunnerMetrics;

use crate::api::views::ViewSource;

/// Values by key.
pub(crate) type Numbers = BTreeMap<String, f64>;

/// Keys of Mesos for events that can't happen here.
const ALWAYS_ZERO: [&str; 18] = [
    "master/dropped_messages",
    "master/event_queue_dispatches",
    "master/event_queue_http_requests",
    "master/frameworks_waiting_for_reregistration",
    "master/messages_authenticate",
    "master/messages_deactivate_framework",
    "master/messages_reregister_framework",
    "master/messages_reregister_slave",
    "master/messages_unregister_framework",
    "master/slave_removals/reason_registered",
    "master/slave_shutdowns_canceled",
    "master/slave_shutdowns_completed",
    "master/slave_shutdowns_scheduled",
    "allocator/event_queue_dispatches",
    "allocator/mesos/event_queue_dispatches",
    "master/http_cache_hits",
    "registrar/queued_operations",
    "registrar/state_fetch_ms",
];

/// All metrics of a leading master.
pub(crate) fn numbers(snapshot: &Snapshot, source: &ViewSource) -> Numbers {
    let mut numbers: Numbers = ALWAYS_ZERO.iter().map(|key| ((*key).to_owned(), 0.0)).collect();
    numbers.extend(source.counters.read().map(|(key, count)| (key.to_owned(), count as f64)));
    numbers.extend(metrics::host());
    numbers.extend(latencies(&source.metrics, source.inbox.waiting()));
    let mut put = |key: &str, value: f64| {
        numbers.insert(key.to_owned(), value);
    };
    put("master/elected", 1.0);
    let uptime = snapshot.taken.as_secs_f64() - snapshot.started.as_secs_f64();
    put("master/uptime_secs", uptime.max(0.0));
    put("master/operator_event_stream_subscribers", source.connections.watchers.count() as f64);
    put("master/operations/total", snapshot.operations.len() as f64);
    put(
        "registrar/registry_size_bytes",
        source.masters.read_state(|it| it.size()).unwrap_or(0) as f64,
    );
    put("registrar/log/ensemble_size", source.masters.membership().borrow().votes.len() as f64);
    let store = *source.store_usage.borrow();
    put("state_store/size_bytes", store.bytes as f64);
    put("state_store/history_revisions", store.history_revisions as f64);
    put("state_store/history_size_bytes", store.history_bytes as f64);
    agents(snapshot, &mut put);
    frameworks(snapshot, &mut put);
    tasks(snapshot, &mut put);
    counters_of_core(snapshot, &mut put);
    resources(snapshot, &mut put);
    roles(snapshot, &mut put);
    unmet_demand(snapshot, &mut put);
    meros_master_backup::scheduled::put_metrics(&source.objects, snapshot.taken, &mut put);
    source.gateways.snapshot().put_metrics(&mut put);
    numbers
}

/// The metrics of a standby master.
pub(crate) fn of_standby(uptime: Duration) -> Numbers {
    let mut numbers: Numbers = metrics::host().into_iter().collect();
    numbers.insert("master/elected".to_owned(), 0.0);
    numbers.insert("master/uptime_secs".to_owned(), uptime.as_secs_f64());
    numbers
}

/// Latencies and queue lengths of the core and its registry.
fn latencies(metrics: &RunnerMetrics, waiting: usize) -> Vec<(String, f64)> {
    let mut all = metrics.commits.read("registrar/state_store_ms");
    all.extend(metrics.rounds.read("allocator/mesos/allocation_run_ms"));
    all.extend(metrics.batches.read("master/batch_ms"));
    // A round follows each batch, so the batch is all that it waits for.
    all.extend(metrics.batches.read("allocator/mesos/allocation_run_latency_ms"));
    let waiting = waiting as f64;
    let others = [("master/event_queue_messages", waiting), ("registrar/log/recovered", 1.0)];
    all.extend(others.map(|(key, value)| (key.to_owned(), value)));
    all
}

fn agents(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    let agents = &snapshot.agents;
    let active = agents.iter().filter(|agent| agent.active).count();
    let connected = agents.iter().filter(|agent| agent.connected).count();
    put("master/slaves_active", active as f64);
    put("master/slaves_inactive", (agents.len() - active) as f64);
    put("master/slaves_connected", connected as f64);
    put("master/slaves_disconnected", (agents.len() - connected) as f64);
    put("master/slaves_unreachable", snapshot.unreachable_agents.len() as f64);
}

fn frameworks(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    let frameworks = &snapshot.frameworks;
    let active = frameworks.iter().filter(|framework| framework.active).count();
    let connected = frameworks.iter().filter(|framework| framework.connected).count();
    let offers: usize = frameworks.iter().map(|framework| framework.offers.len()).sum();
    put("master/frameworks_active", active as f64);
    put("master/frameworks_inactive", (frameworks.len() - active) as f64);
    put("master/frameworks_connected", connected as f64);
    put("master/frameworks_disconnected", (frameworks.len() - connected) as f64);
    put("master/outstanding_offers", offers as f64);
}

fn tasks(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    // One pass, since there are many tasks.
    let mut counts = BTreeMap::new();
    for task in snapshot.frameworks.iter().flat_map(|framework| framework.tasks.iter()) {
        *counts.entry(task.state as i32).or_insert(0_u64) += 1;
    }
    let in_state = |state: TaskState| counts.get(&(state as i32)).copied().unwrap_or(0) as f64;
    let unreachable: usize =
        snapshot.frameworks.iter().map(|framework| framework.unreachable_tasks.len()).sum();
    put("master/tasks_staging", in_state(TaskState::TaskStaging));
    put("master/tasks_starting", in_state(TaskState::TaskStarting));
    put("master/tasks_running", in_state(TaskState::TaskRunning));
    put("master/tasks_killing", in_state(TaskState::TaskKilling));
    put("master/tasks_unreachable", unreachable as f64);
}

fn counters_of_core(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    let (counters, calls) = (&snapshot.counters, &snapshot.counters.calls);
    for (key, count) in [
        ("tasks_finished", counters.tasks_finished),
        ("tasks_failed", counters.tasks_failed),
        ("tasks_killed", counters.tasks_killed),
        ("tasks_lost", counters.tasks_lost),
        ("tasks_error", counters.tasks_error),
        ("tasks_dropped", counters.tasks_dropped),
        ("tasks_gone", counters.tasks_gone),
        ("tasks_gone_by_operator", counters.tasks_gone_by_operator),
        ("messages_register_framework", calls.subscribe),
        ("messages_launch_tasks", calls.accept),
        ("messages_decline_offers", calls.decline),
        ("messages_revive_offers", calls.revive),
        ("messages_suppress_offers", calls.suppress),
        ("messages_kill_task", calls.kill),
        ("messages_status_update_acknowledgement", calls.acknowledge),
        ("messages_reconcile_tasks", calls.reconcile),
        ("messages_teardown_framework", calls.teardown),
        ("messages_framework_to_executor", calls.message),
        ("messages_shutdown_executor", calls.shutdown),
        ("messages_operation_status_update_acknowledgement", calls.acknowledge_operation),
        ("messages_reconcile_operations", calls.reconcile_operations),
        ("messages_accept_inverse_offers", calls.accept_inverse_offers),
        ("messages_decline_inverse_offers", calls.decline_inverse_offers),
        ("messages_update_framework", calls.update_framework),
        ("messages_resource_request", calls.request),
        ("valid_framework_to_executor_messages", counters.valid_framework_messages),
        ("invalid_framework_to_executor_messages", counters.invalid_framework_messages),
        ("valid_executor_to_framework_messages", counters.valid_executor_messages),
        ("invalid_executor_to_framework_messages", counters.invalid_executor_messages),
        ("valid_status_updates", counters.valid_status_updates),
        ("invalid_status_updates", counters.invalid_status_updates),
        ("valid_status_update_acknowledgements", counters.valid_acknowledgements),
        ("invalid_status_update_acknowledgements", counters.invalid_acknowledgements),
        (
            "valid_operation_status_update_acknowledgements",
            counters.valid_operation_acknowledgements,
        ),
        (
            "invalid_operation_status_update_acknowledgements",
            calls.acknowledge_operation.saturating_sub(counters.valid_operation_acknowledgements),
        ),
        ("slave_registrations", counters.agent_registrations),
        ("slave_reregistrations", counters.agent_reregistrations),
        ("slave_removals", counters.agent_removals),
        ("slave_removals/reason_unhealthy", counters.agent_unreachable),
        (
            "slave_removals/reason_unregistered",
            counters.agent_removals.saturating_sub(counters.agent_unreachable),
        ),
        ("recovery_slave_removals", counters.recovered_agent_removals),
        ("slave_unreachable_scheduled", counters.agent_unreachable_scheduled),
        ("slave_unreachable_canceled", counters.agent_unreachable_canceled),
        ("slave_unreachable_completed", counters.agent_unreachable),
        ("offers_made", counters.offers_made),
        ("offers_rescinded", counters.offers_rescinded),
    ] {
        put(&format!("master/{key}"), count as f64);
    }
    put("allocator/mesos/allocation_runs", counters.allocation_runs as f64);
}

fn resources(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    let sum = |of: fn(&meros_master_core::AgentView) -> &Resources| {
        snapshot.agents.iter().map(|agent| of(agent).clone()).sum::<Resources>()
    };
    let (total, used) = (sum(|agent| &agent.spec.resources), sum(|agent| &agent.used));
    let offered = sum(|agent| &agent.offered);
    for name in ["cpus", "mem", "disk", "gpus"] {
        for (suffix, total, used) in [
            ("", total.non_revocable(), used.non_revocable()),
            ("_revocable", total.revocable(), used.revocable()),
        ] {
            let (total, used) = (total.scalar(name).as_f64(), used.scalar(name).as_f64());
            put(&format!("master/{name}{suffix}_total"), total);
            put(&format!("master/{name}{suffix}_used"), used);
            put(
                &format!("master/{name}{suffix}_percent"),
                if total > 0.0 { used / total } else { 0.0 },
            );
        }
        let taken = used.scalar(name).as_f64() + offered.scalar(name).as_f64();
        put(&format!("allocator/mesos/resources/{name}/total"), total.scalar(name).as_f64());
        put(&format!("allocator/mesos/resources/{name}/offered_or_allocated"), taken);
    }
}

fn unmet_demand(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    let unmet = &snapshot.unmet_demand;
    put("master/unmet_demand/tasks", unmet.tasks as f64);
    for name in ["cpus", "mem", "disk", "gpus"] {
        put(&format!("master/unmet_demand/{name}"), unmet.resources.get(&name.into()).as_f64());
    }
}

fn roles(snapshot: &Snapshot, put: &mut impl FnMut(&str, f64)) {
    for role in &snapshot.roles {
        let name = &role.role;
        put(&format!("allocator/mesos/roles/{name}/shares/dominant"), role.share);
        put(&format!("allocator/mesos/offer_filters/roles/{name}/active"), role.filters as f64);
        let Some(quota) = &role.quota else { continue };
        let taken = role.allocated.quantities();
        let mut put_amounts = |what: &str, amounts: &Quantities| {
            for (resource, amount) in amounts.iter() {
                let key = format!("allocator/mesos/quota/roles/{name}/resources/{resource}/{what}");
                put(&key, amount.as_f64());
            }
        };
        put_amounts("guarantee", &quota.guarantees);
        put_amounts(
            "limit",
            &quota.limits.iter().map(|(name, limit)| (name.clone(), *limit)).collect(),
        );
        put_amounts("consumed", &role.consumed);
        put_amounts("offered_or_allocated", &taken);
    }
}

/// In Prometheus's text format.
pub(crate) fn prometheus(numbers: &Numbers) -> String {
    metrics::prometheus(catalog::METRICS, numbers, |key| format!("meros_{key}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_master_term::metrics::Counters;

    #[test]
    fn every_metric_has_a_description() {
        let mut numbers: Numbers = ALWAYS_ZERO.map(|key| (key.to_owned(), 0.0)).into();
        numbers.extend(Counters::default().read().map(|(key, _)| (key.to_owned(), 0.0)));
        numbers.extend(metrics::host());
        numbers.extend(latencies(&RunnerMetrics::default(), 0));
        for key in numbers.keys() {
            assert!(metrics::describe(catalog::METRICS, key).is_some(), "{key}");
        }
    }

    #[test]
    fn a_roles_metrics_have_a_label() {
        let key = "allocator/mesos/roles/eng/web/shares/dominant".to_owned();
        let text = prometheus(&Numbers::from([(key, 0.5)]));
        let sample = "meros_allocator_mesos_roles_shares_dominant{role=\"eng/web\"} 0.5\n";
        assert!(text.ends_with(sample), "{text}");
    }
}
