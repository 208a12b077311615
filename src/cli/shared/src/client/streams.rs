//! Reads streams: server-sent events of frameworks (WHATWG HTML 9.2), and RecordIO of the v1 APIs.

use meros_proto::recordio::Decoder;
use meros_proto::wire::{self, Encoding, Wire};
use meros_sdk::http::{Method, Streaming};
use serde_json::Value;

use super::api::Api;
use crate::failure::Failure;

/// The longest line that is accepted. Marathon's events are far shorter.
const LINE_MAX: usize = 16 << 20;

/// An open event stream.
pub struct Events {
    stream: Streaming,
    unread: Vec<u8>,
}

impl Events {
    /// Opens the stream. Later events are not missed.
    pub async fn open(marathon: &Api) -> Option<Self> {
        marathon.events("/v2/events?plan-format=light").await.map(Self::new)
    }

    pub fn new(stream: Streaming) -> Self {
        Self { stream, unread: Vec::new() }
    }

    /// The next event's data. `None`: the stream has ended.
    pub async fn next(&mut self) -> Result<Option<Value>, Failure> {
        loop {
            while let Some(line) = self.line() {
                // Each event has one line of data, with its type in it.
                let data =
                    line.strip_prefix("data:").and_then(|data| serde_json::from_str(data).ok());
                if let Some(event) = data {
                    return Ok(Some(event));
                }
            }
            if self.unread.len() > LINE_MAX {
                return Err(Failure::new("Marathon's event stream has a line without an end"));
            }
            match self.stream.chunk().await {
                Ok(Some(chunk)) => self.unread.extend_from_slice(&chunk),
                // The caller reopens a broken stream like one that has ended.
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    fn line(&mut self) -> Option<String> {
        let end = self.unread.iter().position(|byte| *byte == b'\n')?;
        let line: Vec<u8> = self.unread.drain(..=end).collect();
        Some(String::from_utf8_lossy(&line).trim_end().to_owned())
    }
}

/// The streamed response to a v1 call, in protobuf.
pub struct Records {
    stream: Streaming,
    decoder: Decoder,
}

impl Records {
    pub async fn open(api: &Api, call: &Value) -> Result<Self, Failure> {
        let headers = [("Content-Type", "application/json"), ("Accept", "application/x-protobuf")];
        let stream = api.stream(Method::POST, "/api/v1", &headers, call.to_string()).await?;
        Ok(Self::new(stream))
    }

    pub fn new(stream: Streaming) -> Self {
        // The first record of SUBSCRIBE is the whole cluster.
        Self { stream, decoder: Decoder::new(1 << 30) }
    }

    pub async fn next<T: Wire>(&mut self) -> Result<Option<T>, Failure> {
        let broken =
            |why: &dyn std::fmt::Display| Failure::new(format!("the stream broke off: {why}"));
        loop {
            if let Some(record) = self.decoder.next().map_err(|error| broken(&error))? {
                return wire::decode(Encoding::Protobuf, &record)
                    .map(Some)
                    .map_err(|error| broken(&error));
            }
            let chunk = self.stream.chunk().await.map_err(|error| {
                broken(&error).hint("the server has stopped, or no longer accepts the credential")
            });
            match chunk? {
                Some(chunk) => self.decoder.push(&chunk),
                None => return Ok(None),
            }
        }
    }
}
