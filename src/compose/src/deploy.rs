//! A service's `deploy`: replicas, resources, placement and updates.

use meros_draft::constraints::{self, Constraint};
use meros_draft::resources::{self, CPUS, Limit, MEMORY_MIB};
use meros_draft::units::{cpus, duration, mebibytes, ratio};
use meros_draft::updates::{ORDERS, STOPS_FIRST, Update, runs_alone};

use crate::defaults::Defaults;
use crate::node::{Node, count};
use crate::report::Checked;
use crate::service::Service;

const UPDATE_KEYS: &str = "parallelism delay failure_action monitor max_failure_ratio order";

pub(crate) fn replicas(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    if let Some(deploy) = node.get("deploy") {
        let known = "mode replicas labels resources placement restart_policy update_config rollback_config endpoint_mode";
        service.report.keys(deploy, known, "")?;
    }
    let modes = ["replicated", "global", "replicated-job", "global-job"];
    let is_global = node.word_at("deploy.mode", &modes)?.is_some_and(|it| it.starts_with("global"));
    let replicas = node.get("deploy.replicas").or(node.get("scale"));
    if is_global {
        if let Some(replicas) = replicas {
            return Err(replicas.message("a global service has one instance on each agent"));
        }
        service.edit(node.required("deploy.mode")?).global.set(true);
    }
    let instances = replicas.map_or(Ok(1), |it| it.parse(count))?;
    service.edit(replicas.unwrap_or(node)).instances.set(instances);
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
        let before = service.draft.gpus.as_f64() as u64;
        service.edit(device).gpus.set(before + u64::from(number.parse(count)?));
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
    // 0 and -1 mean none.
    let read = |node: Option<&Node>| -> Checked<_> {
        let node = node.filter(|it| it.text() != Ok("-1"));
        Ok(node.map(|it| it.parse(parse)).transpose()?.filter(|amount| *amount > 0.0))
    };
    let (most, from) = (read(limit)?, reservation.or(limit).unwrap_or(service.node));
    let request = read(reservation)?.unwrap_or(most.map_or(default, |most| most.min(default)));
    let limit = most.map_or(Limit::Unlimited, Limit::At);
    resources::set(&mut service.draft, field, request, limit, &from.place())
        .map_err(|why| from.message(why))
}

pub(crate) fn placement(service: &mut Service<'_>) -> Checked {
    let Some(placement) = service.node.get("deploy.placement") else { return Ok(()) };
    service.report.keys(placement, "constraints preferences max_replicas_per_node", "")?;
    for item in placement.items_at("constraints")? {
        add(service, &item.parse(constraints::swarm)?, item);
    }
    // With one instance on each agent, the rest has no effect.
    if service.draft.is_global() {
        return Ok(());
    }
    for (index, item) in placement.items_at("preferences")?.iter().enumerate() {
        let spread = item.required("spread")?;
        let constraint = spread.parse(constraints::spread)?;
        match index {
            0 => add(service, &constraint, spread),
            _ => service.report.warn(spread, "is ignored: instances are spread over one label"),
        }
    }
    if let Some(most) = placement.parse_at("max_replicas_per_node", count)? {
        constraints::set_most_per_agent(&mut service.draft, most, &placement.place());
    }
    Ok(())
}

fn add(service: &mut Service<'_>, constraint: &Constraint, at: &Node) {
    if let Some(warning) = &constraint.warning {
        service.report.warn(at, warning);
    }
    constraint.add_to(&mut service.draft, &at.place());
}

/// Docker Compose has no rolling updates, so services have Swarm's defaults, apart from the order.
pub(crate) fn updates(service: &mut Service<'_>) -> Checked {
    let mut forward = update(service, "update_config", &["pause", "continue", "rollback"])?;
    if service.node.get("deploy.update_config.order").is_none() && starts_first(service)? {
        forward.starts_first = Some(true);
    }
    let back = update(service, "rollback_config", &["pause", "continue"])?;
    let from = service.node.get("deploy.update_config").unwrap_or(service.node).place();
    forward.set_updates(&mut service.draft, &from);
    back.set_rollbacks(&mut service.draft, &from);
    Ok(())
}

/// Whether a server keeps its old instance until the new one is up. A deployed service keeps its order, so that an
/// unchanged file restarts nothing.
fn starts_first(service: &Service<'_>) -> Checked<bool> {
    let Service { name, node, deployed, draft, .. } = service;
    let has = |key: &str| node.items_at(key).map(|all| !all.is_empty());
    let is_server = has("ports")?
        || has("expose")?
        || has("x-meros-domains").unwrap_or(true)
        || deployed.domains.contains_key(*name);
    let is_read_only = |mount: &Node| {
        let options = mount.text().unwrap_or_default().split(':').nth(2).unwrap_or_default();
        mount.is_on("read_only") == Ok(true) || options.split(',').any(|option| option == "ro")
    };
    let needs_its_place = runs_alone(draft)
        || draft.updates_singly()
        || draft.has_host_network()
        || draft.gpus.is_given()
        || draft.container.volumes.iter().any(|volume| !volume.is_read_only())
        || has("devices")?
        || has("volumes_from")?
        || !node.items_at("volumes")?.iter().all(is_read_only);
    Ok(service.defaults == Defaults::Compose
        && is_server
        && !needs_its_place
        && (!deployed.has_app(name) || deployed.starting_first.contains(*name)))
}

/// `update_config` or `rollback_config`, as far as the service can follow it.
fn update(
    service: &mut Service<'_>,
    key: &str,
    actions: &[&'static str],
) -> Checked<Update<'static>> {
    let Some(config) = service.node.get(&format!("deploy.{key}")) else {
        return Ok(Update::default().or_swarm_defaults());
    };
    service.report.keys(config, UPDATE_KEYS, "")?;
    let mut starts_first = config.word_at("order", &ORDERS)? == Some("start-first");
    if starts_first && runs_alone(&service.draft) {
        service.report.warn(config, STOPS_FIRST);
        starts_first = false;
    }
    let update = Update {
        parallelism: config.parse_at("parallelism", count)?,
        starts_first: Some(starts_first),
        delay: config.parse_at("delay", duration)?,
        monitor: config.parse_at("monitor", duration)?,
        failure_action: config.word_at("failure_action", actions)?,
        max_failure_ratio: config.parse_at("max_failure_ratio", ratio)?,
    };
    Ok(update.or_swarm_defaults())
}
