//! A session in a container: its output is a streamed response of the agent, and each piece of input a request.

use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_proto::ids::ContainerId;
use meros_proto::v1::agent::{ProcessIo, process_io};
use meros_sdk::http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::api::Api;
use super::streams::Records;
use crate::failure::Failure;

/// In base64 it still fits one record.
pub const PIECE_BYTES: usize = 512 << 10;

/// Names a session, or a container's main process, and takes its input.
pub struct Session {
    pub agent: Rc<Api>,
    pub id: ContainerId,
}

/// The output of a session that carries files or a connection.
pub struct Transfer(Records);

impl Session {
    /// Chooses the id of a new one.
    pub fn inside(agent: &Rc<Api>, container: &ContainerId) -> Result<Self, Failure> {
        let id = container.child(&uuid::Uuid::new_v4().to_string());
        Ok(Self {
            agent: Rc::clone(agent),
            id: id.map_err(|error| Failure::new(error.to_string()))?,
        })
    }

    /// As the v1 API takes it.
    pub fn container_id(&self) -> Value {
        let nest = |parent: Value, name| json!({"value": name, "parent": parent});
        self.id.as_str().split('.').fold(Value::Null, nest)
    }

    /// Opens it at `/sessions/KIND`.
    pub async fn open(&self, kind: &str, query: &[(&str, &str)]) -> Result<Transfer, Failure> {
        let query = query.iter().map(|(name, value)| format!("&{name}={}", encoded(value)));
        let path = format!(
            "/sessions/{kind}?id={}{}",
            encoded(self.id.as_str()),
            String::from_iter(query)
        );
        let accept = [("Accept", "application/x-protobuf")];
        let stream = self.agent.stream(Method::POST, &path, &accept, String::new()).await?;
        Ok(Transfer(Records::new(stream)))
    }

    /// Returns when the agent has room for more, so a slow reader slows the sender. No data ends the input.
    pub async fn send(&self, data: &[u8]) -> Result<(), Failure> {
        self.send_message(
            json!({"type": "DATA", "data": {"type": "STDIN", "data": STANDARD.encode(data)}}),
        )
        .await
    }

    /// Sends a `ProcessIO`.
    pub async fn send_message(&self, message: Value) -> Result<(), Failure> {
        let headers = [
            ("Content-Type", "application/recordio"),
            ("Message-Content-Type", "application/json"),
        ];
        let record = |input: Value| {
            let call = json!({"type": "ATTACH_CONTAINER_INPUT", "attach_container_input": input})
                .to_string();
            format!("{}\n{call}", call.len())
        };
        let body = record(json!({"type": "CONTAINER_ID", "container_id": self.container_id()}))
            + &record(json!({"type": "PROCESS_IO", "process_io": message}));
        self.agent.stream(Method::POST, "/api/v1", &headers, body).await.map(drop)
    }

    /// Sends all of `input` but its end. What comes after the session's end is dropped: its output says why.
    pub async fn send_all(&self, mut input: impl AsyncRead + Unpin) -> Result<(), Failure> {
        let (mut piece, mut is_open) = (Vec::with_capacity(PIECE_BYTES), true);
        let unreadable = |error| Failure::new(format!("read: {error}"));
        while input.read_buf(&mut piece).await.map_err(unreadable)? > 0 {
            is_open = is_open && unless_ended(self.send(&piece).await)?;
            piece.clear();
        }
        Ok(())
    }

    pub async fn end_input(&self) -> Result<(), Failure> {
        unless_ended(self.send(&[]).await).map(drop)
    }
}

impl Transfer {
    /// The next piece of data. `None`: the session has ended well.
    pub async fn next(&mut self) -> Result<Option<impl AsRef<[u8]> + use<>>, Failure> {
        while let Some(message) = self.0.next::<ProcessIo>().await? {
            match message.data {
                Some(data) if data.r#type() == process_io::data::Type::Stderr => {
                    return Err(Failure::new(String::from_utf8_lossy(data.data())));
                }
                Some(data) => return Ok(Some(data.data.unwrap_or_default())),
                None => {}
            }
        }
        Ok(None)
    }
}

/// Whether the session still exists.
fn unless_ended(sent: Result<(), Failure>) -> Result<bool, Failure> {
    match sent {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(false),
        sent => sent.map(|()| true),
    }
}

/// For a value in a query.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Each followed task and each forwarded connection takes descriptors, of which a shell often allows only 1,024.
pub fn allow_many_connections() {
    let limit = getrlimit(Resource::Nofile);
    // Otherwise a later connection fails, and says why.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}
