//! Conversations with processes in containers: further commands, and the first process.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bollard::exec::CreateExecOptions;
use bytes::Bytes;
use futures_util::StreamExt;
use meros_plugin_api::container_runtime::{ExecCommand, Output, Session, TerminalSize};
use meros_proto::containers::ExitStatus;
use meros_runtime::process_tree::kill_descendants;
use meros_runtime::spawn::spawn;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::daemon::{Conversation, Daemon};
use crate::observed::status_of;

/// The status may come a little after the end of the output.
const STATUS_ATTEMPTS: u32 = 10;
const STATUS_PAUSE: Duration = Duration::from_millis(20);
/// The daemon opens the streams of a command before it starts it.
const START_PATIENCE: Duration = Duration::from_secs(120);
const START_PAUSE: Duration = Duration::from_millis(100);

/// Runs a command in a container. It is killed when the session is dropped.
pub(crate) async fn exec(
    daemon: Arc<Daemon>,
    name: String,
    command: ExecCommand,
) -> Result<Session, String> {
    // A caller that gives up while the daemon starts the command drops only the session.
    spawn(start_exec(daemon, name, command)).await.map_err(|error| error.to_string())?
}

async fn start_exec(
    daemon: Arc<Daemon>,
    name: String,
    command: ExecCommand,
) -> Result<Session, String> {
    let has_terminal = command.terminal.is_some();
    let options = CreateExecOptions {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        tty: Some(has_terminal),
        env: Some(command.env.iter().map(|(name, value)| format!("{name}={value}")).collect()),
        cmd: Some(command.argv),
        user: command.user,
        ..CreateExecOptions::default()
    };
    let id = daemon.create_exec(&name, options).await.map_err(|failure| failure.to_string())?;
    let conversation =
        daemon.start_exec(&id, has_terminal).await.map_err(|failure| failure.to_string())?;
    let (session, far_end) = Session::open();
    if let Some(size) = command.terminal {
        let _ = daemon.resize_exec(&id, size).await;
    }
    spawn(async move {
        let terminal = Terminal::Exec(&id);
        let is_over = tokio::select! {
            is_over = carry(conversation, far_end.input, far_end.output, Some((&daemon, &id))) => is_over,
            never = terminal.resize_by(&daemon, far_end.resize) => match never {},
        };
        if !is_over {
            kill(&daemon, &id).await;
        }
        // Nobody may wait for it.
        let _ = far_end.exit.send(exec_status(&daemon, &id).await);
    });
    Ok(session)
}

/// Connects to the first process of a container.
pub(crate) async fn attach(daemon: Arc<Daemon>, name: String) -> Result<Session, String> {
    let conversation =
        daemon.attach(&name, true, None).await.map_err(|failure| failure.to_string())?;
    let (session, far_end) = Session::open();
    spawn(async move {
        let terminal = Terminal::Container(&name);
        let is_over = tokio::select! {
            is_over = carry(conversation, far_end.input, far_end.output, None) => is_over,
            never = terminal.resize_by(&daemon, far_end.resize) => match never {},
        };
        if is_over {
            let status = daemon.wait(&name).await.map_or(ExitStatus::Unknown, status_of);
            let _ = far_end.exit.send(status);
        }
    });
    Ok(session)
}

/// Carries input and output. Returns whether the process closed its output, and not the reader.
///
/// `exec` is the id of a further command.
async fn carry(
    conversation: Conversation,
    input: mpsc::Receiver<Bytes>,
    output: mpsc::Sender<Output>,
    mut exec: Option<(&Daemon, &str)>,
) -> bool {
    let Conversation { output: mut frames, input: mut stdin } = conversation;
    let write = async {
        write_all(&mut stdin, input).await;
        std::future::pending().await
    };
    let read = async {
        loop {
            let frame = tokio::select! {
                frame = frames.next() => frame,
                () = output.closed() => return false,
            };
            let Some(Ok(frame)) = frame else { return true };
            let frame = match (frame, exec.take()) {
                (Output::Stdout(text), Some((daemon, id)))
                    if is_refusal(&text, daemon, id).await =>
                {
                    Output::Stderr(text)
                }
                (frame, _) => frame,
            };
            if output.send(frame).await.is_err() {
                return false;
            }
        }
    };
    tokio::select! {
        is_over = read => is_over,
        never = write => never,
    }
}

/// Whether the first output of a command is the daemon's reason for not starting it.
///
/// The daemon records a refusal before it sends the reason, but a process's id possibly after its output.
async fn is_refusal(text: &[u8], daemon: &Daemon, id: &str) -> bool {
    ["OCI runtime", "unable to find "].iter().any(|it| text.starts_with(it.as_bytes()))
        && daemon.inspect_exec(id).await.is_ok_and(|it| {
            it.pid.unwrap_or(0) == 0 && it.running != Some(true) && it.exit_code != Some(0)
        })
}

/// Ends the process's input when the sender is dropped.
async fn write_all(stdin: &mut (impl AsyncWrite + Unpin), mut input: mpsc::Receiver<Bytes>) {
    while let Some(bytes) = input.recv().await {
        if stdin.write_all(&bytes).await.and(stdin.flush().await).is_err() {
            return;
        }
    }
    let _ = stdin.shutdown().await;
}

/// Whose terminal changes its size.
enum Terminal<'a> {
    Exec(&'a str),
    Container(&'a str),
}

impl Terminal<'_> {
    async fn resize_by(
        &self,
        daemon: &Daemon,
        mut sizes: mpsc::UnboundedReceiver<TerminalSize>,
    ) -> Infallible {
        while let Some(first) = sizes.recv().await {
            // A client can send them faster than the daemon answers.
            let size = std::iter::from_fn(|| sizes.try_recv().ok()).last().unwrap_or(first);
            // It fails when there is no terminal.
            let _ = match self {
                Self::Exec(id) => daemon.resize_exec(id, size).await,
                Self::Container(name) => daemon.resize(name, size).await,
            };
        }
        std::future::pending().await
    }
}

async fn exec_status(daemon: &Daemon, id: &str) -> ExitStatus {
    for _ in 0..STATUS_ATTEMPTS {
        match daemon.inspect_exec(id).await {
            Ok(exec) if exec.running == Some(true) => tokio::time::sleep(STATUS_PAUSE).await,
            Ok(exec) => return exec.exit_code.map_or(ExitStatus::Unknown, status_of),
            Err(_) => return ExitStatus::Unknown,
        }
    }
    ExitStatus::Unknown
}

/// Docker can't kill such a process, but says what its number on the host is.
async fn kill(daemon: &Daemon, id: &str) {
    if let Some(pid) = pid_of(daemon, id).await {
        kill_descendants(pid.as_raw_nonzero().get()).await;
        // It leads a group, unless it left it. An error says that there is none, or that the agent isn't root.
        if kill_process_group(pid, Signal::KILL).is_err() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

/// Waits until the daemon has started the process. `None`: it has ended.
async fn pid_of(daemon: &Daemon, id: &str) -> Option<Pid> {
    let deadline = Instant::now() + START_PATIENCE;
    while Instant::now() < deadline {
        let exec = daemon.inspect_exec(id).await.ok()?;
        match (exec.running == Some(true), exec.pid.unwrap_or(0)) {
            (true, pid @ 2..) => return Pid::from_raw(pid.try_into().ok()?),
            (false, pid) if pid > 0 || exec.exit_code.is_some() => break,
            _ => tokio::time::sleep(START_PAUSE).await,
        }
    }
    None
}
