//! A container of a pod: read into the task that runs it, and into the JSON that shows it.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_marathon_core::apps::{
    Container, Engine, Image, Mount, PodContainer, PortDefinition, PortMapping, Protocol, RunSpec,
    Secrets,
};
use meros_marathon_core::health::{
    CheckCommand, CheckKind, CheckPort, HealthCheck, HealthCheckKind, StatusCheck,
};
use meros_marathon_core::path_id::PathId;
use meros_service::json::{
    At, Fields, MAX_INT, boolean, costing, count, integer, list, nonempty_text, number, seconds,
    text,
};
use serde_json::{Value, json};

use super::pruned;
use crate::api::model::app::resource_limits;
use crate::api::model::check::command;
use crate::api::model::container::{LinuxInfo, linux_info};
use crate::api::model::fetch::{FetchView, fetch};
use crate::api::model::labels::labels;
use crate::api::model::literal::one_of;
use crate::api::model::network::NetworkMode;
use crate::api::model::port;
use crate::api::model::secrets::{self, Variables, shown_variables};
use crate::api::model::unsupported::{NOT_SUPPORTED, unless_empty};

/// The memory for an object of a pod, which is kept both parsed and as a JSON tree.
pub(super) const PART_COST: usize = 6 << 10;

const COPY_COST: usize = 600;

/// Reads one of `containers`. Its task lacks what it inherits from the pod.
pub(super) fn container(at: At<'_>, mode: NetworkMode) -> Option<(PodContainer, Value)> {
    let fields = at.fields()?;
    let endpoints = fields
        .optional("endpoints", list(costing(PART_COST, |at| endpoint(at, mode))))
        .unwrap_or_default();
    let (mut image, pull) = fields.optional("image", image).unzip();
    let env = fields.optional("environment", environment).unwrap_or_default();
    if let Some(image) = &mut image {
        image.override_entrypoint = at.value()["exec"]["overrideEntrypoint"] == true;
    }
    let LinuxInfo { ipc, seccomp } = fields.optional("linuxInfo", linux_info).unwrap_or_default();
    let (on_host, port_mappings): (Vec<_>, _) =
        endpoints.iter().cloned().partition(|_| mode == NetworkMode::Host);
    let definition = |it: PortMapping| PortDefinition {
        port: it.host_port.unwrap_or(0),
        protocol: it.protocol,
        name: it.name,
        labels: it.labels,
    };
    let engine = image.clone().map_or(Engine::Mesos, Engine::MesosImage);
    let name = fields.required("name", name);
    let mounts =
        fields.optional("volumeMounts", list(costing(PART_COST, mount))).unwrap_or_default();
    let grace = |at: At<'_>| at.fields()?.optional("killGracePeriodSeconds", span);
    // Variables and labels are kept twice as well.
    for part in ["environment", "labels"] {
        at.costs(COPY_COST * at.value()[part].as_object().map_or(0, serde_json::Map::len));
    }
    let mut task = RunSpec {
        ports: on_host.into_iter().map(definition).collect(),
        container: Some(Container { engine, port_mappings, ipc, seccomp, volumes: Vec::new() }),
        tty: fields.optional("tty", boolean),
        limits: fields.optional("resourceLimits", resource_limits).unwrap_or_default(),
        require_ports: true,
        env: env.plain,
        secrets: Secrets { variables: env.secret, pull: pull.flatten(), ..Secrets::default() },
        labels: fields.optional("labels", labels).unwrap_or_default(),
        user: fields.optional("user", nonempty_text),
        fetch: fields.optional("artifacts", list(costing(PART_COST, fetch))).unwrap_or_default(),
        kill_grace: fields.optional("lifecycle", grace),
        ..RunSpec::new(PathId::root(), "*")
    };
    if let Some(given) = fields.required("resources", |at| at.fields()) {
        task.gpus = given.optional("gpus", number(0.0, 1e6)).map_or(0, |it| it.ceil() as u32);
        task.cpus = given.optional("cpus", number(0.001, f64::MAX)).unwrap_or(task.cpus);
        task.mem = given.optional("mem", number(0.001, f64::MAX)).unwrap_or(task.mem);
        task.disk = given.optional("disk", number(0.0, f64::MAX)).unwrap_or(task.disk);
    }
    let program = fields.optional("exec", exec);
    match &program {
        Some(CheckCommand::Shell(line)) => task.cmd = Some(line.clone()),
        Some(CheckCommand::Argv(argv)) => task.args.clone_from(argv),
        None if fields.at("image").is_none() => at.breaks("must have 'exec'"),
        None => {}
    }
    let (health, health_shown) =
        fields.optional("healthCheck", |at| health_check(&at, &endpoints)).unzip();
    let (check, check_shown) = fields.optional("check", |at| status_check(&at, &endpoints)).unzip();
    (task.health_checks, task.check) = (health.into_iter().collect(), check);
    let endpoint = |(index, it): (usize, &PortMapping)| {
        let protocols =
            Some(&at.value()["endpoints"][index]["protocol"]).filter(|it| unless_empty(it));
        pruned(json!({
            "name": it.name, "hostPort": it.host_port, "labels": it.labels,
            "containerPort": (mode != NetworkMode::Host).then_some(it.container_port),
            "protocol": protocols.cloned().unwrap_or(json!(["tcp"])),
            "networkNames": it.networks,
        }))
    };
    let mut exec = program.as_ref().map(exec_shown);
    if let Some(exec) =
        exec.as_mut().filter(|_| image.as_ref().is_some_and(|it| it.override_entrypoint))
    {
        exec["overrideEntrypoint"] = true.into();
    }
    let mount =
        |it: &Mount| json!({"name": it.volume, "mountPath": it.path, "readOnly": it.read_only});
    let pull = task.secrets.pull.as_ref().map(|name| json!({"secret": name}));
    let image = image.map(|it| {
        pruned(json!({"kind": "DOCKER", "id": it.name, "forcePull": it.force_pull, "pullConfig": pull}))
    });
    let shown = pruned(json!({
        "name": name,
        "exec": exec, "tty": task.tty,
        "image": image,
        "linuxInfo": task.container.as_ref().and_then(LinuxInfo::of),
        "resourceLimits": at.value().get("resourceLimits"),
        "resources": resources([task.cpus, task.mem, task.disk], task.gpus),
        "endpoints": Vec::from_iter(endpoints.iter().enumerate().map(endpoint)),
        "environment": shown_variables(&task),
        "user": task.user,
        "labels": task.labels,
        "healthCheck": health_shown,
        "check": check_shown,
        "volumeMounts": Vec::from_iter(mounts.iter().map(mount)),
        "artifacts": Vec::from_iter(task.fetch.iter().map(FetchView::new)),
        "lifecycle": pruned(json!({"killGracePeriodSeconds": task.kill_grace.map(|it| it.as_secs_f64())})),
    }));
    Some((PodContainer { name: name?, task, mounts }, shown))
}

pub(super) fn resources([cpus, mem, disk]: [f64; 3], gpus: u32) -> Value {
    pruned(json!({"cpus": cpus, "mem": mem, "disk": disk, "gpus": gpus}))
}

/// Refuses those of the fields `names` that ask for something.
pub(super) fn refuse(fields: &Fields<'_>, names: &[&'static str]) {
    let asks =
        |value: &Value| unless_empty(value) && *value != false && value.as_f64() != Some(0.0);
    names
        .iter()
        .filter_map(|name| fields.at(name))
        .filter(|at| asks(at.value()))
        .for_each(|at| at.breaks(NOT_SUPPORTED));
}

/// The name of a container, an endpoint or a volume.
pub(super) fn name(at: At<'_>) -> Option<String> {
    let name = text(at.clone())?;
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    match is_plain && (1..=63).contains(&name.len()) && name.trim_matches('-') == name {
        true => Some(name),
        false => at.explained("error.pattern", "up to 63 of a-z and 0-9, with - between them"),
    }
}

/// Seconds, which may have a fraction.
pub(super) fn span(at: At<'_>) -> Option<Duration> {
    number(0.0, MAX_INT as f64)(at).map(Duration::from_secs_f64)
}

pub(super) fn environment(at: At<'_>) -> Option<Variables> {
    for (name, at) in at.fields()?.entries() {
        let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_word
            || name.len() > 254
            || name.bytes().next().is_none_or(|first| first.is_ascii_digit())
        {
            at.breaks("must fully match regular expression '^[a-zA-Z_][a-zA-Z0-9_]{0,253}$'");
        }
    }
    secrets::variables(at)
}

fn exec(at: At<'_>) -> Option<CheckCommand> {
    let fields = at.fields()?;
    // The image takes it, if there is one.
    fields.optional("overrideEntrypoint", boolean);
    fields.required("command", command)
}

fn exec_shown(command: &CheckCommand) -> Value {
    match command {
        CheckCommand::Shell(line) => json!({"command": {"shell": line}}),
        CheckCommand::Argv(argv) => json!({"command": {"argv": argv}}),
    }
}

/// Reads an image, and the name of the secret for its registry.
fn image(at: At<'_>) -> Option<(Image, Option<String>)> {
    let fields = at.fields()?;
    refuse(&fields, &["labels"]);
    fields.required("kind", one_of(&[("DOCKER", ())]));
    let force_pull = fields.optional("forcePull", boolean).unwrap_or(false);
    let pull =
        fields.at("pullConfig").filter(|at| unless_empty(at.value())).and_then(secrets::named);
    let name = fields.required("id", nonempty_text)?;
    Some((Image { name, force_pull, override_entrypoint: false }, pull))
}

fn endpoint(at: At<'_>, mode: NetworkMode) -> Option<PortMapping> {
    let fields = at.fields()?;
    for at in ["containerPort", "networkNames"].into_iter().filter_map(|name| fields.at(name)) {
        if mode == NetworkMode::Host && unless_empty(at.value()) {
            at.breaks("is not allowed with host networking");
        }
    }
    let container_port = fields.optional("containerPort", port::number).unwrap_or(0);
    let host_port =
        fields.optional("hostPort", port::number).or((mode != NetworkMode::Container).then_some(0));
    if mode == NetworkMode::Container
        && container_port == 0
        && host_port.and(fields.at("containerPort")).is_none()
    {
        at.breaks("containerPort is required when using container-mode networking");
    }
    // Marathon takes any text, such as `HTTP`. All but `udp` are carried by TCP.
    let given = fields.optional("protocol", list(text)).unwrap_or_default();
    if BTreeSet::from_iter(&given).len() < given.len() {
        fields
            .at("protocol")?
            .breaks("Duplicate protocols within the same endpoint are not allowed");
    }
    let protocol = match given.iter().filter(|it| it.eq_ignore_ascii_case("udp")).count() {
        0 => Protocol::Tcp,
        udp if udp == given.len() => Protocol::Udp,
        _ => Protocol::UdpTcp,
    };
    Some(PortMapping {
        container_port,
        host_port,
        service_port: 0,
        networks: fields.optional("networkNames", list(text)).unwrap_or_default(),
        protocol,
        name: fields.required("name", name),
        labels: fields.optional("labels", labels).unwrap_or_default(),
    })
}

fn mount(at: At<'_>) -> Option<Mount> {
    let fields = at.fields()?;
    let (volume, path) =
        (fields.required("name", name), fields.required("mountPath", nonempty_text)?);
    if path.split('/').any(|part| part == "..") {
        fields.at("mountPath")?.breaks("must not contain '..'");
    }
    Some(Mount {
        volume: volume?,
        host: None,
        path,
        read_only: fields.optional("readOnly", boolean).unwrap_or(false),
    })
}

/// What `check` and `healthCheck` have in common.
fn any_check(at: &At<'_>, ports: &[PortMapping]) -> Option<(StatusCheck, Value)> {
    let fields = at.fields()?;
    let endpoint = |at: At<'_>| {
        let name = text(at.clone())?;
        let found = (0..).zip(ports).find(|(_, port)| port.name.as_ref() == Some(&name));
        if found.is_none() {
            at.breaks("must name an endpoint of the container");
        }
        Some((CheckPort::Index(found?.0), name))
    };
    let (kind, mut shown) = match (fields.at("http"), fields.at("tcp"), fields.at("exec")) {
        (Some(http), None, None) => {
            let http = http.fields()?;
            let scheme = http.optional("scheme", one_of(&[("HTTP", "HTTP"), ("HTTPS", "HTTPS")]));
            let (path, (port, name)) =
                (http.optional("path", nonempty_text), http.required("endpoint", endpoint)?);
            let shown = pruned(json!({"endpoint": name, "path": path, "scheme": scheme}));
            (CheckKind::Http { path, port }, json!({"http": shown}))
        }
        (None, Some(tcp), None) => {
            let (port, name) = tcp.fields()?.required("endpoint", endpoint)?;
            (CheckKind::Tcp { port }, json!({"tcp": {"endpoint": name}}))
        }
        (None, None, Some(at)) => {
            exec(at).map(|it| (CheckKind::Command(it.clone()), json!({"exec": exec_shown(&it)})))?
        }
        _ => {
            at.breaks("must have exactly one of http, tcp and exec");
            return None;
        }
    };
    let defaults = [("intervalSeconds", 60), ("timeoutSeconds", 20), ("delaySeconds", 15)];
    let [interval, timeout, delay] = numbers(&fields, defaults, &mut shown).map(seconds);
    Some((StatusCheck { kind, interval, timeout, delay }, shown))
}

/// Reads fields that have defaults, and adds them to `shown`.
fn numbers<const N: usize>(
    fields: &Fields<'_>,
    defaults: [(&'static str, i64); N],
    shown: &mut Value,
) -> [i64; N] {
    defaults.map(|(name, default)| {
        let number = fields.optional(name, integer(0, MAX_INT)).unwrap_or(default);
        shown[name] = number.into();
        number
    })
}

fn is_https(check: &At<'_>) -> bool {
    check.value()["http"]["scheme"] == "HTTPS"
}

fn status_check(at: &At<'_>, ports: &[PortMapping]) -> Option<(StatusCheck, Value)> {
    if is_https(at) {
        at.breaks("HTTPS is only supported in health checks");
    }
    any_check(at, ports)
}

fn health_check(at: &At<'_>, ports: &[PortMapping]) -> Option<(HealthCheck, Value)> {
    let (StatusCheck { kind, interval, timeout, delay }, mut shown) = any_check(at, ports)?;
    let [grace, failures] = numbers(
        &at.fields()?,
        [("gracePeriodSeconds", 300), ("maxConsecutiveFailures", 3)],
        &mut shown,
    );
    if timeout >= interval {
        at.breaks("timeoutSeconds must be less than intervalSeconds");
    }
    let kind = match kind {
        CheckKind::Http { path, port } if is_https(at) => {
            HealthCheckKind::AgentHttps { path, port }
        }
        CheckKind::Http { path, port } => HealthCheckKind::AgentHttp { path, port },
        CheckKind::Tcp { port } => HealthCheckKind::AgentTcp { port },
        CheckKind::Command(CheckCommand::Shell(command)) => HealthCheckKind::Command { command },
        CheckKind::Command(CheckCommand::Argv(argv)) => {
            let quoted: Vec<_> =
                argv.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
            HealthCheckKind::Command { command: quoted.join(" ") }
        }
    };
    let (grace_period, max_consecutive_failures) = (seconds(grace), count(failures));
    Some((
        HealthCheck {
            kind,
            grace_period,
            interval,
            timeout,
            max_consecutive_failures,
            delay,
            ipv6: false,
        },
        shown,
    ))
}
