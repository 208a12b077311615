//! A scheduler as a foreign framework might implement it: JSON or protobuf over a plain TCP
//! connection, without the project's SDK. Protobuf is converted from JSON.

use std::collections::VecDeque;
use std::net::SocketAddr;

use meros_proto::json;
use meros_proto::v1::scheduler::{Call, Event};
use meros_proto::wire::Encoding;
use meros_test_kit::within_patience;
use prost::Message;
use serde_json::{Value, json};

use crate::http::{list, text};
use crate::leftovers::{Found, processes_of_framework};
use crate::raw_http::{Raw, Records, exchange, header, status};

/// A subscribed scheduler.
pub(crate) struct Scheduler {
    master: SocketAddr,
    /// The id that the master assigned.
    pub(crate) framework: String,
    /// The value of `Mesos-Stream-Id`.
    pub(crate) stream_id: String,
    /// The SUBSCRIBED event's body.
    pub(crate) subscribed: Value,
    stream: Stream,
    /// Offers that arrived while the test waited for other events. They are still valid and won't
    /// be repeated.
    held: Vec<Value>,
    /// FAILURE events that arrived while the test waited for other events.
    failures: VecDeque<Value>,
    /// The uuids of the updates that it has acknowledged.
    acknowledged: Vec<Value>,
    /// Those of its former connection, which an agent repeats after a crash.
    repeats: Vec<Value>,
}

/// What a scheduler remembers without a connection.
pub(crate) struct Away {
    framework: String,
    acknowledged: Vec<Value>,
}

impl Away {
    /// Subscribes again. Updates that it has had are acknowledged again, and not returned.
    pub(crate) async fn resubscribe(self, master: SocketAddr, info: &Value) -> Scheduler {
        let scheduler = Scheduler::resubscribe(master, &self.framework, info).await;
        Scheduler { repeats: self.acknowledged, ..scheduler }
    }
}

impl Scheduler {
    /// Subscribes as a new framework with these fields of FrameworkInfo.
    pub(crate) async fn subscribe(master: SocketAddr, info: Value) -> Self {
        let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
        Self::with_call(master, &call).await
    }

    /// Subscribes again as an existing framework.
    pub(crate) async fn resubscribe(master: SocketAddr, id: &str, info: &Value) -> Self {
        Self::with_call(master, &resubscription(id, info)).await
    }

    async fn with_call(master: SocketAddr, call: &Value) -> Self {
        Self::subscribe_with(master, Encoding::Json, call).await
    }

    /// Subscribes with this call. All later calls use the same encoding.
    pub(crate) async fn subscribe_with(
        master: SocketAddr,
        encoding: Encoding,
        call: &Value,
    ) -> Self {
        Self::on_stream(master, Stream::open_in(master, encoding, call).await).await
    }

    /// The same as [`Self::subscribe`], with this header line in all calls.
    #[allow(dead_code, reason = "the tests of conformance use it")]
    pub(crate) async fn subscribe_as(master: SocketAddr, authorization: &str, info: Value) -> Self {
        let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
        let stream = Stream::open_as(master, authorization, Encoding::Json, &call).await;
        Self::on_stream(master, stream).await
    }

    async fn on_stream(master: SocketAddr, mut stream: Stream) -> Self {
        let event = stream.next().await.expect("an event");
        assert_eq!(event["type"], "SUBSCRIBED", "{event}");
        let subscribed = event["subscribed"].clone();
        let framework = text(&subscribed["framework_id"]["value"]).to_owned();
        let stream_id = stream.header("Mesos-Stream-Id").expect("the header").to_owned();
        Self {
            master,
            framework,
            stream_id,
            subscribed,
            stream,
            held: Vec::new(),
            failures: VecDeque::new(),
            acknowledged: Vec::new(),
            repeats: Vec::new(),
        }
    }

    pub(crate) fn disconnect(self) -> Away {
        Away { framework: self.framework, acknowledged: self.acknowledged }
    }

    /// Waits for the next event except heartbeats. `None`: the stream has ended.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        loop {
            let event = self.stream.next().await?;
            if event["type"] != "HEARTBEAT" {
                return Some(event);
            }
        }
    }

    /// Waits for the next event, including heartbeats.
    pub(crate) async fn next_of_all(&mut self) -> Option<Value> {
        self.stream.next().await
    }

    /// Waits for the next event of this type and skips others. A FAILURE may have arrived earlier.
    pub(crate) async fn event(&mut self, kind: &str) -> Value {
        if kind == "FAILURE"
            && let Some(failure) = self.failures.pop_front()
        {
            return failure;
        }
        // Heartbeats never end, so the whole wait needs a timeout.
        within_patience(kind, async {
            loop {
                let event =
                    self.next().await.unwrap_or_else(|| panic!("the stream ended before {kind}"));
                if event["type"] == kind {
                    return event;
                }
                self.pass(&event);
            }
        })
        .await
    }

    /// Keeps offers and failures for later. Failures have no fixed order relative to status
    /// updates, because each update waits until the previous one is acknowledged.
    fn pass(&mut self, event: &Value) {
        if event["type"] == "FAILURE" {
            self.failures.push_back(event.clone());
        }
        self.held.extend(list(&event["offers"]["offers"]).iter().cloned());
        let rescinded = &event["rescind"]["offer_id"];
        self.held.retain(|offer| offer["id"] != *rescinded);
    }

    /// Returns an offer that is still valid, or waits for the next ones.
    pub(crate) async fn offer(&mut self) -> Value {
        if let Some(offer) = self.held.pop() {
            return offer;
        }
        let event = self.event("OFFERS").await;
        list(&event["offers"]["offers"]).first().expect("OFFERS holds offers").clone()
    }

    /// Waits for the next status update, and acknowledges it if necessary.
    pub(crate) async fn status(&mut self) -> Value {
        loop {
            let status = self.event("UPDATE").await["update"]["status"].take();
            if status["uuid"].is_string() {
                let call = json!({"type": "ACKNOWLEDGE", "acknowledge": {
                    "agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"],
                }});
                self.accepted(call).await;
                self.acknowledged.push(status["uuid"].clone());
            }
            if !self.repeats.contains(&status["uuid"]) {
                return status;
            }
        }
    }

    /// Reads status updates until this state. Returns the last one.
    pub(crate) async fn status_of(&mut self, state: &str) -> Value {
        loop {
            let status = self.status().await;
            if status["state"] == state {
                return status;
            }
            let early = ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"];
            assert!(early.contains(&text(&status["state"])), "no {state} any more: {status}");
        }
    }

    /// Launches a shell command on an offer.
    pub(crate) async fn launch(&self, offer: &Value, task: &str, command: &str) {
        self.launch_with(offer, task, command, 0.1).await;
    }

    /// The same with this number of CPUs.
    pub(crate) async fn launch_with(&self, offer: &Value, task: &str, command: &str, cpus: f64) {
        let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
        let task = json!({
            "name": task, "task_id": {"value": task}, "agent_id": offer["agent_id"],
            "resources": [scalar("cpus", cpus), scalar("mem", 32.0)],
            "command": {"value": command},
        });
        let call = json!({"type": "ACCEPT", "accept": {
            "offer_ids": [offer["id"]],
            "operations": [{"type": "LAUNCH", "launch": {"task_infos": [task]}}],
            "filters": {"refuse_seconds": 0},
        }});
        self.accepted(call).await;
    }

    /// The processes of one of its tasks.
    pub(crate) fn processes_of(&self, task: &str) -> Vec<Found> {
        processes_of_framework(&self.framework, task)
    }

    /// Sends a call, which must be accepted.
    pub(crate) async fn accepted(&self, call: Value) {
        let answer = self.call(call).await;
        assert_eq!((answer.status, answer.body.as_str()), (202, ""), "{answer:?}");
    }

    /// Sends a call.
    pub(crate) async fn call(&self, mut call: Value) -> Raw {
        call["framework_id"] = json!({"value": self.framework});
        let encoding = self.stream.encoding;
        let headers = format!(
            "{}Content-Type: {encoding}\r\nMesos-Stream-Id: {}\r\n",
            self.stream.authorization, self.stream_id
        );
        let body = encoded(encoding, &call);
        exchange(self.master, &request(self.master, &headers, &body)).await
    }
}

/// The current user, as which tasks can run.
pub(crate) fn user() -> String {
    let root = rustix::process::geteuid().is_root();
    if root { "root".to_owned() } else { std::env::var("USER").unwrap_or_default() }
}

/// A SUBSCRIBE call with the framework's id in both places.
pub(crate) fn resubscription(id: &str, info: &Value) -> Value {
    let mut info = info.clone();
    info["id"] = json!({"value": id});
    json!({
        "type": "SUBSCRIBE", "framework_id": {"value": id}, "subscribe": {"framework_info": info},
    })
}

/// Sends a POST request to the scheduler API on a new connection. `headers` are complete lines.
pub(crate) async fn post(master: SocketAddr, headers: &str, body: &str) -> Raw {
    exchange(master, &request(master, headers, body.as_bytes())).await
}

/// Creates a POST request to the scheduler API.
pub(crate) fn request(master: SocketAddr, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "POST /api/v1/scheduler HTTP/1.1\r\nHost: {master}\r\nConnection: close\r\n{headers}\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// The event stream of a subscription.
pub(crate) struct Stream {
    records: Records,
    encoding: Encoding,
    /// A header line, or nothing.
    authorization: String,
}

impl Stream {
    /// Sends a SUBSCRIBE in JSON and reads the answer's head, which must announce a stream.
    pub(crate) async fn open(master: SocketAddr, call: &Value) -> Self {
        Self::open_in(master, Encoding::Json, call).await
    }

    /// The same in either encoding.
    pub(crate) async fn open_in(master: SocketAddr, encoding: Encoding, call: &Value) -> Self {
        Self::open_as(master, "", encoding, call).await
    }

    async fn open_as(
        master: SocketAddr,
        authorization: &str,
        encoding: Encoding,
        call: &Value,
    ) -> Self {
        let headers = format!("{authorization}Accept: {encoding}\r\nContent-Type: {encoding}\r\n");
        let request = request(master, &headers, &encoded(encoding, call));
        let records = Records::open(master, &request).await;
        let head = &records.head;
        assert_eq!(status(head), 200, "{head}");
        assert_eq!(header(head, "Transfer-Encoding"), Some("chunked"), "{head}");
        assert_eq!(header(head, "Content-Type"), Some(encoding.media_type()), "{head}");
        Self { records, encoding, authorization: authorization.to_owned() }
    }

    /// The value of a header of the answer.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        header(&self.records.head, name)
    }

    /// The next event. `None`: the stream has ended.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        let record = self.records.next().await?;
        let json = match self.encoding {
            Encoding::Json => record,
            Encoding::Protobuf => {
                json::to_vec(&Event::decode(&*record).expect("a record is an event"))
            }
        };
        Some(serde_json::from_slice(&json).expect("a record is an event"))
    }
}

/// Encodes a call, which may lack required fields.
pub(crate) fn encoded(encoding: Encoding, call: &Value) -> Vec<u8> {
    let text = call.to_string().into_bytes();
    match encoding {
        Encoding::Json => text,
        Encoding::Protobuf => {
            json::from_slice::<Call>(&text).expect("a call of a test").encode_to_vec()
        }
    }
}
