//! Sends the calls of a queue over one connection.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meros_proto::recordio::{self, ACKNOWLEDGEMENTS_MAX, ACKNOWLEDGEMENTS_TYPE};
use meros_proto::v1::scheduler::Call;
use meros_proto::v1::scheduler::call::Type;
use meros_proto::wire::{self, Encoding};
use rand::rngs::StdRng;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::answer::{self, ToCall};
use super::calls::{Link, Queued};
use super::event::{CallFailed, CallFailure};
use super::machine::Input;
use super::subscription::PATH;
use crate::authorization::Authorization;
use crate::backoff::Backoff;
use crate::http::{HttpClient, HttpError, Method, Response};

const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_LAST: Duration = Duration::from_secs(1);
/// How often a call is sent before it fails, if connections break.
const TRIES_MAX: u32 = 6;
/// Fewer calls stay in the queue until their turn, so that a small queue's limit holds.
const BACKLOG_MIN: usize = 16;
const BATCH_BYTES_MAX: usize = 1 << 20;

/// What became of calls in one request. Those that weren't taken are then sent singly.
#[derive(Default)]
struct Attempt {
    tried: usize,
    taken: usize,
    /// Why it isn't known whether they arrived.
    unanswered: Option<String>,
}

pub(super) struct CallSender {
    pub(super) client: HttpClient,
    pub(super) encoding: Encoding,
    pub(super) authorization: Authorization,
    pub(super) link: watch::Receiver<Option<Link>>,
    pub(super) unanswered: Arc<AtomicUsize>,
    pub(super) inbox: mpsc::Sender<Input>,
    pub(super) rng: StdRng,
    /// The subscription whose master takes calls only one by one.
    pub(super) unbatched_epoch: Option<u64>,
}

impl CallSender {
    /// Sends calls until `queue` is closed. After `stop`, sends only those that are in the queue
    /// already.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Queued>, stop: CancellationToken) {
        loop {
            let queued = tokio::select! {
                queued = queue.recv() => queued,
                () = stop.cancelled(), if !queue.is_closed() => {
                    queue.close();
                    continue;
                }
            };
            let Some(queued) = queued else { return };
            let takes_more = match self.batch_type(&queued) {
                Some(ACKNOWLEDGEMENTS_TYPE) => true,
                Some(_) => queue.len() >= BACKLOG_MIN,
                None => false,
            };
            let more = if takes_more { ACKNOWLEDGEMENTS_MAX - 1 } else { 0 };
            let mut batch = VecDeque::from([queued]);
            batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(more));
            while !batch.is_empty() {
                let Attempt { tried, taken, unanswered } = self.deliver_together(&batch).await;
                self.unanswered.fetch_sub(taken, Ordering::Relaxed);
                for queued in batch.drain(..tried.max(1)).skip(taken) {
                    if !self.deliver_and_report(queued, unanswered.as_deref()).await {
                        return;
                    }
                }
            }
        }
    }

    /// The `Content-Type` with which a call may be sent together with others.
    fn batch_type(&self, queued: &Queued) -> Option<&'static str> {
        match queued.call.r#type() {
            _ if self.encoding != Encoding::Protobuf
                || self.unbatched_epoch == Some(queued.epoch) =>
            {
                None
            }
            Type::Acknowledge => Some(ACKNOWLEDGEMENTS_TYPE),
            Type::Accept | Type::Decline | Type::Kill => Some(recordio::CALLS_TYPE),
            _ => None,
        }
    }

    /// Tries once to send the first calls of `batch` in one request.
    async fn deliver_together(&mut self, batch: &VecDeque<Queued>) -> Attempt {
        let (mut attempt, mut body) = (Attempt::default(), Vec::new());
        let kind = batch.get(1).and_then(|it| self.batch_type(it));
        let Some((link, kind)) = self.link.borrow().clone().zip(kind) else { return attempt };
        for queued in batch
            .iter()
            .take_while(|it| it.epoch == link.epoch && self.batch_type(it) == Some(kind))
        {
            let record = wire::encode(Encoding::Protobuf, &queued.call);
            if body.len() + record.len() > BATCH_BYTES_MAX {
                break;
            }
            recordio::append_record(&mut body, &record);
            attempt.tried += 1;
        }
        if attempt.tried < 2 {
            return attempt;
        }
        let (url, mut ended) = (link.master.url(PATH), self.link.clone());
        let answer = tokio::select! {
            answer = self.post(&url, &link, kind, body.into()) => answer,
            _ = ended.wait_for(|now| now.as_ref() != Some(&link)) => return attempt,
        };
        match answer {
            Ok(answer) if answer.status.is_success() => {
                attempt.taken = answer.text().parse().unwrap_or(attempt.tried).min(attempt.tried);
            }
            Ok(answer) if answer.status.is_client_error() => {
                self.unbatched_epoch = Some(link.epoch);
            }
            // From a proxy, which may have passed the request on.
            Ok(answer) if answer.status.is_server_error() && answer.status != 503 => {
                attempt.unanswered = Some(answer.status.to_string());
            }
            Err(error) if !error.is_unsent() => attempt.unanswered = Some(error.to_string()),
            _ => {}
        }
        attempt
    }

    /// `unanswered` says why the call may have arrived already. Returns false if the driver has ended.
    async fn deliver_and_report(&mut self, queued: Queued, unanswered: Option<&str>) -> bool {
        let epoch = queued.epoch;
        let mut input = match unanswered.filter(|_| !answer::may_repeat(queued.call.r#type())) {
            Some(why) => Some(failed(queued.call, CallFailure::Unanswered(why.to_owned()))),
            None => self.deliver(queued).await,
        };
        if let Some(Input::CallFailed { failed }) = &input
            && let Some(call) = failed.withdrawal()
        {
            if let Some(failure) = input
                && self.inbox.send(failure).await.is_err()
            {
                return false;
            }
            input = self.deliver(Queued { epoch, call }).await;
        }
        self.unanswered.fetch_sub(1, Ordering::Relaxed);
        match input {
            Some(input) => self.inbox.send(input).await.is_ok(),
            None => true,
        }
    }

    /// Sends a call until it is answered, and returns what the state machine needs to know about
    /// the answer. Gives up when the subscription ends. A TEARDOWN may itself end the subscription,
    /// so it is repeated until the next one.
    async fn deliver(&mut self, queued: Queued) -> Option<Input> {
        let Queued { epoch, call } = queued;
        let link = self.link.borrow_and_update().clone().filter(|link| link.epoch == epoch);
        let Some(link) = link else { return dropped(epoch, call) };
        let is_teardown = call.r#type() == Type::Teardown;
        if is_teardown {
            // Fails only if the driver has ended.
            let _ = self.inbox.send(Input::TearingDown { attempt: epoch }).await;
        }
        let is_over = |now: &Option<Link>| match now {
            Some(now) => now.epoch != epoch,
            None => !is_teardown,
        };
        let url = link.master.url(PATH);
        let body = bytes::Bytes::from(wire::encode(self.encoding, &call));
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_LAST);
        let mut tries = 0;
        loop {
            let mut ended = self.link.clone();
            let over = ended.wait_for(is_over);
            let answer = tokio::select! {
                answer = self.post(&url, &link, self.encoding.media_type(), body.clone()) => answer,
                _ = over => return dropped(epoch, call),
            };
            let delay = backoff.next(&mut self.rng);
            match answer {
                Ok(response) => match ToCall::of(
                    self.authorization.status_of(response.status),
                    &response.text(),
                ) {
                    ToCall::Busy => {}
                    meaning => return answered(epoch, call, meaning, &response),
                },
                Err(error) => {
                    tries += 1;
                    let again = error.is_unsent() || answer::may_repeat(call.r#type());
                    if !again || tries == TRIES_MAX {
                        return match call.r#type() {
                            Type::UpdateFramework => changed(epoch, call, false),
                            _ => Some(failed(call, CallFailure::Unanswered(error.to_string()))),
                        };
                    }
                }
            }
            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                _ = ended.wait_for(is_over) => return dropped(epoch, call),
            }
        }
    }

    async fn post(
        &self,
        url: &str,
        link: &Link,
        content_type: &str,
        body: bytes::Bytes,
    ) -> Result<Response, HttpError> {
        let mut headers = vec![
            ("content-type", content_type),
            ("accept", self.encoding.media_type()),
            ("mesos-stream-id", &link.stream_id),
        ];
        let authorization = self.authorization.header();
        if let Some(authorization) = &authorization {
            headers.push(("authorization", authorization));
        }
        self.client.request(Method::POST, url, &headers, body).await
    }
}

fn answered(epoch: u64, call: Call, meaning: ToCall, response: &Response) -> Option<Input> {
    let status = response.status.as_u16();
    let kind = call.r#type();
    match meaning {
        ToCall::Taken if kind == Type::Teardown => Some(Input::TornDown { attempt: epoch }),
        ToCall::Taken if kind == Type::UpdateFramework => changed(epoch, call, true),
        ToCall::Unsubscribed if kind == Type::UpdateFramework => changed(epoch, call, false),
        // The answer of masters that don't support the call: old versions of Meros, and Mesos
        // before 1.9.
        ToCall::Refused if kind == Type::UpdateFramework && status == 501 => {
            changed(epoch, call, false)
        }
        ToCall::Taken | ToCall::Busy => None,
        ToCall::Unsubscribed => Some(Input::Unsubscribed {
            attempt: epoch,
            call: kind,
            why: format!("{} was answered {status}: {}", kind.as_str_name(), response.text()),
        }),
        ToCall::Refused => {
            Some(failed(call, CallFailure::Refused { status, message: response.text() }))
        }
    }
}

/// The call was dropped. Only a change of the framework's description must still be applied.
fn dropped(epoch: u64, call: Call) -> Option<Input> {
    match call.r#type() {
        Type::UpdateFramework => changed(epoch, call, false),
        _ => None,
    }
}

fn changed(epoch: u64, call: Call, taken: bool) -> Option<Input> {
    let update = Box::new(call.update_framework?);
    Some(Input::FrameworkChanged { attempt: epoch, update, taken })
}

fn failed(call: Call, why: CallFailure) -> Input {
    tracing::warn!(call = call.r#type().as_str_name(), %why, "a call failed");
    Input::CallFailed { failed: Box::new(CallFailed { call, why }) }
}
