//! A refusal names the place in the body that was sent, and a missing feature as such.

use meros_plugin_api::Plugins;
use serde_json::{Value, json};

use crate::Server;

#[test]
fn metronomes_refusals_name_the_place_in_the_body() {
    let server = Server::start(Plugins::default());
    let job = |field: &str, value: Value| {
        let mut job =
            json!({"id": "j", "run": {"cpus": 0.1, "mem": 32, "ucr": {"image": {"id": "x"}}}});
        job["run"][field] = value;
        job
    };
    let refusal = |request: &str, body: &Value| {
        let (status, answer) = server.call(request, body);
        assert_eq!(status, 422, "{body}: {answer}");
        let detail = &answer["details"][0];
        format!("{}: {}", detail["path"].as_str().unwrap(), detail["errors"][0].as_str().unwrap())
    };
    let pattern = json!({"attribute": "a", "operator": "LIKE", "value": "("});
    for (field, value, begin) in [
        (
            "volumes",
            json!([{"containerPath": "/s", "secret": "s"}]),
            "volumes(0)/secret: references an undefined",
        ),
        ("env", json!({"A": {"secret": "s"}}), "env/A/secret: references an undefined"),
        ("placement", json!({"constraints": [pattern]}), "placement/constraints(0):"),
        ("artifacts", json!([{"uri": ""}]), "artifacts:"),
        ("taskKillGracePeriodSeconds", json!(-1), "taskKillGracePeriodSeconds:"),
    ] {
        let said = refusal("POST /v1/jobs", &job(field, value));
        assert!(said.starts_with(&format!("/run/{begin}")), "{said}");
    }

    let mut valid = job("cmd", json!("true"));
    assert_eq!(server.call("POST /v1/jobs", &valid).0, 201);
    for (field, value) in [
        ("startingDeadlineSeconds", json!(30)),
        ("concurrencyPolicy", json!("X")),
        ("id", json!("A")),
    ] {
        let mut schedule = json!({"id": "aa", "cron": "0 0 * * *"});
        schedule[field] = value;
        let said = refusal("POST /v1/jobs/j/schedules", &schedule);
        assert!(said.starts_with(&format!("/{field}:")), "{said}");
        valid["schedules"] = json!([schedule]);
        let said = refusal("PUT /v0/scheduled-jobs/j", &valid);
        assert!(said.starts_with(&format!("/schedules(0)/{field}:")), "{said}");
    }
    let said = refusal("POST /v1/jobs/j/schedules", &json!({"id": "aa", "cron": "never"}));
    assert!(said.starts_with("/:"), "{said}");
}

#[test]
fn each_api_warns_of_options_that_need_docker_at_its_own_place() {
    let server = Server::start(Plugins::default());
    let docker = json!({"image": "i", "parameters": [{"key": "link", "value": "a"}]});
    let places = ["/task/docker", "/container", "/run/docker"];
    for ((request, mut job), place) in crate::examples().into_iter().zip(places) {
        *place.split('/').skip(1).fold(&mut job, |parent, key| &mut parent[key]) = docker.clone();
        let expected = "/parameters: agents without Docker can't run its tasks because of 'link'";
        assert!(
            server.warnings(request, &job).contains(&format!("{place}{expected}")),
            "{request}"
        );
    }
    let job = json!({"task": {"cmd": "x"}, "labels": {"MEROS_CONTAINER_LINK": "true"}});
    assert_eq!(
        server.warnings("PUT /v1/batch/jobs/a", &job),
        ["/labels: tasks fail because of 'MEROS_CONTAINER_LINK': it needs a Docker daemon"]
    );
}
