//! Maps one service to an app or a job: its image, command, variables and labels.
//!
//! The other steps are in [`options`], [`deploy`], [`ports`], [`storage`], [`secrets`], [`health`] and [`restart`].

use std::time::Duration;

use meros_api::workload::{Container, Variable};
use meros_draft::templates;
use meros_draft::units::{duration, seconds};
use meros_draft::words::split;
use meros_proto::containers::RuntimeKind;
use meros_proto::docker_options;
use meros_proto::labels::COMPOSE_SERVICE as SERVICE_LABEL;
use meros_proto::labels::{COMPOSE_DEFAULTS, DNS_OWN_NAMES, ENV_PREFIX, LINKS};
use meros_services::labels;

use crate::files::{read_text, shown};
use crate::kind::Kind;
use crate::node::{Content, Node};
use crate::report::{Checked, Report};
use crate::service::Service;
use crate::variables::{self, Variables};
use crate::{
    autoscale, deploy, domains, health, options, ordered, ports, restart, secrets, storage,
};

/// Beside those of [`options`].
const KEYS: &str = "image build pull_policy privileged tty command entrypoint environment env_file \
    labels label_file healthcheck stop_grace_period profiles extends depends_on links container_name \
    networks network_mode ports expose volumes volumes_from configs secrets deploy restart scale cpus \
    mem_limit mem_reservation gpus logging ulimits pre_start";
const IGNORED: &str = "attach blkio_config cpu_count cpu_percent credential_spec develop external_links \
    isolation models post_start pre_stop provider pull_refresh_after use_api_socket volume_driver";
/// From SIGTERM to SIGKILL, in Docker Compose and Swarm.
const STOP_GRACE: Duration = Duration::from_secs(10);

type Step = fn(&mut Service<'_>) -> Checked;

pub(crate) fn map(service: &mut Service<'_>) {
    // Later steps look at what earlier ones have set.
    let common: [Step; 13] = [
        identity,
        image,
        command,
        environment,
        labels,
        options::map,
        storage::volumes,
        secrets::map,
        deploy::replicas,
        ordered::map,
        autoscale::map,
        deploy::resources,
        deploy::placement,
    ];
    let own: &[Step] = match service.kind {
        Kind::App => {
            &[health::map, ports::map, restart::map, crate::own_files::map, deploy::updates]
        }
        Kind::Job | Kind::LikelyJob => &[],
    };
    for step in
        common.iter().chain(own).chain(&[domains::map as Step, expand_templates, check_runtime])
    {
        let result = step(service);
        service.report.check(result);
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it is a step")]
fn expand_templates(service: &mut Service<'_>) -> Checked {
    let (node, values) = (service.node, templates::values(&service.draft));
    let warnings = match service.without_templates().filter(|_| !values.is_empty()) {
        Some(why) => vec![format!("Swarm's templates aren't expanded: {why}")],
        None => templates::turn_on(&mut service.draft, &values, &node.place()),
    };
    warnings.into_iter().for_each(|warning| service.report.warn(node, warning));
    Ok(())
}

/// Refuses a new service that no agent could run. Without `meros deploy`, Marathon's warning is all.
fn check_runtime(service: &mut Service<'_>) -> Checked {
    let deployed = service.deployed;
    if !deployed.sends_folders || deployed.has_docker || deployed.has_app(service.name) {
        return Ok(());
    }
    let docker = &service.draft.container.docker;
    let options = docker.parameters.iter().map(|it| (it.key.as_str(), it.value.as_str()));
    let needy = options
        .filter(|(key, value)| docker_options::check(RuntimeKind::Mesos, key, value).is_err())
        .filter(|(key, value)| docker_options::check(RuntimeKind::Docker, key, value).is_ok())
        .map(|(key, value)| format!("--{key} {value}"));
    let privileged = docker.privileged.then(|| "privileged".to_owned());
    if let Some(what) = privileged.into_iter().chain(needy).next() {
        return Err(service
            .node
            .message(format_args!("{what} needs a Docker daemon, and no agent has one")));
    }
    check_remapping(service)
}

/// Without Docker, a container's root has no rights to the host's kernel and devices.
fn check_remapping(service: &mut Service<'_>) -> Checked {
    const REMEDY: &str = "since the container's root isn't the host's: add `userns_mode: host`";
    let node = service.node;
    if node.get("devices").is_some() && node.text_at(options::TASK_USER)? != Some("root") {
        let why = "needs a task of root: add `x-meros-task-user: root` and `userns_mode: host`";
        return Err(node.required("devices")?.message(why));
    }
    if node.text_at("userns_mode")? == Some("host") {
        return Ok(());
    }
    let is_for_host = |item: &&Node| {
        let name = item.text().unwrap_or_default().to_ascii_uppercase();
        ["ALL", "NET_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_TIME"]
            .contains(&name.trim_start_matches("CAP_"))
    };
    if let Some(capability) = node.items_at("cap_add")?.iter().find(is_for_host) {
        return Err(capability.message(format_args!("has no effect, {REMEDY}, or leave it out")));
    }
    if node.text_at("network_mode")? == Some("host") {
        service.report.warn(
            node.required("network_mode")?,
            format_args!("ports below 1024 stay closed to it, {REMEDY}"),
        );
    }
    Ok(())
}

fn identity(service: &mut Service<'_>) -> Checked {
    let Service { name, node, names, project, .. } = *service;
    let id = |segment: &String| format!("{}/{segment}", project.id);
    service.edit(node).id.set(id(&names.segment));
    if !names.apps_before.is_empty() {
        service.edit(node).dependencies.extend(names.apps_before.iter().map(id));
    }
    service.label(SERVICE_LABEL, name);
    service.label(COMPOSE_DEFAULTS, service.defaults.name());
    // Many images listen on `$HOST` and `$PORT`, which Marathon would set to the agent's.
    service.label(ENV_PREFIX, "MARATHON_");
    for (label, values) in [
        (labels::SEARCH, names.search_order(project)),
        (labels::ALIASES, names.aliases.iter().map(String::as_str).collect()),
        (DNS_OWN_NAMES, names.own_names.iter().map(String::as_str).collect()),
        (LINKS, names.links.iter().map(String::as_str).collect()),
    ] {
        if !values.is_empty() {
            service.label(label, &values.join(","));
        }
    }
    service.report.keys(node, &format!("{KEYS} {}", options::keys()), IGNORED)
}

fn image(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    node.entries()?;
    let built = crate::builds::map(service)?;
    let name = built.as_deref().map_or_else(|| pulled_image(node), Ok)?;
    *service.container() = Container::of_image(name);
    match node.text_at("pull_policy")? {
        _ if built.is_some() => {}
        None | Some("missing" | "if_not_present") => {}
        Some("always") => service.container().docker.force_pull_image.set(true),
        Some(_) => service
            .report
            .warn(node.required("pull_policy")?, "is ignored: a missing image is pulled"),
    }
    if node.is_on("privileged")? {
        service.container().docker.privileged.set(true);
    }
    if node.is_on("tty")? {
        service.edit(node).tty.set(true);
    }
    let grace = node.parse_at("stop_grace_period", duration)?.unwrap_or(STOP_GRACE);
    service.edit(node).task_kill_grace_period_seconds.set(seconds(grace));
    Ok(())
}

fn pulled_image(service: &Node) -> Checked<&str> {
    let image = service.required("image")?;
    let name = image.text()?.trim();
    if name.is_empty()
        || name.ends_with(':')
        || name.starts_with('/')
        || name.contains(char::is_whitespace)
    {
        return Err(image.message(format_args!("{name:?} is not the name of an image")));
    }
    Ok(name)
}

/// Docker's option takes only the program, so the rest of an entry point goes before the command.
fn command(service: &mut Service<'_>) -> Checked {
    let (node, mut arguments) = (service.node, Vec::new());
    if let Some(entrypoint) = node.get("entrypoint") {
        let mut words = words(entrypoint, service.report)?.into_iter();
        service.parameter("entrypoint", &words.next().unwrap_or_default());
        arguments.extend(words);
    }
    if let Some(command) = node.get("command") {
        arguments.extend(words(command, service.report)?);
    }
    if !arguments.is_empty() {
        service.edit(node.get("command").unwrap_or(node)).args.set(arguments);
    }
    Ok(())
}

fn words(node: &Node, report: &mut Report) -> Checked<Vec<String>> {
    if let Content::List(items) = &node.content {
        return items.iter().map(|item| item.text().map(str::to_owned)).collect();
    }
    let words = node.parse(split)?;
    if let Some(word) = words.iter().find(|word| matches!(word.as_str(), "&&" | "||" | "|" | ">")) {
        report.warn(
            node,
            format_args!("no shell runs it, so {word} is an argument: use sh -c '...'"),
        );
    }
    Ok(words)
}

fn environment(service: &mut Service<'_>) -> Checked {
    let (node, outer) = (service.node, &service.project.variables);
    let mut all = read_files(service, "env_file")?;
    for (name, value) in node.entries_at("environment")? {
        if name.is_empty() {
            return Err(value.message("a variable has no name"));
        }
        let text = match value.is_null() {
            true => outer.get(name).map(String::as_str),
            false => Some(value.text()?),
        };
        match text {
            Some(text) => all.insert(name.clone(), text.to_owned()),
            None => all.remove(name),
        };
    }
    if !all.is_empty() {
        let all = all.into_iter().map(|(name, value)| (name, Variable::Text(value)));
        service.edit(node.get("environment").unwrap_or(node)).env.extend(all);
    }
    Ok(())
}

/// The variables of the files that `key` lists.
fn read_files(service: &mut Service<'_>, key: &str) -> Checked<Variables> {
    let (mut all, outer) = (Variables::new(), &service.project.variables);
    for item in service.node.items_at(key)? {
        let path = if item.is_map() { item.required("path")? } else { item };
        let file = path.resolve(path.text()?);
        if item.get("required").is_some() && !item.is_on("required")? && !file.exists() {
            continue;
        }
        let text = read_text(&file).map_err(|why| item.message(why))?;
        if item.word_at("format", &["raw"])?.is_some() {
            let lines = text.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
            let pairs = lines.filter_map(|line| line.split_once('='));
            all.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        } else {
            let warnings = variables::read_file(&shown(&file), &text, outer, &mut all)?;
            service.report.warnings.extend(warnings);
        }
    }
    Ok(all)
}

/// As in Swarm, `labels` are those of the containers and `deploy.labels` those of the service.
fn labels(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    let text = |value: &Node| {
        if value.is_null() { Ok(String::new()) } else { value.text().map(str::to_owned) }
    };
    let mut of_container = read_files(service, "label_file")?;
    for (name, value) in node.entries_at("labels")? {
        of_container.insert(name.clone(), text(value)?);
    }
    for (name, value) in of_container {
        service.parameter("label", &format!("{name}={value}"));
    }
    for (name, value) in node.entries_at("deploy.labels")? {
        if service.draft.labels.contains_key(name) {
            return Err(value.message("this label is set by `meros compose`"));
        }
        service.label(name, &text(value)?);
    }
    Ok(())
}
