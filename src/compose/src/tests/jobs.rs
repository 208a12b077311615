//! Services that end, and the choice of services.

use serde_json::json;

use super::{Mapped, map, map_for};
use crate::{Deployed, Selection};

const WAITS: &str = "b: {image: x, depends_on: {a: {condition: service_completed_successfully}}}";

fn project(services: &str) -> Mapped {
    map(&[("c.yaml", format!("name: s\nservices: {{{services}}}").as_bytes())])
}

/// Those of the apps, and then those of the jobs.
fn ids(mapped: &Mapped) -> String {
    assert!(!mapped.findings.contains("error: "), "{}", mapped.findings);
    Vec::from_iter(mapped.members().iter().map(|it| it.id())).join(" ")
}

#[test]
fn a_service_is_a_job_only_if_its_file_says_that_it_ends() {
    for (keys, other, wanted) in [
        ("", "", "/s/a"),
        ("restart: on-failure", "", "/s/a"),
        ("", WAITS, "/s/b s.a"),
        ("deploy: {mode: global-job}", "", "s.a"),
        ("restart: no", "", "s.a"),
        ("deploy: {restart_policy: {condition: none}}, expose: []", "", "s.a"),
        ("restart: no, expose: [1]", "", "/s/a"),
        ("restart: no, healthcheck: {test: x}", "", "/s/a"),
        ("restart: no", "b: {image: x, depends_on: [a], profiles: [p]}", "/s/a"),
    ] {
        assert_eq!(ids(&project(&format!("a: {{image: x, {keys}}}, {other}"))), wanted, "{keys}");
    }
    let mut without_batch = Deployed::default();
    without_batch.runs_jobs = false;
    let files = [("c.yaml", &b"name: s\nservices: {a: {image: x, restart: no}}"[..])];
    assert_eq!(ids(&map_for(&files, &Selection::default(), &without_batch)), "/s/a");
}

#[test]
fn a_job_has_its_service_s_container_and_looks_up_the_names_of_apps() {
    let keys = "command: migrate up, environment: [HOST=db], volumes: ['/a:/b:ro'], mem_limit: 1g";
    let mapped = project(&format!("a: {{image: x, {keys}}}, {WAITS}"));
    let search = |value| json!({"key": "dns-search", "value": value});
    let wanted = json!({
        "id": "s.a",
        "labels": {"MEROS_COMPOSE_SERVICE": "a", "MEROS_ENV_PREFIX": "MARATHON_"},
        "task": {
            "args": ["migrate", "up"], "env": {"HOST": "db"}, "cpus": 0.1, "mem": 128.0, "constraints": [],
            "resourceLimits": {"cpus": "unlimited", "mem": 1024.0}, "killGraceSeconds": 10,
            "docker": {
                "image": "x", "network": "bridge",
                "volumes": [{"containerPath": "/b", "hostPath": "/a", "mode": "RO"}],
                "parameters": [search("s_default.marathon.meros.internal"), search("marathon.meros.internal")],
            },
        },
        "completions": 1, "everyAgent": false, "overlap": "forbid", "historyLimit": 10,
        "retry": {"limit": 0, "delaySeconds": 5.0, "factor": 1},
    });
    assert_eq!(json!(mapped.jobs), json!([wanted]));
    mapped.assert_has("/dependencies", &json!(null));
}

#[test]
fn the_restart_policy_and_the_mode_give_a_job_s_retries_and_tasks() {
    for (keys, pointer, wanted) in [
        ("restart: on-failure", "/retry/limit", json!(3)),
        ("restart: 'on-failure:7'", "/retry/limit", json!(7)),
        ("deploy: {mode: replicated-job}", "/retry/limit", json!(3)),
        ("deploy: {restart_policy: {max_attempts: 2, delay: 1s}}", "/retry/limit", json!(2)),
        ("deploy: {mode: replicated-job, replicas: 4}", "/completions", json!(4)),
        ("deploy: {mode: global-job}", "/everyAgent", json!(true)),
        ("network_mode: none", "/task/docker/network", json!("none")),
    ] {
        let mapped = project(&format!("a: {{image: x, {keys}}}, {WAITS}"));
        assert_eq!(json!(mapped.jobs[0]).pointer(pointer), Some(&wanted), "{keys}");
    }
    project(&format!("a: {{image: x, links: [b]}}, {WAITS}")).assert_says("error", "form a cycle");
}

#[test]
fn steps_of_pre_start_are_jobs_with_parts_of_their_service() {
    let steps = "[{command: one, environment: [L=2]}, {image: y}]";
    let mapped = project(&format!(
        "a: {{image: x, user: u, command: c, environment: {{K: 1, L: 1}}, ports: [1], pre_start: {steps}}}"
    ));
    assert_eq!(ids(&mapped), "/s/a s.a-pre-start-1 s.a-pre-start-2");
    let [one, two] = [0, 1].map(|at| &mapped.jobs[at].task);
    assert_eq!(json!((&one.args, &one.env)), json!([["one"], {"K": "1", "L": "2"}]));
    assert_eq!(json!(one.docker.parameters[0]), json!({"key": "user", "value": "u"}));
    assert_eq!((two.args.given(), two.docker.image.text()), (None, Some("y")));
    assert_eq!(*two.docker.parameters[0].key, "dns-search");
    project("a: {image: x, pre_start: [{}]}, a-pre-start-1: {image: x}")
        .assert_says("error", "which exists");
}

#[test]
fn named_services_bring_their_dependencies_and_activate_their_profiles() {
    let text = format!(
        "name: s\nservices: {{a: {{image: x}}, {WAITS}, broken: {{build: .}}, tool: {{image: x, profiles: [p]}}}}"
    );
    let select = |name: &str, skips_dependencies| {
        let selection = Selection { services: vec![name.to_owned()], skips_dependencies };
        map_for(&[("c.yaml", text.as_bytes())], &selection, &Deployed::default())
    };
    assert_eq!(ids(&select("b", false)), "/s/b s.a");
    assert_eq!(ids(&select("b", true)), "/s/b");
    assert_eq!(ids(&select("tool", false)), "/s/tool");
    select("tools", false).assert_says("error", "nor a service of c.yaml; did you mean 'tool'?");
}

#[test]
fn the_task_s_user_of_apps_and_jobs_is_apart_from_that_in_the_container() {
    let users = "image: x, user: u, x-meros-task-user: alice";
    let mapped = project(&format!(
        "a: {{{users}, ports: [1]}}, b: {{{users}, deploy: {{mode: replicated-job}}}}"
    ));
    let (app, job) = (&mapped.apps[0], &mapped.jobs[0].task);
    assert_eq!((app.user.text(), job.user.text()), (Some("alice"), Some("alice")));
    assert_eq!(json!(job.docker.parameters[0]), json!({"key": "user", "value": "u"}));
}
