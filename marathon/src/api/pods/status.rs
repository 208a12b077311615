//! The status of a pod, of its instances and of their containers.

use meros_marathon_core::apps::{PodContainer, RunSpec};
use meros_marathon_core::instances::{Condition, ContainerTask, Goal, Instance, InstanceId};
use meros_marathon_core::view::{TaskFailure, View};
use meros_proto::time::Timestamp;
use serde_json::{Value, json};

use super::container::resources;
use super::{definition, pruned};
use crate::api::model::app_view::UnreachableView;
use crate::api::model::persistent_volume::LocalVolumeView;

pub(crate) fn of_pod(view: &View, spec: &RunSpec, now: Timestamp) -> Value {
    let instances = || view.serving_instances_of(&spec.id);
    let stable = instances().filter(|instance| state(instance) == "STABLE").count();
    let since = instances().map(|it| it.since).fold(spec.version.timestamp(), Ord::max);
    let status = json!({
        "id": spec.id,
        "spec": definition::shown(spec),
        "status": if stable >= spec.instances as usize { "STABLE" } else { "DEGRADED" },
        "instances": Vec::from_iter(instances().filter_map(|it| of_instance(it, now))),
        "terminationHistory": Vec::from_iter(view.failures.get(&spec.id).map(|it| termination(it))),
    });
    with_times(status, since, now)
}

fn state(instance: &Instance) -> &'static str {
    match instance.condition() {
        _ if instance.is_parked() => "TERMINAL",
        Condition::Scheduled | Condition::Provisioned => "PENDING",
        Condition::Staging | Condition::Starting => "STAGING",
        Condition::Running
            if instance.spec.health_checks.is_empty() || instance.healthy() == Some(true) =>
        {
            "STABLE"
        }
        Condition::Running | Condition::Unreachable | Condition::UnreachableInactive => "DEGRADED",
        _ => "TERMINAL",
    }
}

/// An instance that has no agent yet isn't shown.
fn of_instance(instance: &Instance, now: Timestamp) -> Option<Value> {
    let agent = instance.agent().or(instance.state_host.as_deref())?;
    let (spec, task) = (&instance.spec, instance.task.as_ref());
    let own = spec.executor_resources.unwrap_or_default();
    let add = |[cpus, mem, disk]: [f64; 3], it: &PodContainer| {
        [cpus + it.task.cpus, mem + it.task.mem, disk + it.task.disk]
    };
    let sums = spec.containers().iter().fold([own.cpus, own.mem, own.disk], add);
    let mut ports = task.iter().flat_map(|task| task.ports.iter().copied());
    let containers = spec.containers().iter().zip(task.iter().flat_map(|task| &task.containers));
    let addresses = task.iter().flat_map(|task| &task.addresses).map(|it| &it.address);
    let addresses = Vec::from_iter(addresses);
    // A container has the same address in all its networks.
    let networks = match spec.networking.containers() {
        [] => json!([{"addresses": addresses}]),
        all => all.iter().map(|it| json!({"name": it.name, "addresses": addresses})).collect(),
    };
    let mut status = pruned(json!({
        "id": instance.id.as_str(),
        "status": state(instance),
        "agentHostname": agent.hostname,
        "agentId": agent.id.as_str(),
        "agentRegion": agent.region,
        "agentZone": agent.zone,
        "resources": resources(sums.map(|sum| (sum * 1e3).round() / 1e3), spec.containers().iter().map(|it| it.task.gpus).sum()),
        "networks": networks,
        "specReference": format!("/v2/pods{}::versions/{}", spec.id, spec.version),
        "role": spec.role,
    }));
    status["containers"] =
        containers.map(|(spec, task)| of_container(spec, task, &mut ports, now)).collect();
    (status["localVolumes"], status["conditions"]) =
        (json!(LocalVolumeView::all(instance)), json!([]));
    Some(with_times(status, instance.since, now))
}

/// Takes the container's own ports from the front of `ports`.
fn of_container(
    spec: &PodContainer,
    task: &ContainerTask,
    ports: &mut impl Iterator<Item = u16>,
    now: Timestamp,
) -> Value {
    let endpoints =
        spec.task.port_names().zip(spec.task.needs_host_ports()).map(|(name, has_port)| {
            let port = has_port.then(|| ports.next());
            pruned(json!({"name": name, "allocatedHostPort": port, "healthy": task.healthy}))
        });
    let health = spec.task.health_checks.iter().map(|_| json!({
        "name": "healthy",
        "value": (task.healthy == Some(true)).to_string(),
        "reason": if task.healthy.is_some() { "health-reported-by-mesos" } else { "health-unreported-by-mesos" },
        "lastChanged": task.since.to_string(),
        "lastUpdated": now.to_string(),
    }));
    let mut status = pruned(json!({
        "name": spec.name,
        "status": task.condition.task_state().as_str_name(),
        "containerId": task.id.as_str(),
        "resources": resources([spec.task.cpus, spec.task.mem, spec.task.disk], spec.task.gpus),
        "message": Some(&task.message).filter(|text| !text.is_empty()),
        "termination": task.condition.is_terminal().then(|| json!({"message": task.message})),
    }));
    (status["endpoints"], status["conditions"]) = (endpoints.collect(), health.collect());
    with_times(status, task.since, now)
}

/// As in Marathon, the history is the last failure, and its start is the pod's version.
fn termination(failure: &TaskFailure) -> Value {
    json!({
        "instanceID": InstanceId::of_task(failure.task.as_str()).map(|id| id.to_string()),
        "startedAt": failure.version,
        "terminatedAt": failure.at.to_string(),
        "message": failure.message,
        "containers": [{"containerId": failure.task.as_str(), "lastKnownState": failure.state.as_str_name()}],
    })
}

fn with_times(mut status: Value, since: Timestamp, now: Timestamp) -> Value {
    for (name, at) in [("statusSince", since), ("lastChanged", since), ("lastUpdated", now)] {
        status[name] = at.to_string().into();
    }
    status
}

/// An instance in the answer to a kill.
pub(super) fn killed(instance: &Instance) -> Value {
    let goal = match instance.goal {
        Goal::Running => "Running",
        Goal::Stopped => "Stopped",
        Goal::Decommissioned => "Decommissioned",
    };
    let agent = instance.agent().map(|agent| json!({
        "host": agent.hostname,
        "agentId": agent.id.as_str(),
        "region": agent.region,
        "zone": agent.zone,
        "attributes": Vec::from_iter(agent.attributes.iter().map(|(name, text)| json!({"name": name, "text": text}))),
    }));
    pruned(json!({
        "instanceId": instance.id.as_str(),
        "state": pruned(json!({
            "condition": instance.condition().as_str(),
            "since": instance.since.to_string(),
            "activeSince": instance.active_since().map(|at| at.to_string()),
            "healthy": instance.healthy(),
            "goal": goal,
        })),
        "agentInfo": agent,
        "runSpecVersion": instance.spec.version,
        "unreachableStrategy": UnreachableView::new(instance.spec.unreachable),
    }))
}
