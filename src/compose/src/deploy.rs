//! A service's `deploy`: replicas, resources, placement, restarts and updates.

use std::time::Duration;

use meros_draft::constraints::constraint;
use meros_draft::has_persistent_volume;
use meros_draft::json::items;
use meros_draft::units::{cpus, mebibytes, seconds};
use meros_proto::spans;
use serde_json::{Value, json};

use crate::node::{Node, count};
use crate::report::Checked;
use crate::service::{Service, duration};

/// What an instance reserves unless the file says so, as with `meros app run`.
const CPUS: f64 = 0.1;
const MEMORY_MIB: f64 = 128.0;
const UPDATE_KEYS: &str = "parallelism delay failure_action monitor max_failure_ratio order";
const ORDERS: [&str; 2] = ["stop-first", "start-first"];

pub(crate) fn replicas(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    if let Some(deploy) = node.get("deploy") {
        let known = "mode replicas labels resources placement restart_policy update_config rollback_config endpoint_mode";
        service.report.keys(deploy, known, "")?;
    }
    if let Some(mode) =
        node.get("deploy.mode").filter(|it| it.text().is_ok_and(|it| it.ends_with("-job")))
    {
        return Err(mode.message("a job is not an app: run it with `meros job run`"));
    }
    let is_global = node.word_at("deploy.mode", &["replicated", "global"])? == Some("global");
    let replicas = node.get("deploy.replicas").or(node.get("scale"));
    if is_global {
        if let Some(replicas) = replicas {
            return Err(replicas.message("a global service has one instance on each agent"));
        }
        service.set("global", true, node.required("deploy.mode")?);
    }
    let instances = replicas.map_or(Ok(1), |it| it.parse(count))?;
    service.set("instances", instances, replicas.unwrap_or(node));
    Ok(())
}

/// Without a limit a container may use all that its host has, as with Docker.
pub(crate) fn resources(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    for (keys, known, ignored) in [
        ("deploy.resources", "limits reservations", ""),
        ("deploy.resources.limits", "cpus memory pids", ""),
        ("deploy.resources.reservations", "cpus memory devices", "generic_resources"),
    ] {
        node.get(keys).map_or(Ok(()), |it| service.report.keys(it, known, ignored))?;
    }
    let find =
        |keys: &str, short| node.get(&format!("deploy.resources.{keys}")).or(node.get(short));
    let (cpus_from, memory_from) = (
        [node.get("deploy.resources.reservations.cpus"), find("limits.cpus", "cpus")],
        [find("reservations.memory", "mem_reservation"), find("limits.memory", "mem_limit")],
    );
    amount(service, "cpus", cpus_from, cpus, CPUS)?;
    amount(service, "mem", memory_from, mebibytes, MEMORY_MIB)?;
    if let Some(pids) = node.text_at("deploy.resources.limits.pids")? {
        service.parameter("pids-limit", pids);
    }
    let (devices, gpus) =
        (node.items_at("deploy.resources.reservations.devices")?, node.items_at("gpus")?);
    for device in devices {
        if !device.items_at("capabilities")?.iter().any(|it| it.text() == Ok("gpu")) {
            return Err(device.message("only devices with the capability gpu can be reserved"));
        }
    }
    for device in devices.iter().chain(gpus) {
        let number = device.get("count").filter(|it| it.text() != Ok("all"));
        let number =
            number.ok_or_else(|| device.message("GPUs are reserved by number: give a 'count'"))?;
        let before = service.draft.get("gpus").as_u64().unwrap_or(0);
        service.set("gpus", before + u64::from(number.parse(count)?), device);
    }
    Ok(())
}

fn amount(
    service: &mut Service<'_>,
    field: &'static str,
    [reservation, limit]: [Option<&Node>; 2],
    parse: fn(&str) -> Result<f64, String>,
    default: f64,
) -> Checked {
    // 0 means none.
    let read = |node: Option<&Node>| -> Checked<_> {
        Ok(node.map(|it| it.parse(parse)).transpose()?.filter(|amount| *amount > 0.0))
    };
    let (most, from) = (read(limit)?, reservation.or(limit).unwrap_or(service.node));
    let request = read(reservation)?.unwrap_or(most.map_or(default, |most| most.min(default)));
    if most.is_some_and(|most| most < request) {
        return Err(from.message("the reservation is greater than the limit"));
    }
    service.set(field, request, from);
    let limit = most.map_or("unlimited".into(), Value::from);
    service.draft.edit("resourceLimits", &from.place())[field] = limit;
    Ok(())
}

pub(crate) fn placement(service: &mut Service<'_>) -> Checked {
    let Some(placement) = service.node.get("deploy.placement") else { return Ok(()) };
    service.report.keys(placement, "constraints preferences max_replicas_per_node", "")?;
    for item in placement.items_at("constraints")? {
        if let Some(value) = comparison(service, item)? {
            service.draft.append("constraints", value, &item.place());
        }
    }
    // With one instance on each agent, the rest has no effect.
    if service.draft.get("global") == true {
        return Ok(());
    }
    for (index, item) in placement.items_at("preferences")?.iter().enumerate() {
        let spread = item.required("spread")?;
        let label = label_of(spread.text()?.trim());
        let label = label.ok_or_else(|| spread.message("expecting node.labels.NAME"))?;
        if index > 0 {
            service.report.warn(spread, "is ignored: instances are spread over one label");
            continue;
        }
        service.report.warn(
            spread,
            format_args!("becomes a rule: agents without the label {label} aren't used"),
        );
        service.draft.append("constraints", json!([label, "GROUP_BY"]), &spread.place());
    }
    if let Some(most) = placement.parse_at("max_replicas_per_node", count)?.filter(|it| *it > 0) {
        let value = json!(["hostname", "MAX_PER", most.to_string()]);
        service.draft.append("constraints", value, &placement.place());
    }
    Ok(())
}

fn label_of(key: &str) -> Option<&str> {
    let label = key.strip_prefix("node.labels.").or(key.strip_prefix("engine.labels."));
    label.filter(|label| !label.is_empty())
}

/// A constraint of Swarm as one of Marathon; `None` if every agent meets it.
fn comparison(service: &mut Service<'_>, item: &Node) -> Checked<Option<Value>> {
    let text = item.text()?;
    let at = ["==", "!="].iter().filter_map(|operator| text.find(operator)).min();
    let at = at.ok_or_else(|| item.message("expecting KEY==VALUE or KEY!=VALUE"))?;
    let (key, mut is_equal, mut value) =
        (text[..at].trim(), &text[at..at + 2] == "==", text[at + 2..].trim());
    let lower = value.to_ascii_lowercase();
    let field = match (key, &*lower) {
        ("node.hostname", _) => "hostname",
        ("node.platform.os", os) if (os == "linux") == is_equal => return Ok(None),
        ("node.platform.os", _) => return Err(item.message("all agents run Linux")),
        // An agent without the label is a worker.
        ("node.role", "manager" | "worker") => {
            (is_equal, value) = (is_equal == (lower == "manager"), "manager");
            key
        }
        ("node.role", _) => return Err(item.message("a role is manager or worker")),
        ("node.id" | "node.ip" | "node.platform.arch", _) => key,
        _ => label_of(key).ok_or_else(|| {
            item.message(
                "unknown key: use node.hostname, node.role, node.labels.NAME or engine.labels.NAME",
            )
        })?,
    };
    if field == key {
        let how = format!("set it with `meros agent label HOST {key}={value}`");
        service.report.warn(item, format_args!("agents have {key} only as a label: {how}"));
    }
    let operator = if is_equal { "==" } else { "!=" };
    let mut found =
        constraint(&format!("key{operator}{value}")).map_err(|why| item.message(why))?.value;
    found[0] = field.into();
    Ok(Some(found))
}

pub(crate) fn restarts(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    if let Some(policy) = node.get("deploy.restart_policy") {
        service.report.keys(policy, "condition delay", "max_attempts window")?;
        if let Some(delay) = policy.parse_at("delay", duration)? {
            service.set("backoffSeconds", seconds(delay), policy);
            service.set("backoffFactor", 1, policy);
        }
    }
    let Some(condition) = node.get("deploy.restart_policy.condition").or(node.get("restart"))
    else {
        return Ok(());
    };
    match condition.text()?.split(':').next().unwrap_or_default() {
        "any" | "always" | "unless-stopped" => {}
        "on-failure" | "none" | "no" | "false" => service.report.warn(
            condition,
            "is ignored: an app is restarted whenever it ends; `meros job run` runs something once",
        ),
        _ => {
            return Err(
                condition.message("use always, any, unless-stopped, on-failure, no or none")
            );
        }
    }
    Ok(())
}

/// `update_config` or `rollback_config`, with Swarm's defaults.
struct Update {
    /// 0: all.
    parallelism: u32,
    starts_first: bool,
    /// How long new instances must stay up before the next ones are replaced.
    delay: Duration,
    failure_action: &'static str,
    max_failure_ratio: f64,
}

impl Update {
    /// As far as the service can follow it.
    fn of(service: &mut Service<'_>, key: &str, actions: &[&'static str]) -> Checked<Self> {
        let config = service.node.get(&format!("deploy.{key}"));
        config.map_or(Ok(()), |it| service.report.keys(it, UPDATE_KEYS, ""))?;
        let mut update = Self::read(service.node, key, actions)?;
        let container = service.draft.get("container");
        let is_exclusive = has_persistent_volume(container)
            || items(&container["portMappings"]).any(|port| port["hostPort"] != 0);
        if let Some(config) = config.filter(|_| update.starts_first && is_exclusive) {
            let why = "stops first: a new instance needs the old one's host port or volume";
            service.report.warn(config, why);
            update.starts_first = false;
        }
        if update.parallelism == 0 && service.draft.get("global") == true {
            // Global apps default to 1.
            update.parallelism = i32::MAX.unsigned_abs();
        }
        Ok(update)
    }

    fn pace(&self) -> Value {
        let mut pace = json!({"delay": spans::text(self.delay)});
        if self.parallelism > 0 {
            pace["parallelism"] = self.parallelism.into();
        }
        if self.failure_action != "continue" {
            pace["maxFailureRatio"] = self.max_failure_ratio.into();
        }
        pace
    }

    fn read(node: &Node, key: &str, actions: &[&'static str]) -> Checked<Self> {
        let at = |name: &str| format!("deploy.{key}.{name}");
        let ratio = |text: &str| {
            let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
            ratio.ok_or_else(|| "expecting a number from 0 to 1".to_owned())
        };
        let failure_action = node.word_at(&at("failure_action"), actions)?;
        let monitor = node.parse_at(&at("monitor"), duration)?.filter(|it| !it.is_zero());
        let monitor = match failure_action {
            Some("continue") => Duration::ZERO,
            _ => monitor.unwrap_or(Duration::from_secs(5)),
        };
        Ok(Self {
            parallelism: node.parse_at(&at("parallelism"), count)?.unwrap_or(1),
            starts_first: node.word_at(&at("order"), &ORDERS)? == Some("start-first"),
            delay: node.parse_at(&at("delay"), duration)?.unwrap_or_default().max(monitor),
            failure_action: failure_action.unwrap_or("pause"),
            max_failure_ratio: node.parse_at(&at("max_failure_ratio"), ratio)?.unwrap_or(0.0),
        })
    }
}

/// The pace is `rollout.parallelism`, not a share in `upgradeStrategy`. A share would change with the number of
/// replicas, and so scaling would restart all instances.
pub(crate) fn updates(service: &mut Service<'_>) -> Checked {
    let update = Update::of(service, "update_config", &["pause", "continue", "rollback"])?;
    let back = Update::of(service, "rollback_config", &["pause", "continue"])?;
    let from = service.node.get("deploy.update_config").unwrap_or(service.node);
    let share = u8::from(update.starts_first);
    service.set(
        "upgradeStrategy",
        json!({"minimumHealthCapacity": share, "maximumOverCapacity": share}),
        from,
    );
    let mut rollout = update.pace();
    if update.failure_action != "continue" {
        rollout["onFailure"] = update.failure_action.into();
    }
    rollout["rollback"] = back.pace();
    rollout["rollback"]["order"] = ORDERS[usize::from(back.starts_first)].into();
    service.set("rollout", rollout, from);
    Ok(())
}
