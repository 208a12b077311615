//! `POST /api/v1/executor`: what custom executors call.
//!
//! SUBSCRIBE is answered by a stream of events; every other call by 202, once what it brings is on
//! record.

use http::StatusCode;
use meros_agent_core::Input;
use meros_agent_core::executors::ExecutorKey;
use meros_agent_core::executors::talk::{self, FromExecutor, Refusal, Reported};
use meros_proto::ids::{ExecutorId, FrameworkId, TaskId};
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::executor::Call;
use meros_proto::v1::executor::call::{self, Type};
use meros_runtime::clock::Clock;
use tokio::sync::oneshot;

use super::answer::Answer;
use super::operator::{answer_encoding, call_encoding, read};
use super::{Api, Request};

impl Api {
    pub(super) async fn executor(&self, request: &Request) -> Answer {
        match self.try_executor(request).await {
            Ok(answer) | Err(answer) => answer,
        }
    }

    /// The checks in the order in which Mesos makes them.
    async fn try_executor(&self, request: &Request) -> Result<Answer, Answer> {
        let encoding = call_encoding(request)?;
        let (call, _room) = read::<Call>(encoding, &request.body)?;
        let from = key_of(&call).map_err(invalid)?;
        match call.r#type() {
            Type::Subscribe => {
                let subscribe = call.subscribe.ok_or_else(|| missing("subscribe"))?;
                self.subscribe(request, from, subscribe).await
            }
            Type::Update => {
                let update = call.update.ok_or_else(|| missing("update"))?;
                let reported = reported(&from, &update).map_err(invalid)?;
                self.ask(request, from, talk::Call::Update(reported)).await
            }
            Type::Message => {
                let message = call.message.ok_or_else(|| missing("message"))?;
                let data = message.data.unwrap_or_default();
                self.ask(request, from, talk::Call::Message(data)).await
            }
            Type::Heartbeat => Ok(Answer::empty(StatusCode::ACCEPTED)),
            Type::Unknown if call.r#type.is_none() => Err(missing("type")),
            Type::Unknown => Err(Answer::empty(StatusCode::NOT_IMPLEMENTED)),
        }
    }

    async fn subscribe(
        &self,
        request: &Request,
        from: ExecutorKey,
        subscribe: call::Subscribe,
    ) -> Result<Answer, Answer> {
        let encoding = answer_encoding(request)?;
        let ids = subscribe.unacknowledged_tasks.iter();
        let tasks = ids.map(|task| TaskId::from_proto(task.task_id.as_ref()));
        let tasks: Result<_, _> = tasks.collect();
        let updates = subscribe.unacknowledged_updates.iter();
        let updates: Result<_, _> = updates.map(|update| reported(&from, update)).collect();
        let (tasks, updates) =
            (tasks.map_err(|error| invalid(error.to_string()))?, updates.map_err(invalid)?);
        let (stream, events) = self.streams.open(self.host.clone(), self.inbox.clone(), encoding);
        let call = talk::Call::Subscribe { stream, tasks, updates };
        let asked = self.ask(request, from, call).await;
        if asked.is_err() {
            self.streams.close(stream);
        }
        asked.map(|_| Answer::events(encoding.media_type(), events))
    }

    /// Puts a call to the core, and waits until what it brings is on record.
    async fn ask(
        &self,
        request: &Request,
        from: ExecutorKey,
        call: talk::Call,
    ) -> Result<Answer, Answer> {
        let (sender, receiver) = oneshot::channel();
        // A caller that went away takes no answer.
        let answer = talk::Answer::new(move |answer| {
            let _ = sender.send(answer);
        });
        let mut caller = request.caller.clone();
        if self.may_be_tokenless(request) {
            caller.claims = self.tokenless.claims(&from).ok_or_else(|| {
                Answer::text(StatusCode::UNAUTHORIZED, "The executor needs its token")
                    .with("www-authenticate", "Bearer")
            })?;
        }
        let said = Box::new(FromExecutor { caller, from, call, answer });
        let stopping =
            || Answer::text(StatusCode::SERVICE_UNAVAILABLE, "The agent is shutting down");
        self.inbox.send(Input::Executor(said)).await.map_err(|_| stopping())?;
        match receiver.await {
            Ok(Ok(())) => Ok(Answer::empty(StatusCode::ACCEPTED)),
            Ok(Err(refusal)) => Err(Answer::text(status_of(refusal), refusal.to_string())),
            Err(_) => Err(stopping()),
        }
    }
}

fn status_of(refusal: Refusal) -> StatusCode {
    match refusal {
        Refusal::FrameworkNotFound | Refusal::ExecutorNotFound => StatusCode::BAD_REQUEST,
        Refusal::NotSubscribed | Refusal::NotItself => StatusCode::FORBIDDEN,
        Refusal::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
    }
}

fn key_of(call: &Call) -> Result<ExecutorKey, String> {
    let text = |error: meros_proto::ids::IdError| error.to_string();
    Ok(ExecutorKey {
        framework: FrameworkId::from_proto(call.framework_id.as_ref()).map_err(text)?,
        executor: ExecutorId::from_proto(call.executor_id.as_ref()).map_err(text)?,
    })
}

fn reported(from: &ExecutorKey, update: &call::Update) -> Result<Reported, String> {
    let status: v1::TaskStatus = update.status.clone().unwrap_or_default();
    let named = status.executor_id.as_ref().and_then(|id| id.value.as_deref());
    if let Some(named) = named.filter(|named| *named != from.executor.as_str()) {
        return Err(format!(
            "The update is of executor '{named}', the call of '{}'",
            from.executor
        ));
    }
    Reported::of(&status, wall())
}

fn wall() -> Timestamp {
    Clock::start().now().wall
}

fn missing(field: &str) -> Answer {
    invalid(format!("Expecting '{field}' to be present"))
}

fn invalid(why: String) -> Answer {
    let refusal = format!("Failed to validate executor::Call: {why}");
    Answer::text(StatusCode::BAD_REQUEST, refusal)
}
