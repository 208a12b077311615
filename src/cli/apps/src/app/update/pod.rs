//! Applies the options to a pod: it and one of its containers are written as an app, and the changes are moved back.

use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_draft::json::{items, text};
use serde_json::{Value, json};

use super::{Edit, Flags, Found};

/// Fields of an app, and where a pod has the same values.
const IN_POD: [(&str, &str); 12] = [
    ("instances", "/scaling/instances"),
    ("labels", "/labels"),
    ("upgradeStrategy", "/scheduling/upgrade"),
    ("backoffSeconds", "/scheduling/backoff/backoff"),
    ("backoffFactor", "/scheduling/backoff/backoffFactor"),
    ("global", "/global"),
    ("rollout", "/rollout"),
    ("routes", "/routes"),
    ("autoscale", "/autoscale"),
    ("placement", "/placement"),
    ("disruptionBudget", "/disruptionBudget"),
    ("priorityClass", "/priorityClass"),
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
const CONSTRAINT_PARTS: [&str; 3] = ["fieldName", "operator", "value"];

pub(super) fn edit(flags: &Flags, before: Found) -> Result<Edit, Failure> {
    let (mut pod, index) = (before.definition.clone(), chosen_container(flags, &before)?);
    let container = format!("/containers/{index}");
    let mut places = Vec::from_iter(IN_POD.map(|(field, place)| (field, place.to_owned())));
    places.extend(IN_CONTAINER.map(|(field, place)| (field, format!("{container}{place}"))));
    let mut app = as_app(&pod, index);
    if flags.container.is_some() {
        app["env"] = Value::Null;
        places.push(("env", format!("{container}/environment")));
    }
    for (field, place) in &places {
        pod.pointer(place).into_iter().for_each(|value| app[*field] = value.clone());
    }
    let mut draft = Draft::of(app);
    let absent = flags.apply(&mut draft)?;
    let changes = draft.changes();
    if changes.get("portDefinitions").is_some() {
        return Err(Failure::new(format!("--domain: {} has no such endpoint", before.id))
            .hint("add one to its definition, with \"hostPort\": 0"));
    }
    for (field, place) in &places {
        changes.get(*field).into_iter().for_each(|value| *at(&mut pod, place) = value.clone());
    }
    if let (Some(variables), None) = (changes.get("env"), &flags.container) {
        set_variables(&mut pod, variables);
    }
    if let Some(all) = changes.get("constraints") {
        let named =
            |it: &Value| Value::from_iter(CONSTRAINT_PARTS.into_iter().zip(items(it).cloned()));
        *at(&mut pod, CONSTRAINTS) = items(all).map(named).collect();
    }
    set_program(at(&mut pod, &container), &changes);
    places.extend([("env", "/environment".to_owned()), ("constraints", CONSTRAINTS.to_owned())]);
    let in_errors = format!("/containers({index})");
    places.iter_mut().for_each(|(_, place)| *place = place.replace(&container, &in_errors));
    Ok(Edit { before, draft, body: pod, places, login: None, absent })
}

/// Its place in `containers`. Any will do if no option is for a container.
fn chosen_container(flags: &Flags, pod: &Found) -> Result<usize, Failure> {
    let names = Vec::from_iter(items(&pod.definition["containers"]).map(|it| text(&it["name"])));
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

/// The fields that have another shape in an app. A variable that a container sets itself is null.
fn as_app(pod: &Value, index: usize) -> Value {
    let (containers, own) = (|| items(&pod["containers"]), &pod["containers"][index]);
    let mut variables = pod["environment"].as_object().cloned().unwrap_or_default();
    let overridden = containers().filter_map(|it| it["environment"].as_object()).flatten();
    variables.extend(overridden.map(|(name, _)| (name.clone(), Value::Null)));
    let constraints = items(&pod["scheduling"]["placement"]["constraints"]).map(|it| {
        Value::from_iter(CONSTRAINT_PARTS.iter().filter_map(|part| it.get(part).cloned()))
    });
    json!({
        "id": pod["id"],
        "env": variables,
        "constraints": Value::from_iter(constraints),
        "args": own["exec"]["command"]["argv"],
        "container": {
            "docker": {"image": own["image"]["id"]},
            // Options ask whether a new instance can start beside the old one.
            "volumes": pod["volumes"],
            "portMappings": Value::from_iter(containers().flat_map(|it| items(&it["endpoints"])).cloned()),
        },
    })
}

/// A variable that was set or removed is so for all containers: their own values would hide the pod's.
fn set_variables(pod: &mut Value, variables: &Value) {
    let is_untouched = |name: &str| variables.get(name).is_some_and(Value::is_null);
    let kept = variables.as_object().into_iter().flatten().filter_map(|(name, value)| {
        let value = if value.is_null() { pod["environment"].get(name)? } else { value };
        Some((name.clone(), value.clone()))
    });
    pod["environment"] = kept.collect();
    let containers = pod["containers"].as_array_mut().into_iter().flatten();
    for own in containers.filter_map(|it| it.get_mut("environment")?.as_object_mut()) {
        own.retain(|name, _| is_untouched(name));
    }
}

/// Moves a new image or command to `container`.
fn set_program(container: &mut Value, changes: &Value) {
    let docker = &changes["container"]["docker"];
    if docker["image"].is_string() {
        container["image"]["kind"] = "DOCKER".into();
        container["image"]["id"] = docker["image"].clone();
    }
    if let Some(always) = docker.get("forcePullImage") {
        container["image"]["forcePull"] = always.clone();
    }
    match (changes.get("cmd"), changes.get("args")) {
        (Some(line), _) => container["exec"]["command"] = json!({"shell": line}),
        (None, Some(words)) if words[0].is_null() => container["exec"] = Value::Null,
        (None, Some(words)) => container["exec"]["command"] = json!({"argv": words}),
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
