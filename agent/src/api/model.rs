//! `/state` as tools have read it for years.

mod executors;

pub(super) use executors::executor_name;

use std::time::Duration;

use meros_agent_base::host::Host;
use meros_agent_core::drain::Draining;
use meros_agent_core::task::FrameworkSpec;
use meros_agent_core::view::{TaskView, View};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::attributes::Attributes;
use meros_proto::ids::AgentId;
use meros_proto::resources::{Name, Resources, Role, Value as Amount};
use meros_proto::v1;
use meros_proto::versions::MESOS_VERSION;
use meros_proto::wire::{self, Encoding};
use serde_json::{Map, Value, json};

use super::viewer::Viewer;
use crate::link::translate::{place_of, status};

/// The whole of `/state`, without what the viewer may not see. `leader` is `HOST:PORT`.
pub(super) fn state(
    host: &Host,
    view: &View,
    leader: Option<&str>,
    flags: Value,
    viewer: &Viewer<'_>,
) -> Value {
    let resources = &view.resources;
    let visible = view.frameworks.iter().filter(|framework| viewer.sees_framework(framework));
    let (mut active, mut completed) = (Vec::new(), Vec::new());
    for framework in visible {
        let list = if view.has_work_of(&framework.id) { &mut active } else { &mut completed };
        list.push(framework_object(host, view, framework, viewer));
    }
    let seen = |resources: &Resources| -> Vec<(Role, Resources)> {
        resources
            .reservations()
            .into_iter()
            .filter(|(role, _)| viewer.sees_role(role.as_str()))
            .collect()
    };
    let (reservations, used) = (seen(resources), view.used());
    let built = meros_runtime::clock::build_time();
    let mut state = json!({
        "version": MESOS_VERSION,
        "build_date": built.to_string(),
        "build_time": built.as_secs_f64(),
        "build_user": "",
        "start_time": host.started.as_secs_f64(),
        "id": view.agent.as_ref().map_or("", AgentId::as_str),
        "pid": host.pid(),
        "hostname": host.hostname,
        "capabilities": Host::capabilities(),
        "resources": resources_object(resources),
        "reserved_resources": reserved(&reservations, resources_object),
        "unreserved_resources": resources_object(&resources.unreserved()),
        "reserved_resources_full": reserved(&reservations, full),
        "unreserved_resources_full": full(&resources.unreserved()),
        "reserved_resources_allocated": reserved(&seen(&used), resources_object),
        "unreserved_resources_allocated": resources_object(&used.unreserved()),
        "attributes": attributes_object(&host.attributes),
        "master_id": view.master,
        "frameworks": active,
        "completed_frameworks": completed,
    });
    if let Some(domain) = &host.domain {
        state["domain"] = json!(domain);
    }
    if let Some(draining) = &view.draining {
        state["drain_config"] = json!(drain_config(draining));
        let since = draining.since.as_nanos() / 1_000_000_000;
        state["estimated_drain_start_time_seconds"] = json!(since);
    }
    if viewer.may(Action::ViewFlags, &Object::Any) {
        for name in ["log_dir", "external_log_file"] {
            if let Some(value) = flags.get(name) {
                state[name] = value.clone();
            }
        }
        state["flags"] = flags;
    }
    if let Some((master, _)) = leader.and_then(|it| it.rsplit_once(':')) {
        state["master_hostname"] = json!(master.trim_matches(['[', ']']));
    }
    state
}

/// How the agent is being emptied, as a message.
pub(super) fn drain_config(draining: &Draining) -> v1::DrainConfig {
    let nanoseconds = |grace: Duration| i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX);
    let max_grace = draining.max_grace;
    v1::DrainConfig {
        max_grace_period: max_grace
            .map(|grace| v1::DurationInfo { nanoseconds: Some(nanoseconds(grace)) }),
        mark_gone: Some(draining.for_good),
    }
}

fn framework_object(
    host: &Host,
    view: &View,
    framework: &FrameworkSpec,
    viewer: &Viewer<'_>,
) -> Value {
    let info = viewer.framework_info(framework);
    // Where there is no agent's id there was no task either.
    let agent = view.agent.as_ref();
    let of = |agent| executors::Of { host, agent, framework, info: &info, viewer }.executors(view);
    let (executors, completed) = agent.map(of).unwrap_or_default();
    let mut object = json!({
        "id": framework.id.as_str(),
        "name": info.name(),
        "user": info.user(),
        "principal": info.principal,
        "failover_timeout": info.failover_timeout(),
        "checkpoint": info.checkpoint(),
        "hostname": info.hostname(),
        "capabilities": capabilities(&info),
        "executors": executors,
        "completed_executors": completed,
    });
    if info.roles.is_empty() {
        object["role"] = json!(info.role());
    } else {
        object["roles"] = json!(info.roles);
    }
    object
}

fn task_object(
    host: &Host,
    agent: &AgentId,
    framework: &v1::FrameworkInfo,
    task: &TaskView,
) -> Value {
    let key = &task.spec.key;
    let info: v1::TaskInfo =
        wire::decode(Encoding::Protobuf, &task.spec.encoded).unwrap_or_default();
    let executor = task.spec.executor.as_ref().map(|executor| executor.key.executor.as_str());
    let statuses = task.updates.iter().map(|update| {
        let status = status(host, Some(agent), place_of(&task.spec, &task.container), update);
        let mut object = json!({
            "state": status.state().as_str_name(),
            "timestamp": status.timestamp(),
            "container_status": status.container_status,
        });
        if let Some(healthy) = status.healthy {
            object["healthy"] = json!(healthy);
        }
        object
    });
    let role = task.spec.resources.allocations().keys().next().map(ToString::to_string);
    let mut object = json!({
        "id": key.task.as_str(),
        "name": info.name(),
        "framework_id": key.framework.as_str(),
        "executor_id": executor.unwrap_or_default(),
        "slave_id": agent.as_str(),
        "state": task.state.as_str_name(),
        "resources": resources_object(&task.spec.resources),
        "role": role.unwrap_or_else(|| framework.role().to_owned()),
        "statuses": statuses.collect::<Value>(),
    });
    if let Some(check) = &info.health_check {
        object["health_check"] = json!(check);
    }
    let command = info.command.as_ref().or_else(|| info.executor.as_ref()?.command.as_ref());
    let user = command.and_then(|command| command.user.as_deref());
    if let Some(user) = user.or(framework.user.as_deref()) {
        object["user"] = json!(user);
    }
    if let Some(labels) = &info.labels {
        object["labels"] = json!(labels.labels);
    }
    if let Some(discovery) = &info.discovery {
        object["discovery"] = json!(discovery);
    }
    if let Some(container) = &info.container {
        object["container"] = json!(container);
    }
    object
}

fn capabilities(info: &v1::FrameworkInfo) -> Vec<&'static str> {
    info.capabilities.iter().map(|capability| capability.r#type().as_str_name()).collect()
}

/// cpus, mem, disk and gpus always, others by name, ranges and sets as text.
fn resources_object(resources: &Resources) -> Value {
    let firm = resources.non_revocable();
    let mut object = Map::new();
    for name in [Name::Cpus, Name::Gpus, Name::Mem, Name::Disk] {
        object.insert(name.to_string(), json!(firm.scalar(name.as_str()).as_f64()));
    }
    sum_up(&mut object, &firm, "");
    sum_up(&mut object, &resources.revocable(), "_revocable");
    Value::Object(object)
}

fn sum_up(object: &mut Map<String, Value>, resources: &Resources, suffix: &str) {
    for name in resources.names() {
        let named = resources.named(name);
        let value = match named.iter().next().map(|resource| resource.value()) {
            None => continue,
            Some(Amount::Scalar(_)) => json!(named.scalar(name.as_str()).as_f64()),
            Some(Amount::Ranges(_)) if *name == Name::Ports => json!(named.ports().to_string()),
            Some(other) => json!(other.to_string()),
        };
        object.insert(format!("{name}{suffix}"), value);
    }
}

fn reserved(by_role: &[(Role, Resources)], show: impl Fn(&Resources) -> Value) -> Value {
    Value::Object(by_role.iter().map(|(role, held)| (role.to_string(), show(held))).collect())
}

fn full(resources: &Resources) -> Value {
    json!(resources.to_endpoint_protos())
}

fn attributes_object(attributes: &Attributes) -> Value {
    let values = attributes.iter().zip(attributes.to_protos()).map(|(attribute, message)| {
        let value = match message.scalar {
            Some(number) => json!(number.value()),
            None => json!(attribute.value.to_string()),
        };
        (attribute.name.to_string(), value)
    });
    Value::Object(values.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_have_their_usual_names_always_and_ports_as_text() {
        let resources = Resources::parse(
            "cpus:1.5;ports:[31000-31002];bugs:{a,b}",
            &meros_proto::resources::Role::star(),
        );
        let object = resources_object(&resources.expect("valid resources"));
        let expected = json!({
            "cpus": 1.5, "gpus": 0.0, "mem": 0.0, "disk": 0.0,
            "ports": "[31000-31002]", "bugs": "{a, b}",
        });
        assert_eq!(object, expected);
    }
}
