//! Runs a test of a rule against a master.

use std::net::SocketAddr;

use meros_proto::wire::Encoding;
use serde_json::{Value, json};

use crate::cluster::Roles;
use crate::raw_http::{Raw, exchange};
use crate::scheduler::{Scheduler, Stream, encoded, request, resubscription, user};

/// Warnings that a master may log when it correctly refuses a call.
const REFUSALS: &[&str] = &["refused the subscription of"];

/// A master and the encoding to use.
#[derive(Clone, Copy)]
pub(crate) struct Client {
    pub(crate) master: SocketAddr,
    pub(crate) encoding: Encoding,
    /// The master is behind `meros proxy --agent`, which sets `MESOS_AGENT`, and the cluster wants tokens.
    pub(crate) is_secure: bool,
}

/// Checks a rule in both encodings, each with a new master and this number of agents, or with the
/// master in `MESOS_MASTER`.
pub(crate) async fn rule(agents: usize, check: impl AsyncFn(Client)) {
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        // Shown if the test fails.
        println!("in {encoding}:");
        if let Ok(master) = std::env::var("MESOS_MASTER") {
            let master = master.parse().expect("MESOS_MASTER is an address and a port");
            let is_secure = std::env::var_os("MESOS_AGENT").is_some();
            check(Client { master, encoding, is_secure }).await;
            continue;
        }
        // On a shared master, the first offer could lack what the previous framework still holds.
        let roles = Roles::start(agents).await;
        check(Client { master: roles.master.api.address, encoding, is_secure: false }).await;
        roles.stop_allowing(REFUSALS).await;
    }
}

impl Client {
    /// Subscribes as a framework with these additional fields.
    pub(crate) async fn subscribe(self, fields: Value) -> Scheduler {
        self.subscribe_by(&subscription(fields)).await
    }

    /// Subscribes as an existing framework.
    pub(crate) async fn resubscribe(self, id: &str, fields: Value) -> Scheduler {
        self.subscribe_by(&resubscription(id, &framework(fields))).await
    }

    /// Subscribes with this call.
    pub(crate) async fn subscribe_by(self, call: &Value) -> Scheduler {
        Scheduler::subscribe_with(self.master, self.encoding, call).await
    }

    /// Opens the stream of a SUBSCRIBE that may be refused with an ERROR event.
    pub(crate) async fn open(self, call: &Value) -> Stream {
        Stream::open_in(self.master, self.encoding, call).await
    }

    /// Sends a SUBSCRIBE that must be refused with an ERROR event, after which the stream ends.
    /// Returns the message.
    pub(crate) async fn refusal(self, call: &Value) -> String {
        let mut stream = self.open(call).await;
        let event = stream.next().await.expect("an event");
        assert_eq!(event["type"], "ERROR", "{call}: {event}");
        assert_eq!(stream.next().await, None, "{call}: the stream ends");
        event["error"]["message"].as_str().expect("a text").to_owned()
    }

    /// Sends a call in the client's encoding, with additional headers as complete lines.
    pub(crate) async fn post(self, headers: &str, call: &Value) -> Raw {
        let headers = format!("Content-Type: {}\r\n{headers}", self.encoding);
        self.post_bytes(&headers, &encoded(self.encoding, call)).await
    }

    /// Sends any bytes.
    pub(crate) async fn post_bytes(self, headers: &str, body: &[u8]) -> Raw {
        exchange(self.master, &request(self.master, headers, body)).await
    }
}

/// A FrameworkInfo with these additional fields.
pub(crate) fn framework(fields: Value) -> Value {
    with(json!({"user": user(), "name": "conformance"}), fields)
}

/// A SUBSCRIBE of a new framework.
pub(crate) fn subscription(fields: Value) -> Value {
    json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": framework(fields)}})
}

/// Adds fields to an object, or replaces them.
pub(crate) fn with(mut object: Value, fields: Value) -> Value {
    let all = object.as_object_mut().expect("an object");
    all.extend(fields.as_object().expect("an object").clone());
    object
}

/// `capabilities` of these types.
pub(crate) fn capabilities(types: &[&str]) -> Value {
    types.iter().map(|kind| json!({"type": kind})).collect()
}

/// A SCALAR resource.
pub(crate) fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

/// A task that runs a shell command on the agent of `offer`, with these additional fields.
pub(crate) fn task(id: &str, offer: &Value, command: &str, fields: Value) -> Value {
    let task = json!({
        "name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
        "command": {"value": command},
    });
    with(task, fields)
}

/// An ACCEPT that launches tasks and doesn't refuse the rest.
pub(crate) fn launch(offer: &Value, tasks: &[Value]) -> Value {
    json!({"type": "ACCEPT", "accept": {
        "offer_ids": [offer["id"]],
        "operations": [{"type": "LAUNCH", "launch": {"task_infos": tasks}}],
        "filters": {"refuse_seconds": 0},
    }})
}
