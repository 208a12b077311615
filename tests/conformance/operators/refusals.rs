//! Invalid input: each call with each of its parts missing, of another type, out of range, or
//! naming something that doesn't exist. The expected answers are in files. Afterwards the state
//! must be unchanged.

use meros_proto::json;
use meros_proto::v1;
use meros_proto::wire::Encoding;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use crate::http::{list, text};
use crate::operator::{Answer, Operator};
use crate::recorded::Recorded;
use crate::subject::Subject;

/// Reads everything that operators can change.
pub(crate) async fn read_everything(master: Operator) -> Vec<Value> {
    let mut all = Vec::new();
    for kind in [
        "GET_AGENTS",
        "GET_FRAMEWORKS",
        "GET_QUOTA",
        "GET_WEIGHTS",
        "GET_MAINTENANCE_SCHEDULE",
        "GET_MAINTENANCE_STATUS",
        "GET_LOGGING_LEVEL",
    ] {
        all.push(master.get(kind).await);
    }
    all
}

fn call(kind: &str, body: Value) -> Value {
    json!({"type": kind, kind.to_lowercase(): body})
}

fn resource(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

fn reserved(mut resource: Value) -> Value {
    resource["reservations"] = json!([{"type": "DYNAMIC", "role": "web"}]);
    resource
}

fn volume(value: f64) -> Value {
    let mut volume = reserved(resource("disk", value));
    volume["disk"] =
        json!({"persistence": {"id": "p"}, "volume": {"container_path": "x", "mode": "RW"}});
    volume
}

fn nobody() -> Value {
    json!({"value": "nobody"})
}

fn quota(role: &str, guarantee: f64, limit: f64) -> Value {
    let amount = |value: f64| json!({"cpus": {"value": value}});
    let config = json!({"role": role, "guarantees": amount(guarantee), "limits": amount(limit)});
    call("UPDATE_QUOTA", json!({"force": false, "quota_configs": [config]}))
}

fn weight(role: &str, weight: f64) -> Value {
    call("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": role, "weight": weight}]}))
}

fn window(machines: Value, start: i64, duration: i64) -> Value {
    let unavailability = json!({
        "start": {"nanoseconds": start}, "duration": {"nanoseconds": duration},
    });
    let window = json!({"machine_ids": machines, "unavailability": unavailability});
    call("UPDATE_MAINTENANCE_SCHEDULE", json!({"schedule": {"windows": [window]}}))
}

fn drain(agent: &Value, seconds: i64) -> Value {
    let grace = json!({"seconds": seconds, "nanos": 0});
    call("DRAIN_AGENT", json!({"agent_id": agent, "max_grace_period": grace, "mark_gone": true}))
}

/// A call that changes resources of an agent.
fn change(kind: &str, agent: &Value, resource: Value) -> Value {
    let field = if kind.ends_with("VOLUMES") { "volumes" } else { "resources" };
    call(kind, json!({"agent_id": agent, field: [resource]}))
}

/// GROW_VOLUME of a volume that doesn't exist.
fn grow(agent: &Value, addition: Value) -> Value {
    call("GROW_VOLUME", json!({"agent_id": agent, "volume": volume(10.0), "addition": addition}))
}

/// SHRINK_VOLUME of a volume that doesn't exist.
fn shrink(agent: &Value, megabytes: f64) -> Value {
    let subtract = json!({"value": megabytes});
    call("SHRINK_VOLUME", json!({"agent_id": agent, "volume": volume(10.0), "subtract": subtract}))
}

/// Calls with one error each.
fn calls_with_one_error(agent: &str) -> Vec<Value> {
    let agent = json!({"value": agent});
    let logging = |level: u32, nanoseconds: i64| {
        let duration = json!({"nanoseconds": nanoseconds});
        call("SET_LOGGING_LEVEL", json!({"level": level, "duration": duration}))
    };
    let machine = |name: &str| json!([{"hostname": name}]);
    vec![
        json!({}),
        json!({"type": 5}),
        json!({"type": "NOTHING"}),
        json!([]),
        json!("GET_HEALTH"),
        logging(1_000, 1),
        logging(1, -1),
        weight("web", -1.0),
        weight("web", 0.0),
        weight("/web", 1.0),
        weight("", 1.0),
        quota("*", 1.0, 2.0),
        quota("a/b", 1.0, 2.0),
        quota("a", 2.0, 1.0),
        quota("a", -1.0, 1.0),
        quota("a", 99.0, 99.0),
        change("RESERVE_RESOURCES", &agent, reserved(resource("cpus", 99.0))),
        change("RESERVE_RESOURCES", &agent, resource("cpus", 1.0)),
        change("UNRESERVE_RESOURCES", &agent, reserved(resource("cpus", 1.0))),
        change("CREATE_VOLUMES", &agent, volume(10.0)),
        change("CREATE_VOLUMES", &agent, resource("disk", 10.0)),
        change("DESTROY_VOLUMES", &agent, volume(10.0)),
        grow(&agent, reserved(resource("disk", 5.0))),
        grow(&agent, resource("disk", 5.0)),
        shrink(&agent, 5.0),
        shrink(&agent, 10.0),
        window(json!([]), 1, 1),
        window(json!([{}]), 1, 1),
        window(json!([{"ip": "nowhere"}]), 1, 1),
        window(machine("a"), -1, 1),
        window(machine("a"), 1, -1),
        window(json!([{"hostname": "a"}, {"hostname": "a"}]), 1, 1),
        drain(&agent, -1),
        call("REACTIVATE_AGENT", json!({"agent_id": agent})),
        call("MARK_AGENT_GONE", json!({"agent_id": {"value": "a/b"}})),
    ]
}

/// A call of each kind with so many errors that it fails whichever part of it is removed or
/// replaced.
fn calls_with_many_errors() -> Vec<Value> {
    let machines = json!([{"hostname": "nowhere", "ip": "10.0.0.1"}]);
    let much = json!({"role": "a/b", "guarantee": [resource("cpus", 99.0)]});
    let twice = json!([{"hostname": "a"}, {"hostname": "a"}]);
    vec![
        call("SET_LOGGING_LEVEL", json!({"level": 1_000, "duration": {"nanoseconds": -1}})),
        call("LIST_FILES", json!({"path": "/etc"})),
        call("READ_FILE", json!({"path": "/etc/passwd", "offset": 0, "length": 5})),
        weight("/web", -1.0),
        quota("a/b", 2.0, 1.0),
        call("SET_QUOTA", json!({"quota_request": much})),
        call("REMOVE_QUOTA", json!({"role": "web"})),
        call("TEARDOWN", json!({"framework_id": nobody()})),
        change("RESERVE_RESOURCES", &nobody(), reserved(resource("cpus", 1.0))),
        change("UNRESERVE_RESOURCES", &nobody(), reserved(resource("cpus", 1.0))),
        change("CREATE_VOLUMES", &nobody(), volume(10.0)),
        change("DESTROY_VOLUMES", &nobody(), volume(10.0)),
        grow(&nobody(), reserved(resource("disk", 5.0))),
        shrink(&nobody(), 5.0),
        window(twice, -1, -1),
        call("START_MAINTENANCE", json!({"machines": machines})),
        call("STOP_MAINTENANCE", json!({"machines": machines})),
        drain(&nobody(), 1),
        call("DEACTIVATE_AGENT", json!({"agent_id": nobody()})),
        call("REACTIVATE_AGENT", json!({"agent_id": nobody()})),
        call("MARK_AGENT_GONE", json!({"agent_id": nobody()})),
    ]
}

/// All variants of a value in which one part is removed or replaced by one of another type.
/// `within` embeds the variant in the whole call.
fn spoil_each_part(value: &Value, within: &dyn Fn(Value) -> Value, all: &mut Vec<Value>) {
    let another = match value {
        Value::Object(_) | Value::Array(_) => json!("?"),
        _ => json!({"?": 1}),
    };
    all.push(within(another));
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let with = |changed: Option<Value>| {
                    let mut fields = fields.clone();
                    match changed {
                        Some(changed) => drop(fields.insert(name.clone(), changed)),
                        None => drop(fields.remove(name)),
                    }
                    within(Value::Object(fields))
                };
                all.push(with(None));
                spoil_each_part(field, &|changed| with(Some(changed)), all);
            }
        }
        Value::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                let with = |changed| {
                    let mut items = items.clone();
                    items[at] = changed;
                    within(Value::Array(items))
                };
                spoil_each_part(item, &with, all);
            }
        }
        _ => {}
    }
}

/// All invalid calls.
fn invalid_calls(agent: &str) -> Vec<Value> {
    let mut all = calls_with_one_error(agent);
    for call in calls_with_many_errors() {
        let kind = text(&call["type"]).to_lowercase();
        all.push(call.clone());
        all.push(json!({"type": call["type"]}));
        let within = |body: Value| {
            let mut call = call.clone();
            call[&kind] = body;
            call
        };
        spoil_each_part(&call[&kind], &within, &mut all);
    }
    all
}

fn said(answer: &Answer) -> &str {
    text(&answer.body)
}

#[tokio::test]
async fn invalid_calls_are_explained_and_change_nothing() {
    let cluster = Subject::start(1).await;
    let master = Operator::of_master(cluster.master.address, Encoding::Json);
    let before = read_everything(master).await;
    let agent = text(&before[0]["agents"][0]["agent_info"]["id"]["value"]).to_owned();
    let mut recorded = Recorded::default();
    for call in invalid_calls(&agent) {
        let answer = master.call(&call).await;
        recorded.add(&call.to_string(), answer.status, said(&answer), &[(&agent, "AGENT")]);
        // Calls that can be encoded in protobuf get the same answer there.
        if json::from_slice::<v1::master::Call>(call.to_string().as_bytes()).is_ok() {
            let master = Operator { encoding: Encoding::Protobuf, ..master };
            let in_protobuf = master.call(&call).await;
            assert_eq!(in_protobuf.status, answer.status, "{call}: {in_protobuf:?} {answer:?}");
        }
    }
    assert_eq!(read_everything(master).await, before);
    recorded.assert_as_in("refused_calls.txt");
    cluster.stop().await;
}

#[tokio::test]
async fn invalid_older_requests_are_explained_and_change_nothing() {
    let cluster = Subject::start(1).await;
    let api = &cluster.master;
    let master = Operator::of_master(api.address, Encoding::Json);
    let before = read_everything(master).await;
    let agent = text(&before[0]["agents"][0]["agent_info"]["id"]["value"]).to_owned();
    let form =
        |field: &str, resource: Value| format!("slaveId={agent}&{field}={}", json!([resource]));
    let machine = json!([{"hostname": "nowhere"}]);
    let requests = [
        (Method::DELETE, "/state", String::new()),
        (Method::GET, "/nothing", String::new()),
        (Method::GET, "/redirect/elsewhere", String::new()),
        (Method::GET, "/state?jsonp=a(b", String::new()),
        (Method::GET, "/metrics/snapshot?timeout=soon", String::new()),
        (Method::GET, "/logging/toggle?level=1", String::new()),
        (Method::GET, "/logging/toggle?level=x&duration=1secs", String::new()),
        (Method::GET, "/logging/toggle?level=1000&duration=1secs", String::new()),
        (Method::GET, "/logging/toggle?level=1&duration=soon", String::new()),
        (Method::PUT, "/weights", String::new()),
        (Method::PUT, "/weights", json!({"role": "web"}).to_string()),
        (Method::PUT, "/weights", json!([{"role": "web"}]).to_string()),
        (Method::PUT, "/weights", json!([{"role": "web", "weight": "heavy"}]).to_string()),
        (Method::PUT, "/weights", json!([{"role": "web", "weight": 0}]).to_string()),
        (Method::PUT, "/weights", json!([{"role": "/", "weight": 1}]).to_string()),
        (Method::POST, "/weights", String::new()),
        (Method::POST, "/quota", String::new()),
        (Method::POST, "/quota", json!([]).to_string()),
        (Method::POST, "/quota", json!({"role": "web"}).to_string()),
        (Method::POST, "/quota", json!({"role": "web", "guarantee": "all"}).to_string()),
        (
            Method::POST,
            "/quota",
            json!({"role": "web", "guarantee": [resource("cpus", 99.0)]}).to_string(),
        ),
        (Method::PUT, "/quota", String::new()),
        (Method::DELETE, "/quota", String::new()),
        (Method::DELETE, "/quota/web", String::new()),
        (Method::GET, "/teardown", String::new()),
        (Method::POST, "/teardown", String::new()),
        (Method::POST, "/teardown", "frameworkId=nobody".to_owned()),
        (Method::GET, "/reserve", String::new()),
        (Method::POST, "/reserve", String::new()),
        (Method::POST, "/reserve", format!("slaveId={agent}")),
        (Method::POST, "/reserve", format!("slaveId={agent}&resources=all")),
        (Method::POST, "/reserve", format!("slaveId=nobody&resources={}", json!([]))),
        (Method::POST, "/reserve", form("resources", resource("cpus", 1.0))),
        (Method::POST, "/reserve", form("resources", reserved(resource("cpus", 99.0)))),
        (Method::POST, "/unreserve", form("resources", reserved(resource("cpus", 1.0)))),
        (Method::POST, "/create-volumes", form("volumes", volume(10.0))),
        (Method::POST, "/create-volumes", form("volumes", resource("disk", 10.0))),
        (Method::POST, "/destroy-volumes", form("volumes", volume(10.0))),
        (Method::PUT, "/maintenance/schedule", String::new()),
        (Method::POST, "/maintenance/schedule", String::new()),
        (Method::POST, "/maintenance/schedule", json!({"windows": [{}]}).to_string()),
        (Method::POST, "/maintenance/status", String::new()),
        (Method::GET, "/machine/down", String::new()),
        (Method::POST, "/machine/down", json!({"hostname": "a"}).to_string()),
        (Method::POST, "/machine/down", machine.to_string()),
        (Method::POST, "/machine/up", machine.to_string()),
    ];
    let mut recorded = Recorded::default();
    for (method, path, body) in requests {
        let answer = api.send(method.clone(), path, &body).await;
        let request = format!("{method} {path} {body}");
        recorded.add(request.trim_end(), answer.status, &answer.text, &[(&agent, "AGENT")]);
    }
    assert_eq!(read_everything(master).await, before);
    recorded.assert_as_in("refused_requests.txt");
    cluster.stop().await;
}

#[tokio::test]
async fn unsupported_calls_to_an_agent_are_refused_with_a_reason() {
    let cluster = Subject::start(1).await;
    let api = &cluster.agents[0];
    let agent = Operator::of_agent(api.address, Encoding::Json);
    let list_of = |path: &str| call("LIST_FILES", json!({"path": path}));
    let container = json!({"container_id": {"value": "c"}});
    let mut recorded = Recorded::default();
    for call in [
        json!({}),
        json!({"type": "NOTHING"}),
        json!({"type": "SET_LOGGING_LEVEL"}),
        call("SET_LOGGING_LEVEL", json!({"level": 1_000, "duration": {"nanoseconds": 1}})),
        call("SET_LOGGING_LEVEL", json!({"level": 1, "duration": {"nanoseconds": -1}})),
        call("SET_LOGGING_LEVEL", json!({"level": "high", "duration": {"nanoseconds": 1}})),
        json!({"type": "LIST_FILES"}),
        list_of("/etc"),
        list_of(""),
        list_of("/framework/f/executor/e/latest"),
        json!({"type": "READ_FILE"}),
        call("READ_FILE", json!({"path": "/etc/passwd", "offset": 0})),
        call("READ_FILE", json!({"path": "/etc/passwd"})),
        call("KILL_CONTAINER", container.clone()),
        call("REMOVE_CONTAINER", container),
        json!({"type": "PRUNE_IMAGES"}),
    ] {
        let answer = agent.call(&call).await;
        recorded.add(&call.to_string(), answer.status, said(&answer), &[]);
    }
    for (method, path) in [
        (Method::POST, "/state"),
        (Method::GET, "/nothing"),
        (Method::GET, "/metrics/snapshot?timeout=soon"),
        (Method::GET, "/logging/toggle?duration=1secs"),
        (Method::GET, "/files/browse"),
        (Method::GET, "/files/browse?path=/etc"),
        (Method::GET, "/files/read?path=/etc/passwd&offset=x"),
        (Method::GET, "/files/download?path=/etc/passwd"),
    ] {
        let answer = api.send(method.clone(), path, "").await;
        recorded.add(&format!("{method} {path}"), answer.status, &answer.text, &[]);
    }
    recorded.assert_as_in("refused_by_agents.txt");
    assert_eq!(agent.get("GET_LOGGING_LEVEL").await, json!({"level": 0}));
    assert_eq!(list(&api.get("/monitor/statistics").await).len(), 0);
    cluster.stop().await;
}

/// Creates a request from a head and a body.
fn request(method: &str, headers: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    let head =
        format!("{method} /api/v1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}");
    format!("{head}Content-Length: {length}\r\n\r\n{body}").into_bytes()
}

#[tokio::test]
async fn an_operators_call_is_refused_for_its_first_error() {
    let cluster = Subject::start(1).await;
    let json = "Content-Type: application/json\r\n";
    let no_answer = "Content-Type: application/json\r\nAccept: text/html\r\n";
    for api in [&cluster.master, &cluster.agents[0]] {
        for (method, headers, body, status) in [
            ("GET", no_answer, "?", 405),
            ("POST", "Accept: text/html\r\n", "?", 400),
            ("POST", "Content-Type: text/plain\r\nAccept: text/html\r\n", "?", 415),
            ("POST", no_answer, "?", 400),
            ("POST", no_answer, "{}", 400),
            ("POST", no_answer, r#"{"type":"GET_HEALTH"}"#, 406),
            ("POST", json, r#"{"type":"GET_HEALTH"}"#, 200),
        ] {
            let request = request(method, headers, body);
            let answer = crate::raw_http::exchange(api.address, &request).await;
            assert_eq!(answer.status, status, "{method} {headers} {body}: {answer:?}");
            let allowed = crate::raw_http::header(&answer.head, "Allow");
            assert_eq!(allowed, (status == 405).then_some("POST"), "{answer:?}");
        }
    }
    cluster.stop().await;
}
