//! A client of `/api/v1` in either encoding, with its event stream.

use std::net::SocketAddr;

use meros_proto::wire::{self, Encoding, Wire};
use meros_proto::{json, v1};
use meros_test_kit::within_patience;
use prost::Message;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::raw_http::{Records, header, status};

/// Both encodings.
pub(crate) const ENCODINGS: [Encoding; 2] = [Encoding::Json, Encoding::Protobuf];

/// A role's operator API and the encoding to use.
#[derive(Clone, Copy)]
pub(crate) struct Operator {
    pub(crate) address: SocketAddr,
    pub(crate) encoding: Encoding,
    pub(crate) is_agent: bool,
}

/// An answer. The body is decoded, or text.
#[derive(Debug, PartialEq)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: Value,
}

impl Operator {
    pub(crate) fn of_master(address: SocketAddr, encoding: Encoding) -> Self {
        Self { address, encoding, is_agent: false }
    }

    pub(crate) fn of_agent(address: SocketAddr, encoding: Encoding) -> Self {
        Self { address, encoding, is_agent: true }
    }

    /// Sends a call without a body, which must be answered with 200. Returns the field that is
    /// named after the call in lower case.
    pub(crate) async fn get(self, kind: &str) -> Value {
        self.ask(kind, &json!({"type": kind})).await
    }

    /// The same for a call with a body.
    pub(crate) async fn ask(self, kind: &str, call: &Value) -> Value {
        let answer = self.call(call).await;
        assert_eq!(answer.status, 200, "{call}: {answer:?}");
        assert_eq!(answer.body["type"], kind, "{answer:?}");
        answer.body[kind.to_lowercase()].clone()
    }

    /// Sends a call.
    pub(crate) async fn call(self, call: &Value) -> Answer {
        self.call_with("", call).await
    }

    /// Sends a call with additional headers, as complete lines.
    pub(crate) async fn call_with(self, headers: &str, call: &Value) -> Answer {
        let request = self.request(headers, &self.encoded(call));
        let mut stream = TcpStream::connect(self.address).await.expect("it listens");
        stream.write_all(&request).await.expect("it is read");
        let mut answer = Vec::new();
        let read = within_patience("the answer's end", stream.read_to_end(&mut answer)).await;
        read.expect("the answer is whole");
        let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n").expect("HTTP");
        let head = String::from_utf8_lossy(&answer[..end]).into_owned();
        let body = self.decoded(&head, &answer[end + 4..]);
        Answer { status: status(&head), head, body }
    }

    /// Opens the event stream of a SUBSCRIBE.
    pub(crate) async fn watch(self) -> OperatorStream {
        let request = self.request("", &self.encoded(&json!({"type": "SUBSCRIBE"})));
        let records = Records::open(self.address, &request).await;
        assert_eq!(status(&records.head), 200, "{}", records.head);
        let media = header(&records.head, "Content-Type");
        assert_eq!(media, Some(self.encoding.media_type()), "{}", records.head);
        OperatorStream { records, encoding: self.encoding }
    }

    fn request(self, headers: &str, body: &[u8]) -> Vec<u8> {
        let (address, encoding) = (self.address, self.encoding);
        let head = format!(
            "POST /api/v1 HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\
             Content-Type: {encoding}\r\nAccept: {encoding}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        [head.as_bytes(), body].concat()
    }

    /// Encodes a call, which may lack required fields.
    fn encoded(self, call: &Value) -> Vec<u8> {
        let text = call.to_string().into_bytes();
        let message = "a call of a test";
        match (self.encoding, self.is_agent) {
            (Encoding::Json, _) => text,
            (Encoding::Protobuf, false) => {
                json::from_slice::<v1::master::Call>(&text).expect(message).encode_to_vec()
            }
            (Encoding::Protobuf, true) => {
                json::from_slice::<v1::agent::Call>(&text).expect(message).encode_to_vec()
            }
        }
    }

    fn decoded(self, head: &str, body: &[u8]) -> Value {
        let text = || json!(String::from_utf8_lossy(body));
        match header(head, "Content-Type") {
            Some("application/json") => serde_json::from_slice(body).expect("it is JSON"),
            Some("application/x-protobuf") if self.is_agent => as_json::<v1::agent::Response>(body),
            Some("application/x-protobuf") => as_json::<v1::master::Response>(body),
            _ => text(),
        }
    }
}

/// An event stream.
pub(crate) struct OperatorStream {
    records: Records,
    encoding: Encoding,
}

impl OperatorStream {
    /// Waits for the next event, including heartbeats. `None`: the stream has ended.
    pub(crate) async fn next_of_all(&mut self) -> Option<Value> {
        let record = self.records.next().await?;
        Some(match self.encoding {
            Encoding::Json => serde_json::from_slice(&record).expect("a record is an event"),
            Encoding::Protobuf => as_json::<v1::master::Event>(&record),
        })
    }

    /// Waits for the next event of this type and skips others.
    pub(crate) async fn event(&mut self, kind: &str) -> Value {
        within_patience(kind, async {
            loop {
                let event = self.next_of_all().await;
                let event = event.unwrap_or_else(|| panic!("the stream ended before {kind}"));
                if event["type"] == kind {
                    return event[kind.to_lowercase()].clone();
                }
            }
        })
        .await
    }
}

/// Converts a complete protobuf message to JSON.
fn as_json<T: Wire>(bytes: &[u8]) -> Value {
    let message: T = wire::decode(Encoding::Protobuf, bytes).expect("a complete message");
    serde_json::from_slice(&wire::encode(Encoding::Json, &message)).expect("it is JSON")
}
