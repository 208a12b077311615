//! A custom executor that the test plays, over a plain TCP connection to the agent, in JSON or
//! protobuf. The process on the host only waits.

use std::net::SocketAddr;

use meros_proto::json;
use meros_proto::v1::executor::{Call, Event};
use meros_proto::wire::Encoding;
use meros_test_kit::within_patience;
use prost::Message;
use serde_json::{Value, json};

use crate::raw_http::{Raw, Records, exchange, header, status};

/// The identity and encoding of an executor.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) agent: SocketAddr,
    pub(crate) encoding: Encoding,
    pub(crate) framework: String,
    pub(crate) id: String,
    /// For an agent that authenticates executors.
    pub(crate) token: Option<String>,
}

impl Caller {
    /// Makes a call.
    pub(crate) async fn call(&self, call: Value) -> Raw {
        exchange(self.agent, &self.request(self.encoding.media_type(), call)).await
    }

    /// Encodes a call as an HTTP request. `accept` is the media type of the answer.
    pub(crate) fn request(&self, accept: &str, mut call: Value) -> Vec<u8> {
        call["framework_id"] = json!({"value": self.framework});
        call["executor_id"] = json!({"value": self.id});
        let encoding = self.encoding;
        let headers = format!("Accept: {accept}\r\nContent-Type: {encoding}\r\n");
        request(self.agent, &(self.authorization() + &headers), &encoded(encoding, &call))
    }

    /// The header with its token as a complete line, or nothing.
    pub(crate) fn authorization(&self) -> String {
        self.token.as_ref().map(|it| format!("Authorization: Bearer {it}\r\n")).unwrap_or_default()
    }

    /// Subscribes with unacknowledged TaskInfos and updates; the latter come from
    /// [`Executor::update`].
    pub(crate) async fn subscribe(self, tasks: &[Value], updates: &[Value]) -> Executor {
        let mut stream = self.open(tasks, updates).await;
        let event = next(&mut stream, self.encoding).await.expect("the stream goes on");
        assert_eq!(event["type"], "SUBSCRIBED", "{event}");
        let updates = u8::try_from(updates.len()).expect("a few");
        Executor { caller: self, subscribed: event["subscribed"].clone(), stream, updates }
    }

    /// Opens the stream of a SUBSCRIBE.
    async fn open(&self, tasks: &[Value], updates: &[Value]) -> Records {
        let subscribe = json!({"unacknowledged_tasks": tasks, "unacknowledged_updates": updates});
        let call = json!({"type": "SUBSCRIBE", "subscribe": subscribe});
        let request = self.request(self.encoding.media_type(), call);
        let stream = Records::open(self.agent, &request).await;
        let head = &stream.head;
        assert_eq!(status(head), 200, "{head}");
        assert_eq!(header(head, "Transfer-Encoding"), Some("chunked"), "{head}");
        assert_eq!(header(head, "Content-Type"), Some(self.encoding.media_type()), "{head}");
        stream
    }
}

/// A subscribed executor.
pub(crate) struct Executor {
    pub(crate) caller: Caller,
    /// The SUBSCRIBED event's body.
    pub(crate) subscribed: Value,
    stream: Records,
    updates: u8,
}

impl Executor {
    /// Subscribes in JSON: [`Caller::subscribe`].
    pub(crate) async fn subscribe(
        agent: SocketAddr,
        framework: &str,
        id: &str,
        tasks: &[Value],
        updates: &[Value],
    ) -> Self {
        let (framework, id) = (framework.to_owned(), id.to_owned());
        let caller = Caller { agent, encoding: Encoding::Json, framework, id, token: None };
        caller.subscribe(tasks, updates).await
    }

    /// Waits for the next event, which must be of this type. Returns its body.
    pub(crate) async fn event(&mut self, kind: &str) -> Value {
        let event = self.next().await.unwrap_or_else(|| panic!("the stream ended before {kind}"));
        assert_eq!(event["type"], kind, "{event}");
        event[kind.to_lowercase()].clone()
    }

    /// The next event. `None`: the stream has ended.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        within_patience("an event", next(&mut self.stream, self.caller.encoding)).await
    }

    /// Sends a status update and waits for its acknowledgement. Returns the update, for a later
    /// subscription.
    pub(crate) async fn update(&mut self, task: &str, state: &str) -> Value {
        self.updates += 1;
        let update = self.unsent(task, state, self.updates);
        self.accepted(json!({"type": "UPDATE", "update": update})).await;
        let acknowledged = self.event("ACKNOWLEDGED").await;
        assert_eq!(acknowledged["uuid"], update["status"]["uuid"]);
        update
    }

    /// Creates a status update without sending it. Its uuid contains `number`.
    pub(crate) fn unsent(&self, task: &str, state: &str, number: u8) -> Value {
        // 16 bytes with this number, in base64.
        let uuid = base64(&[number; 16]);
        json!({"status": {
            "task_id": {"value": task}, "state": state, "source": "SOURCE_EXECUTOR", "uuid": uuid,
            "message": format!("{task} says so"), "data": "aGVsbG8=",
        }})
    }

    /// Sends a call, which must be accepted.
    pub(crate) async fn accepted(&self, call: Value) {
        let answer = self.call(call).await;
        assert_eq!((answer.status, answer.body.as_str()), (202, ""), "{answer:?}");
    }

    /// Sends a call.
    pub(crate) async fn call(&self, call: Value) -> Raw {
        self.caller.call(call).await
    }
}

async fn next(stream: &mut Records, encoding: Encoding) -> Option<Value> {
    let record = stream.next().await?;
    let json = match encoding {
        Encoding::Json => record,
        Encoding::Protobuf => json::to_vec(&Event::decode(&*record).expect("a record is an event")),
    };
    Some(serde_json::from_slice(&json).expect("a record is an event"))
}

/// Creates a POST request to the executor API.
pub(crate) fn request(agent: SocketAddr, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "POST /api/v1/executor HTTP/1.1\r\nHost: {agent}\r\nConnection: close\r\n{headers}\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// Encodes a call, which may lack required fields.
fn encoded(encoding: Encoding, call: &Value) -> Vec<u8> {
    let text = call.to_string().into_bytes();
    match encoding {
        Encoding::Json => text,
        Encoding::Protobuf => {
            json::from_slice::<Call>(&text).expect("a call of a test").encode_to_vec()
        }
    }
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let byte = |index: usize| u32::from(chunk.get(index).copied().unwrap_or_default());
        let bits = byte(0) << 16 | byte(1) << 8 | byte(2);
        for place in 0..4 {
            let digit = DIGITS[(bits >> (18 - 6 * place) & 63) as usize];
            text.push(if place <= chunk.len() { char::from(digit) } else { '=' });
        }
    }
    text
}
