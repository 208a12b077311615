//! A task's output, files and resource use, fetched from its agent, which browsers often can't reach.
//!
//! Both the master's and the agent's ACLs apply. Only the agent's registered address is contacted.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use maud::html;
use meros_access::{Audience, not_authorized};
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::Action;
use meros_proto::task_state;
use meros_runtime::client::role::{self, Answer, Peer, RoleClient};
use meros_runtime::files::growth;
use meros_runtime::spawn::spawn;
use meros_web::{show, url};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use warp::reply::{Reply, Response};

use super::context::{Context, FrameworkTask};
use crate::front;

/// How much of the end of a file is shown at first. A reader that falls further behind skips ahead.
const TAIL_BYTES: u64 = 256 << 10;
/// The same for each of several tasks.
const SHORT_TAIL_BYTES: u64 = 32 << 10;
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const PIECE_PAUSE: Duration = Duration::from_millis(200);
const RESPONSE_MAX: Duration = Duration::from_secs(30);
const ANSWER_BYTES_MAX: usize = 1 << 20;
const TIMEOUT: Duration = growth::WAIT_MAX.saturating_add(Duration::from_secs(5));
const CPU_SAMPLE: Duration = Duration::from_secs(1);
const FORGOTTEN: &str =
    "The master no longer knows every task. `meros job logs` still prints a run's output.";
const UNREADABLE: &str = "An ended task has no files here: it never started, they are deleted, or its agent doesn't answer.";

/// GET `/ui/task/output`: lines of JSON, each with the `text` from `offset` on and the next `offset`.
///
/// Finding the task takes a snapshot of the cluster, so one response carries many pieces. It ends when the
/// task is silent, and after [`RESPONSE_MAX`]; the next request then sees its state and permissions anew.
pub(super) async fn output(cx: Context) -> Result<Response, Rejection> {
    let query = &cx.request.query;
    let file = if query.get("file") == Some("stderr") { "stderr" } else { "stdout" };
    let wanted: u64 = query.get("offset").and_then(|it| it.parse().ok()).unwrap_or(0);
    let closed = cx.api.connections.closed.clone();
    let sandbox = Sandbox::of(&cx, cx.task(), Action::AccessSandbox)?;
    drop(cx);
    let first = sandbox.piece(file, wanted).await?;
    let (client, pieces) = mpsc::channel(1);
    spawn(async move {
        tokio::select! {
            _ = sandbox.follow(file, first, &client) => {}
            () = client.closed() => {}
            () = closed.cancelled() => {}
        }
    });
    Ok(as_lines(pieces))
}

/// GET `/ui/tasks/output`: the same for each `task=OFFSET:ID`, in one response, which ends after [`RESPONSE_MAX`].
pub(super) fn outputs(cx: &Context) -> Response {
    let file = if cx.request.query.get("file") == Some("stderr") { "stderr" } else { "stdout" };
    let wanted = cx.request.query.all("task").filter_map(|it| it.split_once(':'));
    let (client, pieces) = mpsc::channel(show::OUTPUTS_MAX);
    let followers = Vec::from_iter(wanted.take(show::OUTPUTS_MAX).map(|(offset, id)| {
        let (id, offset, client) = (id.to_owned(), offset.parse().unwrap_or(0), client.clone());
        let found = cx.task_with_id(&id);
        let message = match found {
            Some(_) => "You may not see this output, or an agent is absent.",
            None => FORGOTTEN,
        };
        let sandbox = Sandbox::of(cx, found, Action::AccessSandbox).ok();
        let sandbox = sandbox.map(|it| Sandbox { tail_bytes: SHORT_TAIL_BYTES, ..it });
        async move {
            match sandbox {
                Some(sandbox) => sandbox.follow_as(&id, file, offset, &client).await,
                None => {
                    let last = json!({"task": id, "ended": true, "message": message});
                    client.send(format!("{last}\n")).await.unwrap_or_default();
                }
            }
        }
    }));
    let closed = cx.api.connections.closed.clone();
    spawn(async move {
        tokio::select! {
            _ = tokio::time::timeout(RESPONSE_MAX, futures_util::future::join_all(followers)) => {}
            () = client.closed() => {}
            () = closed.cancelled() => {}
        }
    });
    as_lines(pieces)
}

pub(super) fn as_lines(mut pieces: mpsc::Receiver<String>) -> Response {
    let lines = stream::poll_fn(move |task| pieces.poll_recv(task)).map(Ok::<_, Infallible>);
    let response = warp::reply::stream(lines).into_response();
    respond::with_header(response, CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"))
}

/// GET `/ui/task/usage`: a part of the task's page.
pub(super) async fn usage(cx: Context) -> Result<Response, Rejection> {
    let sandbox = Sandbox::of(&cx, cx.task(), Action::ViewContainer)?;
    drop(cx);
    let before = sandbox.statistics().await?;
    tokio::time::sleep(CPU_SAMPLE).await;
    let after = sandbox.statistics().await?;
    let increase = |name: &str| Some(after[name].as_f64()? - before[name].as_f64()?);
    let cpus = || {
        Some(
            (increase("cpus_user_time_secs")? + increase("cpus_system_time_secs")?).max(0.0)
                / increase("timestamp")?,
        )
    };
    let mebibytes = |name: &str| Some(after[name].as_f64()? / f64::from(1 << 20));
    let card = |title, used: Option<f64>, limit: Option<f64>, unit: fn(f64) -> String| {
        show::list(used.map(|used| {
            show::card(
                title,
                &unit(used),
                show::list(limit.map(|limit| show::usage(used, limit, unit))),
            )
        }))
    };
    let memory = mebibytes("mem_rss_bytes").or(mebibytes("mem_total_bytes"));
    let cards = [
        card("CPUs used", cpus(), after["cpus_limit"].as_f64(), show::number),
        card("Memory used", memory, mebibytes("mem_soft_limit_bytes"), show::mebibytes),
        card(
            "Disk used",
            mebibytes("disk_used_bytes"),
            mebibytes("disk_limit_bytes"),
            show::mebibytes,
        ),
    ];
    Ok(respond::body(
        "text/html; charset=utf-8",
        html! { @for card in cards { (card) } }.into_string().into(),
    ))
}

/// Why something of a sandbox can't be shown.
pub(super) struct Failure {
    pub(super) status: StatusCode,
    pub(super) message: String,
    /// The status of the agent's refusal, or 413 for an answer that is too long.
    pub(super) of_agent: Option<StatusCode>,
}

impl Failure {
    fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), of_agent: None }
    }
}

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Self {
        Self::new(failure.status, failure.message)
    }
}

pub(super) struct Sandbox {
    client: RoleClient,
    agent: SocketAddr,
    peer: Peer,
    authorization: Option<HeaderValue>,
    framework: String,
    executor: String,
    directory: String,
    has_ended: bool,
    tail_bytes: u64,
}

impl Sandbox {
    /// It doesn't borrow `cx`, whose snapshot shouldn't be held while the agent is asked.
    pub(super) fn of(
        cx: &Context,
        task: Option<FrameworkTask<'_>>,
        action: Action,
    ) -> Result<Self, Failure> {
        let missing = |text| Failure::new(StatusCode::NOT_FOUND, text);
        let (framework, task) =
            task.ok_or_else(|| missing("The master doesn't know this task."))?;
        if !cx.viewer().may_on_task(action, &framework.spec, task) {
            return Err(Failure::new(StatusCode::FORBIDDEN, not_authorized("see this", action)));
        }
        let agent =
            cx.agent(&task.agent).and_then(|it| it.spec.pid.rsplit('@').next()?.parse().ok());
        let executor = task.executor.as_ref().map_or(task.id.as_str(), |id| id.as_str()).to_owned();
        // An executor writes the status. A valid id can't point to other sandboxes.
        let nested = super::tasks::container(task).map(|id| id.nested_path()).unwrap_or_default();
        let has_tls = cx.agent(&task.agent).is_some_and(|it| it.spec.tls.is_some());
        let agent = agent.ok_or_else(|| missing("The task's agent isn't registered."))?;
        let authorization =
            front::authorization(&cx.api.guard, &cx.request, Audience::Agent(agent));
        Ok(Self {
            client: cx.api.roles.clone(),
            peer: if has_tls { Peer::Agent(task.agent.clone()) } else { Peer::Unverified },
            agent,
            authorization,
            directory: format!("/framework/{}/executor/{executor}/latest{nested}", framework.id),
            framework: framework.id.to_string(),
            executor,
            has_ended: task_state::is_terminal(task.state),
            tail_bytes: TAIL_BYTES,
        })
    }

    /// Sends `piece` and those after it. If a failure lasts, the next request reports it.
    async fn follow(
        &self,
        file: &str,
        mut piece: Value,
        client: &mpsc::Sender<String>,
    ) -> Option<()> {
        let deadline = Instant::now() + RESPONSE_MAX;
        loop {
            client.send(format!("{piece}\n")).await.ok()?;
            let goes_on = piece["text"] != "" && Instant::now() < deadline;
            let offset = piece["offset"].as_u64().filter(|_| goes_on)?;
            tokio::time::sleep(PIECE_PAUSE).await;
            piece = self.piece(file, offset).await.ok()?;
        }
    }

    /// Sends the pieces from `offset` on, each with `task`, until the task has ended.
    async fn follow_as(
        &self,
        task: &str,
        file: &str,
        mut offset: u64,
        client: &mpsc::Sender<String>,
    ) {
        loop {
            let (mut piece, pause) = match self.piece(file, offset).await {
                Ok(piece) => (piece, PIECE_PAUSE),
                Err(_) if self.has_ended => {
                    (json!({"ended": true, "message": UNREADABLE}), Duration::ZERO)
                }
                Err(_) => {
                    (json!({"message": "An agent doesn't show its task's output."}), RETRY_PAUSE)
                }
            };
            piece["task"] = task.into();
            offset = piece["offset"].as_u64().unwrap_or(offset);
            if client.send(format!("{piece}\n")).await.is_err() || piece["ended"] == true {
                return;
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits for more output if `wanted` is the end of the file.
    async fn piece(&self, file: &str, wanted: u64) -> Result<Value, Rejection> {
        let read = self.url("read", file);
        let size = self.get(&read).await?["offset"].as_u64().unwrap_or(0);
        // The file may have been truncated.
        let offset =
            if wanted > size { 0 } else { wanted }.max(size.saturating_sub(self.tail_bytes));
        if self.has_ended && offset == size {
            return Ok(json!({"ended": true}));
        }
        let piece = self.get(&format!("{read}&offset={offset}&follow=true")).await?;
        let text = piece["data"].as_str().unwrap_or_default();
        let next = piece["next"].as_u64().unwrap_or(offset);
        let gap = if offset > wanted {
            format!("\n[{} bytes left out]\n", offset - wanted)
        } else {
            String::new()
        };
        Ok(json!({"text": gap + text, "offset": next}))
    }

    async fn statistics(&self) -> Result<Value, Rejection> {
        let all = self
            .get(&url(
                "/containers",
                &[("framework_id", &self.framework), ("executor_id", &self.executor)],
            ))
            .await?;
        let mut all = all.as_array().into_iter().flatten();
        let own = all
            .find(|it| it["executor_id"] == self.executor && it["framework_id"] == self.framework);
        Ok(own.map(|it| it["statistics"].clone()).unwrap_or_default())
    }

    /// The agent's `/files/ENDPOINT` for a path in the sandbox.
    pub(super) fn url(&self, endpoint: &str, path: &str) -> String {
        url(&format!("/files/{endpoint}"), &[("path", &format!("{}/{path}", self.directory))])
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, Failure> {
        let body = self.read(path, ANSWER_BYTES_MAX).await?;
        serde_json::from_slice(&body).map_err(|_| self.failed("not JSON"))
    }

    pub(super) async fn read(&self, path: &str, bytes_max: usize) -> Result<bytes::Bytes, Failure> {
        let body = Limited::new(self.open(path).await?.into_body(), bytes_max).collect();
        let body =
            tokio::time::timeout(TIMEOUT, body).await.map_err(|_| self.failed("no answer"))?;
        body.map(|it| it.to_bytes()).map_err(|error| Failure {
            of_agent: error.is::<LengthLimitError>().then_some(StatusCode::PAYLOAD_TOO_LARGE),
            ..self.failed(error)
        })
    }

    /// Passes the user's credential on only if the agent asks for one.
    pub(super) async fn open(&self, path: &str) -> Result<Answer, Failure> {
        let mut answer = self.send(path, None).await?;
        if answer.status() == StatusCode::UNAUTHORIZED {
            // Only a connection whose answer was read is used again.
            let refusal = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect();
            drop(tokio::time::timeout(TIMEOUT, refusal).await);
            answer = self.send(path, self.authorization.clone()).await?;
        }
        let failure = match answer.status() {
            StatusCode::OK => return Ok(answer),
            StatusCode::NOT_FOUND => {
                self.failed("the task hasn't started, or its files are deleted")
            }
            other => self.failed(other),
        };
        Err(Failure { of_agent: Some(answer.status()), ..failure })
    }

    async fn send(
        &self,
        path: &str,
        authorization: Option<HeaderValue>,
    ) -> Result<Answer, Failure> {
        let request = http::Request::get(path).body(role::whole(""));
        let mut request = request.map_err(|error| self.failed(error))?;
        request.headers_mut().extend(authorization.map(|value| (AUTHORIZATION, value)));
        let sending = self.client.send(&self.peer, &self.agent.to_string(), request);
        let answer = tokio::time::timeout(TIMEOUT, sending).await;
        answer.map_err(|_| self.failed("no answer"))?.map_err(|error| self.failed(error))
    }

    fn failed(&self, why: impl std::fmt::Display) -> Failure {
        let message = format!("The agent at {} can't show this: {why}", self.agent);
        Failure::new(StatusCode::BAD_GATEWAY, message)
    }
}
