//! Commands that users run in a task's container: LAUNCH_NESTED_CONTAINER_SESSION and WAIT_CONTAINER.
//!
//! A session isn't recorded. It ends with the connection that launched it, and belongs to that principal.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use meros_plugin_api::authz::{Action, Object};
use meros_plugin_api::container_runtime::{ExecCommand, Output, Session, TerminalSize};
use meros_proto::containers::{ExitStatus, RuntimeKind};
use meros_proto::ids::ContainerId;
use meros_proto::v1::agent::call::LaunchNestedContainerSession;
use meros_proto::v1::agent::{ProcessIo, process_io};
use meros_proto::wire::{self, Encoding};
use meros_proto::{recordio, v1};
use tokio::sync::{SetOnce, mpsc};
use tracing::info;

use super::answer::forbidden;
use super::operator::answer_encoding;
use super::viewer::user_of_task;
use super::{Answer, Api, Request};

pub(super) const RECORDIO: &str = "application/recordio";
const SESSIONS_MAX: usize = 1_000;
/// How long the exit status can be asked for.
const KEPT: Duration = Duration::from_secs(30);
const HEARTBEAT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<HashMap<ContainerId, Weak<OpenSession>>>);

#[derive(Debug)]
pub(super) struct OpenSession {
    principal: Option<String>,
    /// The task's user, for ACLs.
    user: String,
    /// Locked by the connection that writes to it.
    pub(super) input: tokio::sync::Mutex<Input>,
    pub(super) exit: SetOnce<ExitStatus>,
}

#[derive(Debug, Default)]
pub(super) struct Input {
    pub(super) stdin: Option<mpsc::Sender<Bytes>>,
    /// `None` without a terminal.
    pub(super) resize: Option<mpsc::UnboundedSender<TerminalSize>>,
}

impl Sessions {
    fn add(&self, id: ContainerId, session: &Arc<OpenSession>) -> Result<(), Answer> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, session| session.strong_count() > 0);
        if all.contains_key(&id) {
            return Err(Answer::text(StatusCode::CONFLICT, "A session with this id exists"));
        }
        if all.len() >= SESSIONS_MAX {
            return Err(Answer::text(
                StatusCode::SERVICE_UNAVAILABLE,
                "There are too many sessions",
            ));
        }
        all.insert(id, Arc::downgrade(session));
        Ok(())
    }
}

impl Api {
    pub(super) async fn launch_session(
        &self,
        request: &Request,
        launch: &LaunchNestedContainerSession,
    ) -> Result<Answer, Answer> {
        let principal = request.caller.principal.clone();
        if principal.is_none() && !(self.anonymous_exec && request.caller.claims.is_empty()) {
            return Err(forbidden(
                "run commands in containers: the agent needs --authenticate_http_readwrite or --anonymous-exec",
            ));
        }
        let (media_type, encoding) = output_encoding(request)?;
        let id = ContainerId::from_proto(launch.container_id.as_ref()).map_err(invalid)?;
        let parent = id.parent().ok_or_else(|| invalid("'container_id' needs a 'parent'"))?;
        let command = command(launch)?;
        let (runtime, user) = self.task_in(request, &parent).await?;
        let may = |action, user| self.may(request, action, &Object::User(user));
        if !may(Action::ExecInContainer, &user)
            || !may(Action::ExecAsUser, command.user.as_ref().unwrap_or(&user))
        {
            return Err(forbidden("run commands in this container"));
        }
        let runtime = self.runtimes.get(runtime).ok_or_else(|| {
            Answer::text(
                StatusCode::NOT_IMPLEMENTED,
                "Only Docker containers can run further commands",
            )
        })?;
        let open = Arc::new(OpenSession {
            principal,
            user,
            input: Default::default(),
            exit: SetOnce::new(),
        });
        self.sessions.add(id, &open)?;
        info!(container = %parent, principal = ?open.principal, program = ?command.argv[0], "exec");
        let has_terminal = command.terminal.is_some();
        let mut session = runtime.exec(parent, command).await.map_err(invalid)?;
        *open.input.lock().await = Input {
            stdin: session.input.take(),
            resize: has_terminal.then(|| session.resize.clone()),
        };
        let (client, records) = mpsc::channel(4);
        tokio::spawn(async move {
            // Only this task sets it.
            let _ = open
                .exit
                .set(forward(session, client, encoding).await.unwrap_or(ExitStatus::Unknown));
            *open.input.lock().await = Input::default();
            tokio::time::sleep(KEPT).await;
        });
        Ok(Answer::events(media_type, records).with("message-content-type", encoding.media_type()))
    }

    /// Returns a status as `wait(2)` does.
    pub(super) async fn wait_for_session(
        &self,
        request: &Request,
        id: Option<&v1::ContainerId>,
    ) -> Result<Option<i32>, Answer> {
        Ok(match self.session(request, Action::WaitForContainer, id)?.exit.wait().await {
            ExitStatus::Code(code) => Some(code << 8),
            ExitStatus::Signal(signal) => Some(*signal),
            ExitStatus::Unknown => None,
        })
    }

    pub(super) fn session(
        &self,
        request: &Request,
        action: Action,
        id: Option<&v1::ContainerId>,
    ) -> Result<Arc<OpenSession>, Answer> {
        let id = ContainerId::from_proto(id).map_err(invalid)?;
        let found = self
            .sessions
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&id)
            .and_then(Weak::upgrade);
        let found = found.ok_or_else(|| {
            Answer::text(StatusCode::NOT_FOUND, format!("Container {id} is not a session"))
        })?;
        let is_permitted = found.principal == request.caller.principal
            && self.may(request, action, &Object::User(&found.user));
        is_permitted.then_some(found).ok_or_else(|| forbidden("use this session"))
    }

    /// The runtime and the user of the task that runs in `container`.
    async fn task_in(
        &self,
        request: &Request,
        container: &ContainerId,
    ) -> Result<(RuntimeKind, String), Answer> {
        let view = self.view(request).await?;
        let task = view.tasks.iter().find(|task| task.container == *container);
        let task = &task
            .ok_or_else(|| {
                Answer::text(
                    StatusCode::NOT_FOUND,
                    format!("Container {container} cannot be found"),
                )
            })?
            .spec;
        let of_framework = || {
            let framework = view.frameworks.iter().find(|it| it.id == task.key.framework)?;
            wire::decode::<v1::FrameworkInfo>(Encoding::Protobuf, &framework.encoded).ok()?.user
        };
        let runtime =
            task.executor.as_ref().map_or(task.needs.runtime, |executor| executor.runtime);
        Ok((runtime, user_of_task(task).or_else(of_framework).unwrap_or_default()))
    }
}

/// Sends the output until the command ends. If the client goes away, dropping `session` ends the command.
async fn forward(
    mut session: Session,
    client: mpsc::Sender<Bytes>,
    encoding: Encoding,
) -> Option<ExitStatus> {
    let copy = async {
        while let Some(output) =
            tokio::time::timeout(HEARTBEAT, session.output.recv()).await.transpose()
        {
            let message = output.map_or_else(|_| heartbeat(), data);
            client.send(recordio::encode_record(&wire::encode(encoding, &message))).await.ok()?;
        }
        (&mut session.exit).await.ok()
    };
    tokio::select! {
        status = copy => status,
        () = client.closed() => None,
    }
}

fn data(output: Output) -> ProcessIo {
    let (stream, bytes) = match output {
        Output::Stdout(bytes) => (process_io::data::Type::Stdout, bytes),
        Output::Stderr(bytes) => (process_io::data::Type::Stderr, bytes),
    };
    let data = process_io::Data { r#type: Some(stream.into()), data: Some(bytes) };
    ProcessIo { r#type: Some(process_io::Type::Data.into()), data: Some(data), control: None }
}

fn heartbeat() -> ProcessIo {
    let interval = Some(v1::DurationInfo { nanoseconds: HEARTBEAT.as_nanos().try_into().ok() });
    let control = process_io::Control {
        r#type: Some(process_io::control::Type::Heartbeat.into()),
        heartbeat: Some(process_io::control::Heartbeat { interval }),
        tty_info: None,
    };
    ProcessIo { r#type: Some(process_io::Type::Control.into()), control: Some(control), data: None }
}

fn output_encoding(request: &Request) -> Result<(&'static str, Encoding), Answer> {
    if request.header("accept") != Some(RECORDIO) {
        return answer_encoding(request).map(|encoding| (encoding.media_type(), encoding));
    }
    let encoding =
        request.header("message-accept").map_or(Some(Encoding::Json), Encoding::from_media_type);
    let refusal = "Expecting 'Message-Accept' to allow application/json or application/x-protobuf";
    Ok((RECORDIO, encoding.ok_or_else(|| Answer::text(StatusCode::NOT_ACCEPTABLE, refusal))?))
}

fn command(launch: &LaunchNestedContainerSession) -> Result<ExecCommand, Answer> {
    let command = launch
        .command
        .as_ref()
        .filter(|it| !it.value().is_empty())
        .ok_or_else(|| invalid("Expecting a 'command' with a 'value'"))?;
    let argv = match command.shell() {
        true => ["/bin/sh", "-c", command.value()].map(str::to_owned).into(),
        false => command.value.iter().chain(command.arguments.iter().skip(1)).cloned().collect(),
    };
    let variables = command.environment.iter().flat_map(|it| &it.variables);
    Ok(ExecCommand {
        argv,
        env: variables.map(|it| (it.name().to_owned(), it.value().to_owned())).collect(),
        user: command.user.clone(),
        terminal: launch.container.as_ref().and_then(|it| it.tty_info.as_ref()).map(terminal_size),
    })
}

pub(super) fn terminal_size(terminal: &v1::TtyInfo) -> TerminalSize {
    let (rows, columns) = terminal.window_size.map_or((24, 80), |it| (it.rows(), it.columns()));
    TerminalSize {
        rows: rows.try_into().unwrap_or(u16::MAX),
        columns: columns.try_into().unwrap_or(u16::MAX),
    }
}

pub(super) fn invalid(why: impl ToString) -> Answer {
    Answer::text(StatusCode::BAD_REQUEST, why.to_string())
}
