//! Sends a SUBSCRIBE and reads its event stream.

use std::time::Duration;

use meros_proto::recordio;
use meros_proto::subscription;
use meros_proto::succession::TERM_HEADER;
use meros_proto::v1::scheduler;
use meros_proto::versions::MASTERS_HEADER;
use meros_proto::wire::{self, Encoding};
use tokio::sync::mpsc;

use super::address::Address;
use super::discovery::DiscoveredMasters;
use super::machine::Input;
use super::succession;
use crate::authorization::Authorization;
use crate::http::{HttpClient, Limits, Method, StatusCode, Streaming};

/// The path of the scheduler API.
pub(super) const PATH: &str = "/api/v1/scheduler";

/// Larger than an OFFERS event with all agents of a large cluster.
const RECORD_BYTES_MAX: usize = 256 << 20;
/// The maximum size of an error's text.
const REFUSAL_BYTES_MAX: usize = 64 << 10;

pub(super) struct Attempt {
    pub(super) which: subscription::Attempt,
    pub(super) master: Address,
    pub(super) call: Box<scheduler::Call>,
    pub(super) within: Duration,
    pub(super) encoding: Encoding,
    pub(super) authorization: Authorization,
    pub(super) configured: Vec<Address>,
    pub(super) discovered: DiscoveredMasters,
}

/// Sends SUBSCRIBE and passes on the result and the events, until the stream or the driver ends.
pub(super) async fn subscribe(attempt: Attempt, inbox: mpsc::Sender<Input>) {
    let number = attempt.which.number;
    // A separate client, because a stream's connection must not be shared.
    let client = HttpClient::with_limits(Limits { answer: attempt.within, ..Limits::default() });
    let url = attempt.master.url(PATH);
    let media_type = attempt.encoding.media_type();
    let which = attempt.which.to_string();
    let mut headers = vec![
        ("content-type", media_type),
        ("accept", media_type),
        (subscription::HEADER, which.as_str()),
    ];
    let authorization = attempt.authorization.header();
    if let Some(authorization) = &authorization {
        headers.push(("authorization", authorization));
    }
    let body = wire::encode(attempt.encoding, attempt.call.as_ref());
    let last = match client.stream(Method::POST, &url, &headers, body).await {
        Err(error) => Input::Failed { attempt: number, why: error.to_string() },
        Ok(stream) if stream.status != StatusCode::OK => {
            refused(number, &attempt.authorization, stream).await
        }
        Ok(stream) => {
            attempt.discovered.learn(&attempt.master, stream.header(MASTERS_HEADER));
            let stream_id = stream.header("mesos-stream-id").map(str::to_owned);
            if inbox.send(Input::Opened { attempt: number, stream_id }).await.is_err() {
                return;
            }
            // Masters of Mesos name no term.
            let term = stream.header(TERM_HEADER).and_then(|term| term.parse().ok());
            let Attempt { master, configured, discovered, .. } = &attempt;
            let replaced = async {
                succession::replaced(master, term?, configured, discovered).await;
                Some(())
            };
            let ended = tokio::select! {
                ended = read(number, attempt.encoding, stream, &inbox) => ended,
                Some(()) = replaced => Some("another master leads".to_owned()),
            };
            match ended {
                Some(why) => Input::Closed { attempt: number, why },
                None => return,
            }
        }
    };
    // Fails only if the driver has ended.
    let _ = inbox.send(last).await;
}

async fn refused(attempt: u64, caller: &Authorization, stream: Streaming) -> Input {
    let status = caller.status_of(stream.status);
    let location = stream.header("location").map(str::to_owned);
    let body = match stream.whole(REFUSAL_BYTES_MAX).await {
        Ok(response) => response.text(),
        Err(error) => error.to_string(),
    };
    Input::Answered { attempt, status, location, body }
}

/// Reads events until the stream ends, and returns the reason. `None`: the driver has ended.
async fn read(
    attempt: u64,
    asked_for: Encoding,
    mut stream: Streaming,
    inbox: &mpsc::Sender<Input>,
) -> Option<String> {
    let encoding =
        stream.header("content-type").and_then(Encoding::from_media_type).unwrap_or(asked_for);
    let mut records = recordio::Decoder::new(RECORD_BYTES_MAX);
    loop {
        match stream.chunk().await {
            Ok(Some(chunk)) => records.push(&chunk),
            Ok(None) => return Some("the master closed the stream".to_owned()),
            Err(error) => return Some(error.to_string()),
        }
        loop {
            let record = match records.next() {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(error) => return Some(format!("the stream can't be read: {error}")),
            };
            let event = match wire::decode::<scheduler::Event>(encoding, &record) {
                Ok(event) => Box::new(event),
                Err(error) => return Some(format!("an event can't be read: {error}")),
            };
            if inbox.send(Input::Event { attempt, event, record }).await.is_err() {
                return None;
            }
        }
    }
}
