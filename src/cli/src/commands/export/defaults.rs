//! Leaves out of a definition what the server fills in again.
//!
//! For apps and jobs these are guesses, which the caller has the server confirm. Sizes always stay, since their defaults
//! are a namespace's setting.

use meros_api::workload::own_fields::OwnField;
use meros_draft::json::{items, text};
use meros_objects::Kind;
use meros_proto::labels::{FORMER_ROUTES, IMAGE};
use serde_json::{Value, json};

/// Of an app or pod, from the shortest to the complete one.
pub(super) fn forms_of_app(definition: Value) -> Vec<Value> {
    let mut complete = without(definition, &["version", "versionInfo"]);
    // Marathon writes these itself, and another cluster has other digests of images.
    if let Some(labels) = complete.get_mut("labels").and_then(Value::as_object_mut) {
        labels.retain(|name, _| name != IMAGE && name != FORMER_ROUTES);
    }
    let short = shortened(complete.clone(), &of_apps());
    let shorter = shortened(short.clone(), &by_surroundings(&complete));
    vec![with_fields(shorter.clone()), shorter, short, complete]
}

pub(super) fn forms_of_job(definition: Value) -> Vec<Value> {
    let complete = without(definition, &["status"]);
    vec![shortened(complete.clone(), &of_jobs()), complete]
}

pub(super) fn shorten_spec(kind: Kind, spec: Value) -> Value {
    let mut short = shortened(spec, &json!({"mode": "auto"}));
    let Ok(meaning) = (kind.normalize)(short.clone()) else { return short };
    for field in meaning.as_object().into_iter().flat_map(|it| it.keys()) {
        let shorter = without(short.clone(), &[field]);
        if (kind.normalize)(shorter.clone()).as_ref() == Ok(&meaning) {
            short = shorter;
        }
    }
    short
}

fn of_apps() -> Value {
    let check = json!({
        "delaySeconds": 15, "gracePeriodSeconds": 300, "intervalSeconds": 60, "ipProtocol": "IPv4",
        "maxConsecutiveFailures": 3, "timeoutSeconds": 20,
    });
    json!({
        "backoffFactor": 1.15, "backoffSeconds": 1, "maxLaunchDelaySeconds": 300, "executor": "", "gpus": 0,
        "killSelection": "YOUNGEST_FIRST", "labels": {}, "requirePorts": false,
        "healthChecks": [check],
        "portDefinitions": [{"protocol": "tcp"}],
        "container": {
            "type": "DOCKER",
            "docker": {"forcePullImage": false, "parameters": [], "privileged": false},
            "portMappings": [{"protocol": "tcp", "labels": {}}],
            "volumes": [{"external": {"options": {}, "shared": false}}],
        },
        "containers": [{"resources": {"gpus": 0}, "healthCheck": check, "volumeMounts": [{"readOnly": false}]}],
        "scheduling": {
            "backoff": {"backoff": 1, "backoffFactor": 1.15, "maxLaunchDelay": 300},
            "killSelection": "YOUNGEST_FIRST", "placement": {},
        },
    })
}

/// The defaults that depend on its volumes, its namespace or Marathon's flags.
fn by_surroundings(app: &Value) -> Value {
    let mut volumes = items(&app["container"]["volumes"]).chain(items(&app["volumes"]));
    let (upgrade, unreachable) =
        match volumes.any(|it| it["external"].is_object() || it["persistent"].is_object()) {
            true => {
                (json!({"maximumOverCapacity": 0, "minimumHealthCapacity": 0.5}), json!("disabled"))
            }
            false => (
                json!({"maximumOverCapacity": 1, "minimumHealthCapacity": 1}),
                json!({"expungeAfterSeconds": 0, "inactiveAfterSeconds": 0}),
            ),
        };
    // A part of a strategy would have other defaults than the whole.
    let if_whole = |path, default: &Value| app.pointer(path).filter(|it| *it == default);
    // A new app with an image would get a network of its own.
    let has_image = app["container"]["docker"].is_object()
        || items(&app["containers"]).any(|container| container["image"].is_object());
    json!({
        "role": "*", "disk": 0,
        "networks": if_whole("/networks", &json!([{"mode": "host"}])).filter(|_| !has_image),
        "upgradeStrategy": if_whole("/upgradeStrategy", &upgrade),
        "unreachableStrategy": if_whole("/unreachableStrategy", &unreachable),
        "container": {"volumes": []},
        "containers": [{"resources": {"disk": 0}}],
        "executorResources": app.get("containers").and(if_whole("/executorResources", &json!({"cpus": 0.1, "disk": 10, "mem": 32}))),
        "scheduling": {
            "upgrade": if_whole("/scheduling/upgrade", &upgrade),
            "unreachableStrategy": if_whole("/scheduling/unreachableStrategy", &unreachable),
        },
    })
}

fn of_jobs() -> Value {
    let task = json!({
        "args": [], "constraints": [], "disk": 0, "env": {}, "fetch": [], "shell": true,
        "docker": {"forcePullImage": false, "parameters": [], "privileged": false, "volumes": []},
    });
    json!({
        "api": "native", "completions": 1, "description": "", "everyAgent": false, "historyLimit": 100, "labels": {},
        "overlap": "allow", "priority": 0, "schedules": [], "softError": false, "successExitCodes": [], "suspended": false,
        "unreachableSeconds": 600, "task": task,
        "after": {"jobs": [], "need": "all", "on": "success"},
        "notify": {"mail": [], "on": ["failed", "suspended"], "webhooks": []},
        "retry": {
            "countLost": false, "delaySeconds": 10, "factor": 2, "jitter": 0.1, "limit": 0, "maxDelaySeconds": 360,
            "notOnExitCodes": [],
        },
    })
}

/// The only item of a list in `defaults` has those of each item.
fn shortened(value: Value, defaults: &Value) -> Value {
    match value {
        Value::Array(items) => {
            items.into_iter().map(|item| shortened(item, &defaults[0])).collect()
        }
        Value::Object(fields) if defaults.is_object() => {
            let kept = fields
                .into_iter()
                .filter(|(name, value)| *value != defaults[name])
                .filter_map(|(name, value)| {
                    let short = shortened(value, &defaults[&name]);
                    (short != json!({}) || defaults[&name].is_null()).then_some((name, short))
                });
            kept.collect()
        }
        other => other,
    }
}

fn without(mut value: Value, names: &[&str]) -> Value {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
    value
}

fn with_fields(mut app: Value) -> Value {
    for field in OwnField::ALL.into_iter().filter(|field| !field.is_text()) {
        let (field, label) = (field.name(), field.label());
        if let Ok(value) = serde_json::from_str(text(&app["labels"][label])) {
            app[field] = value;
            app["labels"] = without(app["labels"].take(), &[label]);
        }
    }
    shortened(app, &json!({"labels": {}}))
}
