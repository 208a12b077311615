//! Applies the options to a pod: it and one of its containers are written as an app, and the changes are moved back.

use std::collections::BTreeMap;

use meros_api::workload::own_fields::OwnField;
use meros_api::workload::{App, Endpoint, Pod, PodConstraint, PodContainer, Port, Variable};
use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_proto::labels::PRIVATE;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Edit, Flags, Found};

/// Marathon's fields of an app, and where a pod has the same values.
const IN_POD: [(&str, &str); 5] = [
    ("instances", "/scaling/instances"),
    ("labels", "/labels"),
    ("upgradeStrategy", "/scheduling/upgrade"),
    ("backoffSeconds", "/scheduling/backoff/backoff"),
    ("backoffFactor", "/scheduling/backoff/backoffFactor"),
];

/// The same for a container of a pod.
const IN_CONTAINER: [(&str, &str); 7] = [
    ("cpus", "/resources/cpus"),
    ("mem", "/resources/mem"),
    ("disk", "/resources/disk"),
    ("resourceLimits", "/resourceLimits"),
    ("tty", "/tty"),
    ("user", "/user"),
    ("taskKillGracePeriodSeconds", "/lifecycle/killGracePeriodSeconds"),
];

const CONSTRAINTS: &str = "/scheduling/placement/constraints";

/// Stands for a value that no option has changed. No secret has an empty name.
const OVERRIDDEN: Variable = Variable::Secret { secret: String::new() };

pub(super) fn edit(flags: &Flags, before: Found) -> Result<Edit, Failure> {
    let (mut pod, stored): (_, Pod) = (before.definition.clone(), read(&before.definition)?);
    let index = chosen_container(flags, &stored)?;
    let container = format!("/containers/{index}");
    let mut places = Vec::from_iter(IN_POD.map(|(field, place)| (field, place.to_owned())));
    places.extend(OwnField::ALL.map(|field| (field.name(), format!("/{}", field.name()))));
    places.extend(IN_CONTAINER.map(|(field, place)| (field, format!("{container}{place}"))));
    let mut app = as_app(&stored, index);
    if flags.container.is_some() {
        app.env.unset();
        places.push(("env", format!("{container}/environment")));
    }
    let mut app = json!(app);
    for (field, place) in &places {
        pod.pointer(place).into_iter().for_each(|value| app[*field] = value.clone());
    }
    let mut draft = Draft::of(&app)?;
    let endpoints = draft.container.port_mappings.clone();
    let absent = flags.apply(&mut draft)?;
    if draft.container.port_mappings != endpoints {
        return Err(Failure::new("--domain-open-port can't change a pod")
            .hint(format!("give its endpoint the label {PRIVATE}, with true or false")));
    }
    let changes = draft.changes();
    let changed: App = read(&changes)?;
    if changed.port_definitions.is_given() {
        return Err(Failure::new(format!("--domain: {} has no such endpoint", before.id))
            .hint("add one to its definition, with \"hostPort\": 0"));
    }
    for (field, place) in &places {
        changes.get(*field).into_iter().for_each(|value| *at(&mut pod, place) = value.clone());
    }
    let mut pod: Pod = read(&pod)?;
    if changes.get("env").is_some() && flags.container.is_none() {
        set_variables(&mut pod, &changed.env);
    }
    if changes.get("constraints").is_some() {
        let all = changed.constraints.iter().map(|parts| as_pod_constraint(parts));
        pod.scheduling.placement.constraints.set(Vec::from_iter(all));
    }
    set_program(&mut pod.containers[index], &changed);
    places.extend([("env", "/environment".to_owned()), ("constraints", CONSTRAINTS.to_owned())]);
    let in_errors = format!("/containers({index})");
    places.iter_mut().for_each(|(_, place)| *place = place.replace(&container, &in_errors));
    Ok(Edit { before, draft, body: json!(pod), places, login: None, absent })
}

fn read<T: DeserializeOwned>(definition: &Value) -> Result<T, Failure> {
    T::deserialize(definition)
        .map_err(|error| Failure::new(format!("the pod's definition: {error}")))
}

/// Its place in `containers`. Any will do if no option is for a container.
fn chosen_container(flags: &Flags, pod: &Pod) -> Result<usize, Failure> {
    let names = Vec::from_iter(pod.containers.iter().map(|it| it.name.as_str()));
    let (id, all) = (&pod.id, names.join(", "));
    match (&flags.container, flags.typed.for_container()) {
        (Some(name), _) => names.iter().position(|it| it == name).ok_or_else(|| {
            Failure::new(format!("{id} has no container {name}")).hint(format!("it has {all}"))
        }),
        (None, Some(option)) if names.len() > 1 => {
            Err(Failure::new(format!("{option} is for one container, and {id} has {all}"))
                .hint(format!("choose one: `meros app update {id} --container NAME`")))
        }
        (None, _) => Ok(0),
    }
}

/// The fields that have another shape in an app. A variable that a container sets itself is [`OVERRIDDEN`].
fn as_app(pod: &Pod, index: usize) -> App {
    let (mut app, own) = (App { id: pod.id.clone(), ..App::default() }, &pod.containers[index]);
    let of_containers = pod.containers.iter().flat_map(|it| it.environment.keys());
    app.env.extend((*pod.environment).clone());
    app.env.extend(of_containers.map(|name| (name.clone(), OVERRIDDEN)));
    let constraints = pod.scheduling.placement.constraints.iter().map(|it| {
        let parts = [&it.field_name, &it.operator, &it.value];
        parts.into_iter().filter_map(|part| part.given().cloned()).collect()
    });
    app.constraints.extend(constraints);
    app.args = own.exec.command.argv.clone();
    app.container.docker.image = own.image.id.clone();
    // Options ask whether a new instance can start beside the old one.
    app.container.volumes = pod.volumes.clone();
    let endpoints = pod.containers.iter().flat_map(|it| it.endpoints.iter());
    app.container.port_mappings.extend(endpoints.map(as_mapping));
    app
}

fn as_mapping(endpoint: &Endpoint) -> Port {
    let Endpoint { name, container_port, host_port, protocol, labels, .. } = endpoint.clone();
    Port {
        name,
        container_port,
        host_port,
        labels,
        protocol: protocol.join(",").into(),
        ..Port::default()
    }
}

fn as_pod_constraint(parts: &[String]) -> PodConstraint {
    let mut constraint = PodConstraint::default();
    constraint.field_name.set_if_some(parts.first());
    constraint.operator.set_if_some(parts.get(1));
    constraint.value.set_if_some(parts.get(2));
    constraint
}

/// A variable that was set or removed is so for all containers: their own values would hide the pod's.
fn set_variables(pod: &mut Pod, variables: &BTreeMap<String, Variable>) {
    let kept = variables.iter().filter_map(|(name, value)| {
        let value = if *value == OVERRIDDEN { pod.environment.get(name)? } else { value };
        Some((name.clone(), value.clone()))
    });
    pod.environment = BTreeMap::from_iter(kept).into();
    for own in pod.containers.iter_mut().filter_map(|it| it.environment.given_mut()) {
        own.retain(|name, _| variables.get(name) == Some(&OVERRIDDEN));
    }
}

/// Moves a new image or command to `container`.
fn set_program(container: &mut PodContainer, changed: &App) {
    let docker = &changed.container.docker;
    if let Some(image) = docker.image.text() {
        container.image.kind.set("DOCKER");
        container.image.id.set(image);
    }
    if let Some(always) = docker.force_pull_image.given() {
        container.image.force_pull.set(*always);
    }
    match (changed.cmd.text(), changed.args.given()) {
        (Some(line), _) => {
            container.exec.command.unset();
            container.exec.command.shell.set(line);
        }
        (None, Some(words)) if words.is_empty() => container.exec.set_null(),
        (None, Some(words)) => {
            container.exec.command.unset();
            container.exec.command.argv.set(words.clone());
        }
        (None, None) => {}
    }
}

/// What is at `place`, with the objects on the way to it created.
fn at<'a>(pod: &'a mut Value, place: &str) -> &'a mut Value {
    place.split('/').skip(1).fold(pod, |value, part| match part.parse::<usize>() {
        Ok(index) => &mut value[index],
        Err(_) => &mut value[part],
    })
}
