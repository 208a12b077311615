//! Property tests of job JSON.

use meros_plugin_api::Plugins;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::{Index, select};
use serde_json::{Value, json};

use crate::{Server, examples};

/// The reference: a field of the native API, its default, and the values that it takes.
type Rule = (&'static str, Option<f64>, fn(f64) -> bool);
const RULES: [Rule; 8] = [
    ("/task/cpus", Some(0.1), |n| (0.001..=1e6).contains(&n)),
    ("/task/mem", Some(128.0), |n| (1.0..=1e9).contains(&n)),
    ("/task/timeLimitSeconds", None, |n| (0.001..=3e9).contains(&n)),
    ("/completions", Some(1.0), |n| n.fract() == 0.0 && (1.0..=1e9).contains(&n)),
    ("/parallelism", None, |n| n.fract() == 0.0 && (1.0..=1e9).contains(&n)),
    ("/historyLimit", Some(100.0), |n| n.fract() == 0.0 && (1.0..=1e4).contains(&n)),
    ("/retry/factor", Some(2.0), |n| (1.0..=100.0).contains(&n)),
    ("/retry/jitter", Some(0.1), |n| (0.0..=1.0).contains(&n)),
];

fn any_value() -> impl Strategy<Value = Value> {
    let edges = json!([
        null,
        true,
        "",
        "1",
        [],
        {},
        [null],
        -1,
        0,
        0.0005,
        1.0,
        1e4,
        1e9,
        5e9,
        1e300,
        u64::MAX
    ]);
    prop_oneof![
        select(edges.as_array().unwrap().clone()),
        (0..300).prop_map(|n| json!(f64::from(n) / 2.0)),
        ".{0,9}".prop_map(Value::from)
    ]
}

/// The pointers to all values inside `value`.
fn pointers(value: &Value) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), value));
    let items = value
        .as_array()
        .into_iter()
        .flatten()
        .enumerate()
        .map(|(at, value)| (at.to_string(), value));
    fields
        .chain(items)
        .flat_map(|(key, value)| {
            pointers(value)
                .into_iter()
                .chain([String::new()])
                .map(move |rest| format!("/{key}{rest}"))
        })
        .collect()
}

#[test]
fn native_jobs_are_accepted_and_completed_as_the_reference_says() {
    let server = Server::start(Plugins::default());
    let check = |fields: Vec<(Rule, Value)>| {
        let mut job = json!({"task": {"cmd": "x"}});
        for ((path, ..), value) in fields {
            *path.split('/').skip(1).fold(&mut job, |parent, key| &mut parent[key]) = value;
        }
        let given = |path| job.pointer(path).filter(|value| !value.is_null());
        let wrong: Vec<_> = RULES
            .iter()
            .filter(|(path, _, takes)| {
                given(path).is_some_and(|it| !it.as_f64().is_some_and(takes))
            })
            .collect();
        let (status, answer) = server.call("PUT /v1/batch/jobs/a", &job);
        if !wrong.is_empty() {
            prop_assert!(
                status == 422 && wrong.iter().any(|rule| answer["details"][0]["path"] == rule.0),
                "{answer}"
            );
            return Ok(());
        }
        for (path, default, _) in RULES {
            prop_assert_eq!(
                answer.pointer(path).and_then(Value::as_f64),
                given(path).map_or(default, Value::as_f64)
            );
        }
        prop_assert_eq!(server.call("PUT /v1/batch/jobs/a", &answer), (200, answer));
        Ok(())
    };
    proptest!(|(fields in vec((select(RULES.to_vec()), any_value()), 1..3))| check(fields)?);
}

#[test]
fn a_job_with_any_value_in_any_place_is_refused_without_effect_or_can_be_started() {
    let server = Server::start(Plugins::default());
    for (request, example) in examples() {
        let check = |place: Index, value| {
            let mut job = example.clone();
            *job.pointer_mut(place.get::<String>(&pointers(&example))).unwrap() = value;
            let (status, answer) = server.call(request, &job);
            let stored = server.get("/v1/batch/jobs");
            let Some(id) = stored["jobs"][0]["id"].as_str() else {
                prop_assert!(matches!(status, 400 | 422), "{status} {answer}");
                return Ok(());
            };
            let path = format!("/v1/batch/jobs/{}", id.replace(' ', "%20").replace('#', "%23"));
            let started = server.call(&format!("POST {path}/runs"), &json!({})).0;
            let deleted = server.call(&format!("DELETE {path}?force=true"), &Value::Null).0;
            // A Chronos job without a schedule has started by itself.
            prop_assert!(
                matches!((status, started, deleted), (201 | 204, 201 | 409, 204)),
                "{job}"
            );
            Ok(())
        };
        proptest!(|(place in any::<Index>(), value in any_value())| check(place, value)?);
    }
}

#[test]
fn a_job_stays_suspended_unless_its_definition_says_otherwise() {
    let server = Server::start(Plugins::default());
    let mut job = json!({"id": "a", "task": {"cmd": "x"}});
    server.call("PUT /v1/batch/jobs/a", &job);
    server.call("POST /v1/batch/jobs/a/suspend", &json!({}));
    assert_eq!(server.call("POST /v1/batch/preview", &job).1["changes"], json!([]));
    assert_eq!(server.call("PUT /v1/batch/jobs/a", &job).1["suspended"], true);
    job["suspended"] = json!(false);
    assert_ne!(server.call("POST /v1/batch/preview", &job).1["changes"], json!([]));
    assert_eq!(server.call("PUT /v1/batch/jobs/a", &job).1["suspended"], false);
}

#[test]
fn resource_limits_are_shown_as_they_were_sent() {
    let server = Server::start(Plugins::default());
    let put = |limits: &Value| {
        server
            .call("PUT /v1/batch/jobs/a", &json!({"task": {"cmd": "x", "resourceLimits": limits}}))
    };
    let limits = json!({"cpus": "unlimited", "mem": 512});
    assert_eq!(put(&limits).1["task"]["resourceLimits"], limits);
    for (key, value) in
        [("cpus", json!("all")), ("cpus", json!(-1)), ("mem", json!(64)), ("disk", json!(1))]
    {
        let (status, answer) = put(&json!({key: value}));
        let path = format!("/task/resourceLimits/{key}");
        assert_eq!((status, &answer["details"][0]["path"]), (422, &json!(path)));
    }
}

#[test]
fn the_networks_of_a_metronome_job_become_those_of_its_container() {
    let server = Server::start(Plugins::default());
    let post = |id: &str, networks: Value| {
        let run =
            json!({"cpus": 1, "mem": 32, "ucr": {"image": {"id": "x"}}, "networks": networks});
        server.call("POST /v1/jobs", &json!({"id": id, "run": run})).0
    };
    let named = |name: &str| json!({"mode": "container", "name": name});
    assert_eq!(post("a", json!([named("red"), named("blue")])), 201);
    let stored = server.get("/v1/batch/jobs/a");
    assert_eq!(stored["task"]["docker"]["networks"], json!(["red", "blue"]));
    assert_eq!(post("b", json!([named("red"), {"mode": "host"}])), 422);
    assert_eq!(post("c", json!([named("red"), named("red")])), 422);
}
