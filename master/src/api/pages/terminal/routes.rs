//! The two requests of a terminal. Both name its size as `rows` and `columns`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::Action;
use meros_proto::v1::TaskState;
use meros_runtime::spawn::spawn;
use serde_json::json;
use tokio::sync::mpsc;
use warp::reply::Response;

use super::command::Command;
use super::screen::Size;
use super::sessions::Session;
use super::{may_open, output};
use crate::api::Api;
use crate::api::pages::context::Context;
use crate::api::pages::{sandbox, tasks};

const INPUT_BYTES_MAX: usize = 64 << 10;
const CTRL_C: u8 = 3;

/// Runs the words `arg`, or a shell. Answers lines of JSON: the `session`, frames, and last `exit` or `message`.
pub(in crate::api::pages) async fn open(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Rejection> {
    let size = size_of_post(&request)?;
    // Until the body is read, the server wouldn't notice that the client has left.
    request.take_body_up_to(INPUT_BYTES_MAX).await?;
    let cx = Context::read(api, request).await?;
    let command = command_in_task(&cx)?;
    drop(cx.snapshot);
    let (api, request) = (cx.api, cx.request);
    let session = Session::add(&request, command, size)?;
    let source = session.command.start(&api, &request, size).await?;
    let (client, lines) = mpsc::channel(1);
    spawn(async move {
        let serve = async {
            client.send(format!("{}\n", json!({"session": session.id}))).await.ok()?;
            let last = match output::show(source, &session, &client).await {
                Ok(()) => json!({"exit": session.command.exit_code(&api, &request).await}),
                Err(message) => json!({"message": message}),
            };
            client.send(format!("{last}\n")).await.ok()
        };
        tokio::select! {
            _ = serve => {}
            () = client.closed() => {}
            () = api.connections.closed.cancelled() => {}
        }
    });
    Ok(sandbox::as_lines(lines))
}

/// Types the body into `session`. The browser sends one request at a time, which keeps the keys in order.
pub(in crate::api::pages) async fn input(
    api: &Api,
    mut request: Request,
) -> Result<Response, Rejection> {
    let size = size_of_post(&request)?;
    let keys = request.take_body_up_to(INPUT_BYTES_MAX).await?;
    let session = Session::of(&request)?;
    let is_resized = session.size.send_if_modified(|it| std::mem::replace(it, size) != size);
    session.is_interrupted.fetch_or(keys.contains(&CTRL_C), Ordering::Relaxed);
    session.command.send(api, &request, is_resized.then_some(size), &keys).await?;
    Ok(respond::empty(StatusCode::NO_CONTENT))
}

fn size_of_post(request: &Request) -> Result<Size, Rejection> {
    if request.method != Method::POST {
        return Err(Rejection::method("POST", &request.method));
    }
    let number = |name| {
        request.query.get(name).and_then(|it| it.parse().ok()).ok_or_else(|| {
            Rejection::new(StatusCode::BAD_REQUEST, format!("'{name}' must be a whole number"))
        })
    };
    Ok(Size::nearest(number("rows")?, number("columns")?))
}

fn command_in_task(cx: &Context) -> Result<Command, Rejection> {
    let missing = || Rejection::new(StatusCode::NOT_FOUND, "The master doesn't know this task.");
    let (framework, task) = cx.task().ok_or_else(missing)?;
    if !may_open(cx, (framework, task)) {
        let message = not_authorized("run commands in this task", Action::ExecInContainer);
        return Err(Rejection::new(StatusCode::FORBIDDEN, message));
    }
    tasks::container(task)
        .filter(|_| task.state == TaskState::TaskRunning)
        .and_then(|container| Command::inside(task.agent.clone(), &container))
        .ok_or_else(|| Rejection::new(StatusCode::CONFLICT, "The task isn't running."))
}
