//! A terminal's command on its agent, through the same calls as `meros exec`.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_proto::ids::{AgentId, ContainerId};
use meros_proto::recordio;
use meros_proto::v1::agent::{self, ProcessIo, process_io};
use meros_proto::wire::{self, Encoding};
use meros_runtime::client::role;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::screen::Size;
use crate::api::Api;
use crate::front;

const SHELL: [&str; 3] = ["/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec /bin/sh"];
const JSON: &str = "application/json";
const RECORD_BYTES_MAX: usize = 1 << 20;
const ANSWER_BYTES_MAX: usize = 16 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Command {
    agent: AgentId,
    id: ContainerId,
}

/// A command's output. Dropping it ends the command.
pub(super) struct Source {
    body: Incoming,
    records: recordio::Decoder,
    is_shell: bool,
}

impl Command {
    pub(super) fn inside(agent: AgentId, container: &ContainerId) -> Option<Self> {
        Some(Self { agent, id: container.child(&uuid::Uuid::new_v4().to_string()).ok()? })
    }

    pub(super) async fn start(
        &self,
        api: &Api,
        request: &Request,
        size: Size,
    ) -> Result<Source, Rejection> {
        let chosen = Vec::from_iter(request.query.all("arg"));
        let is_shell = chosen.is_empty();
        let words = if is_shell { &SHELL[..] } else { &chosen[..] };
        let environment = json!({"variables": [{"name": "TERM", "value": "xterm-256color"}]});
        let launch = json!({
            "container_id": self.container_id(),
            "command": {"shell": false, "value": words[0], "arguments": words, "environment": environment},
            "container": {"type": "MESOS", "tty_info": tty_info(size)},
        });
        let call = call("launch_nested_container_session", &launch);
        match timeout(TIMEOUT, self.post(api, request, JSON, call)).await {
            Ok(Ok(body)) => {
                Ok(Source { body, records: recordio::Decoder::new(RECORD_BYTES_MAX), is_shell })
            }
            Ok(Err((status, why))) => Err(Rejection::new(status, not_started(is_shell, &why))),
            Err(_) => Err(Rejection::new(StatusCode::GATEWAY_TIMEOUT, "The agent didn't answer.")),
        }
    }

    /// Returns when the agent has room for more.
    pub(super) async fn send(
        &self,
        api: &Api,
        request: &Request,
        size: Option<Size>,
        keys: &[u8],
    ) -> Result<(), Rejection> {
        let resize = size.map(|it| json!({"type": "CONTROL", "control": {"type": "TTY_INFO", "tty_info": tty_info(it)}}));
        let data =
            json!({"type": "DATA", "data": {"type": "STDIN", "data": STANDARD.encode(keys)}});
        let mut inputs = vec![json!({"type": "CONTAINER_ID", "container_id": self.container_id()})];
        let messages = resize.into_iter().chain((!keys.is_empty()).then_some(data));
        inputs.extend(messages.map(|it| json!({"type": "PROCESS_IO", "process_io": it})));
        let mut body = Vec::new();
        for input in &inputs {
            recordio::append_record(&mut body, &call("attach_container_input", input));
        }
        let sent = self.post(api, request, "application/recordio", body).await;
        sent.map(drop).map_err(|(status, why)| Rejection::new(status, why))
    }

    /// As a shell reports it.
    pub(super) async fn exit_code(&self, api: &Api, request: &Request) -> Option<i32> {
        let call = call("wait_container", &json!({"container_id": self.container_id()}));
        let body = timeout(TIMEOUT, self.post(api, request, JSON, call)).await.ok()?.ok()?;
        let answer: agent::Response = wire::decode(Encoding::Protobuf, &read(body).await).ok()?;
        let status = answer.wait_container?.exit_status?;
        Some(match status & 0x7f {
            0 => status >> 8,
            signal => 128 + signal,
        })
    }

    fn container_id(&self) -> Value {
        let nest = |parent: Value, name| json!({"value": name, "parent": parent});
        self.id.as_str().split('.').fold(Value::Null, nest)
    }

    async fn post(
        &self,
        api: &Api,
        request: &Request,
        media_type: &'static str,
        body: Vec<u8>,
    ) -> Result<Incoming, (StatusCode, String)> {
        let mut head = http::Request::post("/api/v1")
            .header(CONTENT_TYPE, media_type)
            .header(ACCEPT, Encoding::Protobuf.media_type());
        if media_type != JSON {
            head = head.header("message-content-type", JSON);
        }
        let sent = head.body(role::whole(body)).expect("the headers are constants");
        let answer = front::ask_agent(api, request, self.agent.as_str(), sent).await;
        let (head, body) = answer.map_err(|why| (StatusCode::BAD_GATEWAY, why))?.into_parts();
        let status = match head.status {
            StatusCode::OK => return Ok(body),
            StatusCode::UNAUTHORIZED => {
                return Err((
                    StatusCode::FORBIDDEN,
                    "The agent doesn't accept your credential.".into(),
                ));
            }
            status if status.is_client_error() => status,
            _ => StatusCode::BAD_GATEWAY,
        };
        Err((status, String::from_utf8_lossy(&read(body).await).into_owned()))
    }
}

impl Source {
    /// The next piece, which is empty for a heartbeat. `None`: the command has ended. Cancelling loses nothing.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, String> {
        const BROKEN: &str = "The connection to the agent broke.";
        loop {
            if let Some(record) = self.records.next().map_err(|_| BROKEN)? {
                let message: ProcessIo =
                    wire::decode(Encoding::Protobuf, &record).map_err(|_| BROKEN)?;
                let data = message.data.unwrap_or_default();
                // A terminal has one stream. The other has Docker's reason for not starting the command.
                if data.r#type() == process_io::data::Type::Stderr {
                    return Err(not_started(self.is_shell, &String::from_utf8_lossy(data.data())));
                }
                return Ok(Some(data.data.unwrap_or_default()));
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            self.records.push(&frame.map_err(|_| BROKEN)?.into_data().unwrap_or_default());
        }
    }
}

fn not_started(is_shell: bool, why: &str) -> String {
    let why = why.trim();
    match is_shell {
        true => format!(
            "The shell didn't start: {why:.1000}. If this container has no shell (/bin/sh), enter a program of its image as the command."
        ),
        false => format!("The command didn't start: {why:.1000}"),
    }
}

fn call(name: &str, arguments: &Value) -> Vec<u8> {
    json!({"type": name.to_ascii_uppercase(), name: arguments}).to_string().into_bytes()
}

fn tty_info(size: Size) -> Value {
    json!({"window_size": {"rows": size.rows, "columns": size.columns}})
}

/// A short answer, or nothing.
async fn read(body: Incoming) -> Bytes {
    let whole = timeout(TIMEOUT, Limited::new(body, ANSWER_BYTES_MAX).collect()).await;
    whole.ok().and_then(Result::ok).map(|it| it.to_bytes()).unwrap_or_default()
}
