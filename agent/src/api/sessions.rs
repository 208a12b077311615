//! LAUNCH_NESTED_CONTAINER_SESSION, which runs a command in a container, and ATTACH_CONTAINER_OUTPUT.
//!
//! A session isn't recorded, and ends with the connection that opened it. A command's session belongs to
//! that principal.

use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use meros_agent_containers::containerizer::live::LiveContainer;
use meros_plugin_api::authz::Action;
use meros_plugin_api::container_runtime::{ExecCommand, Output, Session, TerminalSize};
use meros_proto::containers::ExitStatus;
use meros_proto::ids::ContainerId;
use meros_proto::v1::agent::call::LaunchNestedContainerSession;
use meros_proto::v1::agent::{ProcessIo, process_io};
use meros_proto::wire::{self, Encoding};
use meros_proto::{recordio, v1};
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use rustix::process::Signal;
use tokio::sync::{SetOnce, mpsc};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::answer::{forbidden, invalid};
use super::operator::answer_encoding;
use super::target::{ContainerAccess, Target};
use super::{Answer, Api, Request};

pub(super) const RECORDIO: &str = "application/recordio";
const SESSIONS_MAX: usize = 1_000;
/// How long the exit status can be asked for.
const KEPT: Duration = Duration::from_secs(30);
const HEARTBEAT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<Vec<(ContainerId, Weak<OpenSession>)>>);

#[derive(Debug, Default)]
pub(super) struct OpenSession {
    /// The principal that started the command; `None` if it is attached to the main process.
    owner: Option<Option<String>>,
    /// Its output says how it went, so it isn't kept after its end: there may be one for each connection.
    is_transfer: bool,
    /// The command, if the built-in runtime runs it.
    process: OnceLock<Arc<LiveContainer>>,
    closed: CancellationToken,
    /// The task's user, for ACLs.
    user: String,
    /// Its role, for policies.
    role: Option<String>,
    /// Locked by the connection that writes to it.
    pub(super) input: tokio::sync::Mutex<Input>,
    pub(super) exit: SetOnce<ExitStatus>,
}

/// What a session in a container is for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose<'a> {
    /// `user` replaces the container's.
    Command { user: Option<&'a str> },
    /// Files or a connection.
    Transfer,
}

#[derive(Debug, Default)]
pub(super) struct Input {
    pub(super) stdin: Option<mpsc::Sender<Bytes>>,
    /// `None` without a terminal.
    pub(super) resize: Option<mpsc::UnboundedSender<TerminalSize>>,
}

impl Sessions {
    /// Of several clients that attach to one container, the first one's session takes the input.
    fn add(&self, id: ContainerId, session: &Arc<OpenSession>) -> Result<(), Answer> {
        let mut all = lock(&self.0);
        all.retain(|(_, session)| session.strong_count() > 0);
        if session.is_exec() && all.iter().any(|(known, _)| *known == id) {
            return Err(Answer::text(StatusCode::CONFLICT, "A session with this id exists"));
        }
        if all.len() >= SESSIONS_MAX {
            return Err(Answer::text(
                StatusCode::SERVICE_UNAVAILABLE,
                "There are too many sessions",
            ));
        }
        all.push((id, Arc::downgrade(session)));
        Ok(())
    }
}

impl OpenSession {
    pub(super) fn is_exec(&self) -> bool {
        self.owner.is_some()
    }

    /// Docker can't signal a command, so any signal ends it.
    pub(super) fn signal(&self, signal: Signal) {
        if self.process.get().map(|it| it.signal(signal)).is_none() {
            self.closed.cancel();
        }
    }

    /// Returns the records of the output. The session ends when they are dropped.
    pub(super) async fn serve(
        self: Arc<Self>,
        mut session: Session,
        has_terminal: bool,
        encoding: Encoding,
    ) -> mpsc::Receiver<Bytes> {
        *self.input.lock().await = Input {
            stdin: session.input.take(),
            resize: has_terminal.then(|| session.resize.clone()),
        };
        let (client, records) = mpsc::channel(4);
        spawn(async move {
            let status = self.closed.run_until_cancelled(forward(session, &client, encoding)).await;
            let status = status.unwrap_or(Some(ExitStatus::Signal(libc::SIGKILL)));
            // Only this task sets it, and before the client sees the end of the output.
            let _ = self.exit.set(status.unwrap_or(ExitStatus::Unknown));
            drop(client);
            *self.input.lock().await = Input::default();
            if !self.is_transfer && (status.is_some() || self.is_exec()) {
                tokio::time::sleep(KEPT).await;
            }
        });
        records
    }
}

impl ContainerAccess {
    pub(super) async fn attach(
        &self,
        Target { spec, runtime, .. }: &Target,
    ) -> Result<Session, Answer> {
        match runtime {
            Some(runtime) => runtime.attach(spec.container.clone()).await.map_err(invalid),
            None => self.containerizer.attach(&spec.container, &spec.sandbox).map_err(invalid),
        }
    }
}

impl Api {
    pub(super) async fn launch_session(
        &self,
        request: &Request,
        launch: &LaunchNestedContainerSession,
    ) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, launch.container_id.as_ref())?;
        let (media_type, encoding) = output_encoding(request)?;
        let command = command(launch)?;
        let purpose = Purpose::Command { user: command.user.as_deref() };
        let (target, open) = self.admit(request, access, id, purpose).await?;
        let (parent, principal) = (target.spec.container.clone(), &request.caller.principal);
        info!(container = %parent, ?principal, program = ?command.argv[0], "exec");
        let has_terminal = command.terminal.is_some();
        let session = match target.runtime {
            Some(runtime) => runtime.exec(parent, command).await.map_err(invalid)?,
            None => {
                let (session, process) =
                    access.containerizer.exec(target.spec, command).await.map_err(invalid)?;
                open.process.get_or_init(|| process);
                session
            }
        };
        let records = open.serve(session, has_terminal, encoding).await;
        Ok(Answer::events(media_type, records).with("message-content-type", encoding.media_type()))
    }

    /// Authorizes a session in the parent of `id`, and reserves that id for it.
    pub(super) async fn admit(
        &self,
        request: &Request,
        access: &ContainerAccess,
        id: ContainerId,
        purpose: Purpose<'_>,
    ) -> Result<(Target, Arc<OpenSession>), Answer> {
        let parent = id.parent().ok_or_else(|| invalid("'container_id' needs a 'parent'"))?;
        let target = self.target(request, access, &parent).await?;
        let (user, is_transfer) = match purpose {
            Purpose::Command { user } => (user, false),
            Purpose::Transfer => (None, true),
        };
        self.permit(request, Action::ExecInContainer, &target.user, target.role.as_deref())?;
        self.permit_user(request, Action::ExecAsUser, &target, user)?;
        if access.containerizer.get(&id).is_some() {
            return Err(Answer::text(StatusCode::CONFLICT, "A container with this id exists"));
        }
        let open = self.reserve(request, id, (&target.user, target.role.as_deref()), is_transfer);
        open.map(|open| (target, open))
    }

    /// Gives the caller a session, whose input is authorized like that of a task with this user and role.
    pub(super) fn reserve(
        &self,
        request: &Request,
        id: ContainerId,
        (user, role): (&str, Option<&str>),
        is_transfer: bool,
    ) -> Result<Arc<OpenSession>, Answer> {
        let open = Arc::new(OpenSession {
            owner: Some(request.caller.principal.clone()),
            user: user.to_owned(),
            role: role.map(str::to_owned),
            is_transfer,
            ..Default::default()
        });
        self.sessions.add(id, &open).map(|()| open)
    }

    pub(super) async fn attach_output(
        &self,
        request: &Request,
        id: Option<v1::ContainerId>,
    ) -> Result<Answer, Answer> {
        let (media_type, encoding) = output_encoding(request)?;
        let (_, records) =
            self.attach(request, Action::AttachOutput, id.as_ref(), encoding).await?;
        Ok(Answer::events(media_type, records).with("message-content-type", encoding.media_type()))
    }

    pub(super) async fn attach(
        &self,
        request: &Request,
        action: Action,
        id: Option<&v1::ContainerId>,
        encoding: Encoding,
    ) -> Result<(Arc<OpenSession>, mpsc::Receiver<Bytes>), Answer> {
        let (access, id) = self.access(request, id)?;
        let target = self.target(request, access, &id).await?;
        self.permit(request, action, &target.user, target.role.as_deref())?;
        let session = access.attach(&target).await?;
        info!(container = %id, principal = ?request.caller.principal, "attach");
        let open =
            Arc::new(OpenSession { user: target.user, role: target.role, ..Default::default() });
        // As with a terminal, the end of one client's input doesn't close the task's.
        let records = Arc::clone(&open).serve(session, true, encoding).await;
        self.sessions.add(id, &open).map(|()| (open, records))
    }

    pub(super) fn session(
        &self,
        request: &Request,
        action: Action,
        id: &ContainerId,
    ) -> Result<Option<Arc<OpenSession>>, Answer> {
        let is_detached =
            |it: &OpenSession| !it.is_exec() && it.exit.get() == Some(&ExitStatus::Unknown);
        let found = lock(&self.sessions.0)
            .iter()
            .filter(|(known, _)| known == id)
            .filter_map(|(_, it)| it.upgrade())
            .find(|it| !is_detached(it));
        let Some(found) = found else { return Ok(None) };
        if found.owner.as_ref().is_some_and(|owner| *owner != request.caller.principal) {
            return Err(forbidden("use this session"));
        }
        self.permit(request, action, &found.user, found.role.as_deref()).map(|()| Some(found))
    }
}

/// Sends the output until the command ends. If the client goes away, dropping `session` ends the command.
async fn forward(
    mut session: Session,
    client: &mpsc::Sender<Bytes>,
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

pub(super) fn output_encoding(request: &Request) -> Result<(&'static str, Encoding), Answer> {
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
    let terminal =
        launch.container.as_ref().and_then(|it| it.tty_info.as_ref()).map(TerminalSize::from);
    Ok(ExecCommand { terminal, ..command.into() })
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_session_sends_a_heartbeat_every_30_seconds() {
        let ((write, output), (end, exit)) = (mpsc::channel(1), oneshot::channel());
        let session = Session { input: None, output, resize: mpsc::unbounded_channel().0, exit };
        let open = Arc::new(OpenSession::default());
        let mut records = Arc::clone(&open).serve(session, false, Encoding::Json).await;
        let began = Instant::now();
        let mut expect = async |seconds, part: &str| {
            let record = records.recv().await.expect("a record");
            assert!(String::from_utf8_lossy(&record).contains(part), "{record:?} lacks {part}");
            assert_eq!(began.elapsed().as_secs(), seconds, "{record:?}");
        };
        expect(30, "HEARTBEAT").await;
        expect(60, "30000000000").await;
        write.send(Output::Stderr("a".into())).await.expect("it is read");
        expect(60, "STDERR").await;

        drop(write);
        end.send(ExitStatus::Code(3)).expect("it is awaited");
        assert_eq!(records.recv().await, None);
        assert_eq!(open.exit.get(), Some(&ExitStatus::Code(3)));
    }
}
