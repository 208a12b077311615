//! Operators' orders: reservations, volumes, deactivated agents, removed frameworks.

use serde_json::{Value, json};

use crate::http::{Api, list};
use crate::operator::{ENCODINGS, Operator};
use crate::scheduler::Scheduler;
use crate::subject::Subject;

fn resource(name: &str, value: f64, role: Option<&str>) -> Value {
    let mut resource = json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    if let Some(role) = role {
        resource["reservations"] = json!([{"type": "DYNAMIC", "role": role}]);
    }
    resource
}

fn volume(role: &str) -> Value {
    let mut volume = resource("disk", 64.0, Some(role));
    volume["disk"] =
        json!({"persistence": {"id": "p"}, "volume": {"container_path": "x", "mode": "RW"}});
    volume
}

/// The reserved CPUs and disk of the only agent, with their cluster.
async fn reserved(api: &Api) -> Vec<(String, f64, f64)> {
    let agents = api.get("/slaves").await;
    let by_role = agents["slaves"][0]["reserved_resources"].as_object().cloned();
    let amount = |held: &Value, name: &str| held[name].as_f64().unwrap_or_default();
    let one = |(role, held): (String, Value)| (role, amount(&held, "cpus"), amount(&held, "disk"));
    by_role.unwrap_or_default().into_iter().map(one).collect()
}

#[tokio::test]
async fn resources_are_reserved_turned_into_volumes_and_freed() {
    let cluster = Subject::start(1).await;
    let api = &cluster.master;
    let agent = api.get("/slaves").await["slaves"][0]["id"].clone();
    let held = |role: &str, cpus: f64, disk: f64| vec![(role.to_owned(), cpus, disk)];
    for encoding in ENCODINGS {
        let master = Operator::of_master(api.address, encoding);
        let change = async |kind: &str, body: Value| {
            let mut body = body;
            body["agent_id"] = json!({"value": agent});
            let call = json!({"type": kind, kind.to_lowercase(): body});
            let answer = master.call(&call).await;
            assert_eq!((answer.status, answer.body.as_str()), (202, Some("")), "{call}");
        };
        let both =
            |role| json!([resource("cpus", 1.0, Some(role)), resource("disk", 64.0, Some(role))]);
        change("RESERVE_RESOURCES", json!({"resources": both("web")})).await;
        assert_eq!(reserved(api).await, held("web", 1.0, 64.0));
        change("RESERVE_RESOURCES", json!({"source": both("web"), "resources": both("ops")})).await;
        assert_eq!(reserved(api).await, held("ops", 1.0, 64.0));
        change("CREATE_VOLUMES", json!({"volumes": [volume("ops")]})).await;
        let full = &api.get("/slaves").await["slaves"][0]["reserved_resources_full"]["ops"];
        let is_volume = |one: &Value| one["disk"]["persistence"]["id"] == "p";
        assert!(list(full).iter().any(is_volume), "{full}");
        change("DESTROY_VOLUMES", json!({"volumes": [volume("ops")]})).await;
        change("UNRESERVE_RESOURCES", json!({"resources": both("ops")})).await;
        assert_eq!(reserved(api).await, vec![]);
    }
    let agent = agent.as_str().expect("an id");
    for (path, field, resource, left) in [
        ("/reserve", "resources", resource("disk", 64.0, Some("web")), held("web", 0.0, 64.0)),
        ("/create-volumes", "volumes", volume("web"), held("web", 0.0, 64.0)),
        ("/destroy-volumes", "volumes", volume("web"), held("web", 0.0, 64.0)),
        ("/master/unreserve", "resources", resource("disk", 64.0, Some("web")), vec![]),
    ] {
        let form = format!("slaveId={agent}&{field}={}", json!([resource]));
        let answer = api.send(meros_sdk::http::Method::POST, path, &form).await;
        assert_eq!(answer.status, 202, "{path}: {answer:?}");
        assert_eq!(reserved(api).await, left, "{path}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_volume_is_made_larger_and_smaller() {
    let cluster = Subject::start(1).await;
    let api = &cluster.master;
    let agent = api.get("/slaves").await["slaves"][0]["id"].clone();
    let size = async || {
        let agents = api.get("/slaves").await;
        let full = &agents["slaves"][0]["reserved_resources_full"]["ops"];
        let volume = list(full).iter().find(|one| one["disk"]["persistence"]["id"] == "p");
        volume.and_then(|volume| volume["scalar"]["value"].as_f64())
    };
    for encoding in ENCODINGS {
        let master = Operator::of_master(api.address, encoding);
        let disk = |megabytes: f64| resource("disk", megabytes, Some("ops"));
        let larger = || {
            let mut larger = volume("ops");
            larger["scalar"]["value"] = json!(100.0);
            larger
        };
        for (kind, body, status, left) in [
            ("RESERVE_RESOURCES", json!({"resources": [disk(100.0)]}), 202, None),
            ("CREATE_VOLUMES", json!({"volumes": [volume("ops")]}), 202, Some(64.0)),
            (
                "GROW_VOLUME",
                json!({"volume": volume("ops"), "addition": disk(37.0)}),
                409,
                Some(64.0),
            ),
            (
                "GROW_VOLUME",
                json!({"volume": volume("ops"), "addition": disk(36.0)}),
                202,
                Some(100.0),
            ),
            (
                "SHRINK_VOLUME",
                json!({"volume": volume("ops"), "subtract": {"value": 1}}),
                409,
                Some(100.0),
            ),
            (
                "SHRINK_VOLUME",
                json!({"volume": larger(), "subtract": {"value": 36}}),
                202,
                Some(64.0),
            ),
            ("DESTROY_VOLUMES", json!({"volumes": [volume("ops")]}), 202, None),
            ("UNRESERVE_RESOURCES", json!({"resources": [disk(100.0)]}), 202, None),
        ] {
            let mut body = body;
            body["agent_id"] = json!({"value": agent});
            let call = json!({"type": kind, kind.to_lowercase(): body});
            let answer = master.call(&call).await;
            assert_eq!((answer.status, size().await), (status, left), "{call}: {answer:?}");
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn an_agent_is_offered_to_nobody_while_it_is_deactivated() {
    let cluster = Subject::start(1).await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let agent = async || master.get("GET_AGENTS").await["agents"][0].clone();
        let id = agent().await["agent_info"]["id"].clone();
        for (kind, status, is_deactivated) in [
            ("DEACTIVATE_AGENT", 200, true),
            ("DEACTIVATE_AGENT", 200, true),
            ("REACTIVATE_AGENT", 200, false),
            ("REACTIVATE_AGENT", 400, false),
        ] {
            let call = json!({"type": kind, kind.to_lowercase(): {"agent_id": id}});
            assert_eq!(master.call(&call).await.status, status, "{kind}");
            let told = agent().await;
            let found = (&told["deactivated"], &told["active"]);
            assert_eq!(found, (&json!(is_deactivated), &json!(!is_deactivated)), "{kind}: {told}");
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_framework_is_torn_down_once() {
    let cluster = Subject::start(0).await;
    let api = &cluster.master;
    let framework = async || {
        let info = json!({"user": "nobody", "name": "gone", "failover_timeout": 1_000});
        Scheduler::subscribe(api.address, info).await
    };
    for encoding in ENCODINGS {
        let master = Operator::of_master(api.address, encoding);
        let mut scheduler = framework().await;
        let body = json!({"framework_id": {"value": scheduler.framework}});
        let call = json!({"type": "TEARDOWN", "teardown": body});
        assert_eq!(master.call(&call).await.status, 200);
        while scheduler.next().await.is_some() {}
        assert_eq!(master.call(&call).await.status, 400, "it is gone");
        let known = master.get("GET_FRAMEWORKS").await;
        let is_it = |one: &Value| one["framework_info"]["id"]["value"] == *scheduler.framework;
        assert!(list(&known["completed_frameworks"]).iter().any(is_it), "{known}");
    }
    let scheduler = framework().await;
    let form = format!("frameworkId={}", scheduler.framework);
    for status in [200, 400] {
        let answer = api.send(meros_sdk::http::Method::POST, "/master/teardown", &form).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
    cluster.stop().await;
}
