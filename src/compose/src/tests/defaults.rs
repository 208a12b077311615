//! Whose defaults a service has.

use serde_json::{Value, json};

use super::{Mapped, map, map_for};
use crate::{Deployed, Selection};

/// Maps a file in a cluster whose app of the service `a` has the label `defaults`, or none.
fn update(text: &str, defaults: Option<&str>) -> Mapped {
    let labels = [("MEROS_COMPOSE_SERVICE", Some("a")), ("MEROS_COMPOSE_DEFAULTS", defaults)];
    let app =
        json!({"labels": Value::from_iter(labels.into_iter().filter(|label| label.1.is_some()))});
    map_for(
        &[("c.yaml", text.as_bytes())],
        &Selection::default(),
        &super::deployed_as([&app].into_iter()),
    )
}

#[test]
fn a_stack_file_is_recognised_by_its_name_or_by_keys_of_swarm() {
    for (file, more, wanted) in [
        ("c.yaml", "}", "compose"),
        ("full-stack.yaml", ", b: {image: x, deploy: {replicas: 2, placement: {}}}}", "compose"),
        ("c.yaml", ", b: {image: x, deploy: {mode: replicated-job}}}", "compose"),
        ("c.yaml", ", b: {image: x, deploy: {mode: global}}}", "swarm"),
        ("docker-stack.yaml", "}", "swarm"),
        ("c.yaml", ", b: {image: x, deploy: {endpoint_mode: vip}}}", "swarm"),
        ("c.yaml", "}\nnetworks: {n: {driver: overlay}}", "swarm"),
        ("stack.yaml", "}\nx-meros-defaults: compose", "compose"),
    ] {
        let text = format!("services: {{a: {{image: x}}{more}");
        map(&[(file, text.as_bytes())])
            .assert_has("/labels/MEROS_COMPOSE_DEFAULTS", &json!(wanted));
    }
}

#[test]
fn compose_and_swarm_differ_in_restarts_and_in_what_a_failing_check_does() {
    let check = "healthcheck: {test: x, interval: 10s, retries: 4}";
    for (keys, pointer, of_compose, of_swarm) in [
        ("", "/taskKillGracePeriodSeconds", json!(10), json!(10)),
        ("", "/backoffSeconds", Value::Null, json!(5)),
        ("", "/maxLaunchDelaySeconds", json!(60), Value::Null),
        ("", "/labels/MEROS_RESTART", json!("never"), Value::Null),
        ("", "/labels/MEROS_IMAGE_HEALTHCHECK", json!("kill=false"), json!("true")),
        ("expose: [1]", "/labels/MEROS_RESTART", json!("never"), Value::Null),
        (
            "deploy: {restart_policy: {delay: 1s}}",
            "/labels/MEROS_RESTART",
            Value::Null,
            Value::Null,
        ),
        ("restart: always", "/labels/MEROS_RESTART", Value::Null, Value::Null),
        ("restart: on-failure", "/labels/MEROS_RESTART", json!("on-failure"), json!("on-failure")),
        (check, "/healthChecks/0/maxConsecutiveFailures", json!(0), json!(4)),
        (check, "/healthChecks/0/gracePeriodSeconds", json!(40), json!(10)),
    ] {
        let text = format!("services: {{a: {{image: x, {keys}}}}}");
        map(&[("c.yaml", text.as_bytes())]).assert_has(pointer, &of_compose);
        map(&[("stack.yaml", text.as_bytes())]).assert_has(pointer, &of_swarm);
    }
}

#[test]
fn a_deployed_service_keeps_its_defaults_unless_its_own_keys_or_the_file_choose() {
    let (plain, marked) = ("{image: x}", "{image: x, deploy: {endpoint_mode: vip}}");
    for (a, top, had, wanted) in [
        (plain, "", Some("compose"), Some("compose")),
        (marked, "", Some("compose"), Some("swarm")),
        (plain, "x-meros-defaults: compose", None, Some("compose")),
    ] {
        let text = format!("services: {{a: {a}, b: {marked}}}\n{top}");
        update(&text, had).assert_has("/labels/MEROS_COMPOSE_DEFAULTS", &json!(wanted));
    }
}

#[test]
fn a_service_without_the_label_is_not_restarted_until_the_file_chooses() {
    for service in ["{image: x}", "{image: x, deploy: {endpoint_mode: vip}}"] {
        let mapped = update(&format!("services: {{a: {service}}}"), None);
        assert!(mapped.findings.contains("set `x-meros-defaults: compose`"), "{service}");
        assert_eq!(mapped.apps, [], "{service}");
    }
}

#[test]
fn a_service_keeps_configs_in_its_definition_if_it_has_them_there() {
    let text = b"services: {a: {image: x, configs: [c]}}\nconfigs: {c: {content: hi}}";
    let app_in = |deployed: &Deployed| {
        map_for(&[("c.yaml", text)], &Selection::default(), deployed).group["apps"][0].clone()
    };
    let mut without_objects = Deployed::default();
    without_objects.stores_configs = false;
    let first = app_in(&without_objects);
    assert_eq!(
        (&first["fetch"][0]["uri"], &first["secrets"]),
        (&json!("data:;base64,aGk="), &Value::Null)
    );
    assert_eq!(app_in(&super::deployed_as([&first].into_iter())), first);
    assert!(!app_in(&Deployed::default()).to_string().contains("aGk="));
}

#[test]
fn labels_for_a_proxy_do_not_make_other_services_restart() {
    let text = b"services: {seed: {image: x}, web: {image: x, deploy: {labels: {a: b}}}}";
    let mapped = map(&[("c.yaml", text)]);
    mapped.assert_has("/labels/MEROS_RESTART", &json!("never"));
    assert_eq!(mapped.apps[1].labels.of("MEROS_COMPOSE_DEFAULTS"), Some("swarm"));
}

#[test]
fn a_new_server_that_writes_to_no_mount_starts_first() {
    for (keys, deployed_with, wanted) in [
        ("ports: ['8000:80']", None, 1),
        ("expose: [80], volumes: ['/etc/site:/site:ro']", None, 1),
        ("expose: [80], volumes: ['/srv/data:/data']", None, 0),
        ("expose: [80], network_mode: host", None, 0),
        ("restart: always", None, 0),
        ("expose: [80]", Some(0), 0),
        ("expose: [80]", Some(1), 1),
    ] {
        let labels = json!({"MEROS_COMPOSE_SERVICE": "a", "MEROS_COMPOSE_DEFAULTS": "compose"});
        let app = deployed_with.map(
            |share| json!({"labels": labels, "upgradeStrategy": {"maximumOverCapacity": share}}),
        );
        let text = format!("services: {{a: {{image: x, {keys}}}}}");
        map_for(
            &[("c.yaml", text.as_bytes())],
            &Selection::default(),
            &super::deployed_as(app.iter()),
        )
        .assert_has("/upgradeStrategy/maximumOverCapacity", &json!(wanted));
    }
}

#[test]
fn the_retries_of_a_check_reach_the_agent_unless_that_would_restart_the_service() {
    let text = b"services: {a: {image: x, healthcheck: {test: ping, retries: 10}}}";
    let label = "/labels/MEROS_IMAGE_HEALTHCHECK";
    let mut app = map(&[("c.yaml", text)]).apps.remove(0);
    for wanted in [json!("retries=10"), Value::Null] {
        map_for(
            &[("c.yaml", text)],
            &Selection::default(),
            &super::deployed_as([&json!(app)].into_iter()),
        )
        .assert_has(label, &wanted);
        app.labels.remove("MEROS_IMAGE_HEALTHCHECK");
    }
}
