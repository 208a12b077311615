//! `meros exec` and `meros attach`: talk to a process in a task's container, through the agent's v1 API.

use std::convert::Infallible;
use std::io::{self, Read};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::Session;
use meros_cli_shared::client::streams::Records;
use meros_cli_shared::cluster::containers::{Container, Running};
use meros_cli_shared::cluster::tasks::short_id;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::raw;
use meros_cli_shared::output::terminal::escape;
use meros_proto::v1::agent::{ProcessIo, process_io};
use meros_sdk::http::{Method, StatusCode};
use rustix::termios::{self, OptionalActions, Termios};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The task's id or a part of it, or a container's; an app's id means one of its instances
    task: String,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
    #[command(flatten)]
    streams: Streams,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Streams {
    /// Send standard input to the command
    #[arg(short, long)]
    pub interactive: bool,
    /// Give the command a terminal
    #[arg(short, long)]
    pub tty: bool,
}

#[derive(Debug, clap::Args)]
#[group(id = "exec-options")]
pub struct Options {
    /// Run as this user instead of the container's
    #[arg(short, long)]
    user: Option<String>,
    /// Set a variable. Without a value it gets the one that it has here
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Start in this directory. The container needs /bin/sh for that
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
pub struct AttachFlags {
    /// The task's id or a part of it, or a container's; an app's id means one of its instances
    task: String,
    #[command(flatten)]
    keys: AttachOptions,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub struct AttachOptions {
    /// Send standard input to the task
    #[arg(short, long)]
    interactive: bool,
    /// Pass every key to the task's terminal; Ctrl-P Ctrl-Q detaches
    #[arg(short, long, requires = "interactive")]
    tty: bool,
    /// Pass SIGINT, SIGTERM, SIGHUP and SIGQUIT to the task instead of detaching
    #[arg(long)]
    sig_proxy: bool,
}

/// A process on an agent, and what is sent to it.
struct Remote {
    session: Session,
    input: mpsc::Receiver<Vec<u8>>,
    is_raw: bool,
    takes_signals: bool,
    can_detach: bool,
}

const DETACH_KEYS: [u8; 2] = [0x10, 0x11];
const PASSED_SIGNALS: [SignalKind; 4] =
    [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup(), SignalKind::quit()];

/// That of `docker exec` for a program that is missing or can't be executed.
const EXIT_NOT_STARTED: u8 = 126;

/// Runs a command in the directory `$1`. The agent's API has no field for that.
pub(crate) const ENTER: &str = r#"CDPATH= cd -- "$1" || exit 126; shift; exec "$@""#;

pub async fn attach(flags: AttachFlags) -> Result<(), Failure> {
    let Container { agent, id, .. } =
        locate(&flags.cluster, &flags.task, flags.confirmation).await?;
    attach_to(Session { agent, id }, flags.keys).await
}

pub(crate) async fn attach_to(session: Session, flags: AttachOptions) -> Result<(), Failure> {
    let attach = json!({"container_id": session.container_id()});
    let call = json!({"type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": attach});
    let input = if flags.interactive { read_input(true) } else { mpsc::channel(1).1 };
    let (is_raw, takes_signals) = (flags.tty, flags.sig_proxy);
    let remote = Remote { session, input, is_raw, takes_signals, can_detach: flags.tty };
    std::process::exit(remote.talk(&call).await?)
}

pub async fn run(flags: Flags) -> Result<(), Failure> {
    run_in(&flags.cluster, &flags.task, flags.command, flags.streams, flags.options).await
}

/// Runs a command, which has at least a program, and exits with its code.
pub async fn run_in(
    cluster: &Cluster,
    task: &str,
    command: Vec<String>,
    streams: Streams,
    options: Options,
) -> Result<(), Failure> {
    std::process::exit(code_in(cluster, task, command, streams, options).await?)
}

/// The `Environment` of options such as `NAME=VALUE` and `NAME`.
pub(crate) fn environment(options: &[String]) -> Value {
    let variables = options.iter().filter_map(|text| match text.split_once('=') {
        Some((name, value)) => Some(json!({"name": name, "value": value})),
        None => Some(json!({"name": text, "value": std::env::var(text).ok()?})),
    });
    json!({"variables": Vec::from_iter(variables)})
}

/// Runs a command as a new session, and exits with its code.
pub async fn run_as(
    session: Session,
    command: Vec<String>,
    streams: Streams,
    options: Options,
) -> Result<(), Failure> {
    std::process::exit(code_of(session, command, streams, options).await?)
}

/// As [`run_in`], but returns the code.
pub(crate) async fn code_in(
    cluster: &Cluster,
    task: &str,
    command: Vec<String>,
    streams: Streams,
    options: Options,
) -> Result<i32, Failure> {
    let container = locate(cluster, task, options.confirmation).await?;
    code_of(Session::inside(&container.agent, &container.id)?, command, streams, options).await
}

async fn code_of(
    session: Session,
    command: Vec<String>,
    Streams { interactive, tty }: Streams,
    options: Options,
) -> Result<i32, Failure> {
    let enter = options.workdir.iter().flat_map(|it| ["/bin/sh", "-c", ENTER, "sh", it]);
    let command = Vec::from_iter(enter.chain(command.iter().map(String::as_str)));
    let command = json!({
        "shell": false, "value": command[0], "arguments": command, "user": options.user,
        "environment": environment(&options.env),
    });
    let mut launch = json!({"container_id": session.container_id(), "command": command});
    if tty {
        launch["container"] = json!({"type": "MESOS", "tty_info": terminal()});
    }
    let call = json!({"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": launch});
    let (input, is_raw) = (read_input(interactive), tty && interactive);
    let talked =
        Remote { session, input, is_raw, takes_signals: true, can_detach: false }.talk(&call).await;
    talked.map_err(|failure| {
        let text = failure.to_string();
        let is_program = ["No such file", "Permission denied", "no such user"]
            .iter()
            .any(|why| text.contains(why));
        match is_program && failure.has_status(StatusCode::BAD_REQUEST) {
            true => failure.exit_code(EXIT_NOT_STARTED),
            false => failure,
        }
    })
}

impl Options {
    pub(crate) fn in_directory(workdir: Option<String>) -> Self {
        Self { user: None, env: Vec::new(), workdir, confirmation: Confirmation::default() }
    }
}

impl Remote {
    /// Returns the process's exit code, or 0 if the user detaches.
    async fn talk(mut self, call: &Value) -> Result<i32, Failure> {
        let raw_mode = self.is_raw.then(RawMode::enter).transpose()?;
        let (agent, id) = (&self.session.agent, &self.session.container_id());
        let output = Records::open(agent, call).await?;
        // Signals are caught before the first output, since its reader may send one at once.
        let signals = catch_signals(if self.takes_signals { &PASSED_SIGNALS } else { &[] })?;
        let resized = catch_signals(&[SignalKind::window_change()])?;
        tokio::select! {
            printed = print_output(output) => printed?,
            detached = send_input(&self.session, &mut self.input, resized, self.is_raw, self.can_detach) => return detached.map(|()| 0),
            Err(failure) = send_signals(agent, id, signals), if self.takes_signals => return Err(failure),
        }
        drop(raw_mode);
        exit_code(agent, id).await
    }
}

/// Catches these signals from now on. The stream has their numbers.
fn catch_signals(kinds: &[SignalKind]) -> Result<BoxStream<'static, i32>, Failure> {
    let mut signals = stream::SelectAll::new();
    for &kind in kinds {
        let mut received = signal(kind).map_err(|error| Failure::new(error.to_string()))?;
        signals.push(stream::poll_fn(move |context| {
            received.poll_recv(context).map(|_| Some(kind.as_raw_value()))
        }));
    }
    Ok(signals.boxed())
}

async fn send_signals(
    agent: &Api,
    id: &Value,
    mut signals: BoxStream<'static, i32>,
) -> Result<Infallible, Failure> {
    loop {
        let kill = json!({"container_id": id, "signal": signals.next().await});
        agent
            .call(
                Method::POST,
                "/api/v1",
                Some(&json!({"type": "KILL_CONTAINER", "kill_container": kill})),
            )
            .await?;
    }
}

/// Waits for the end of a container or session. Returns its exit code as a shell would.
pub(crate) async fn exit_code(agent: &Api, id: &Value) -> Result<i32, Failure> {
    let wait = json!({"type": "WAIT_CONTAINER", "wait_container": {"container_id": id}});
    let status =
        agent.call(Method::POST, "/api/v1", Some(&wait)).await?["wait_container"]["exit_status"]
            .as_i64();
    let status = status.ok_or_else(|| Failure::new("the command's exit code is unknown"))? as i32;
    Ok(match status & 0x7f {
        0 => status >> 8,
        signal => 128 + signal,
    })
}

async fn locate(
    cluster: &Cluster,
    name: &str,
    confirmation: Confirmation,
) -> Result<Container, Failure> {
    let Running { container, siblings, .. } =
        Running::find(&Api::master(&cluster.master), name, confirmation).await?;
    if !siblings.is_empty() {
        let task = short_id(&container.task);
        errln!("{} means {}; POD/CONTAINER names another one", escape(name), escape(&task));
    }
    Ok(container)
}

async fn print_output(mut output: Records) -> Result<(), Failure> {
    while let Some(message) = output.next::<ProcessIo>().await? {
        match message.data {
            Some(data) if data.r#type() == process_io::data::Type::Stderr => {
                _ = raw::write(&mut io::stderr(), data.data())?;
            }
            Some(data) => raw::print(data.data())?,
            None => {}
        }
    }
    Ok(())
}

/// Sends each piece in a request of its own, so a command that reads slowly slows the reading here.
async fn send_input(
    session: &Session,
    input: &mut mpsc::Receiver<Vec<u8>>,
    mut resized: BoxStream<'static, i32>,
    is_raw: bool,
    can_detach: bool,
) -> Result<(), Failure> {
    // A task's terminal doesn't have this one's size yet.
    let (mut is_size_new, mut held) = (is_raw && can_detach, Vec::new());
    loop {
        if std::mem::take(&mut is_size_new) {
            let control = json!({"type": "TTY_INFO", "tty_info": terminal()});
            session.send_message(json!({"type": "CONTROL", "control": control})).await?;
        }
        tokio::select! {
            Some(piece) = input.recv() => held.extend(piece),
            _ = resized.next(), if is_raw => is_size_new = true,
            else => std::future::pending().await,
        }
        match &held[..] {
            keys if can_detach && keys == DETACH_KEYS => return Ok(()),
            keys if is_size_new || (can_detach && keys == &DETACH_KEYS[..1]) => {}
            _ => session.send(&std::mem::take(&mut held)).await?,
        }
    }
}

/// The last piece is empty. On a thread of its own, because reading can't be cancelled.
fn read_input(is_interactive: bool) -> mpsc::Receiver<Vec<u8>> {
    let (pieces, input) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length =
                if is_interactive { io::stdin().read(&mut buffer).unwrap_or(0) } else { 0 };
            if pieces.blocking_send(buffer[..length].to_vec()).is_err() || length == 0 {
                return;
            }
        }
    });
    input
}

fn terminal() -> Value {
    let size = termios::tcgetwinsize(io::stdout()).ok().filter(|size| size.ws_row > 0);
    json!({"window_size": size.map(|size| json!({"rows": size.ws_row, "columns": size.ws_col}))})
}

/// Passes all keys on, including Ctrl-C, until it is dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Result<Self, Failure> {
        let failed = |_| Failure::new("standard input is not a terminal").hint("leave out -t");
        let before = termios::tcgetattr(io::stdin()).map_err(failed)?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &raw).map_err(failed)?;
        Ok(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Fails only if the terminal is gone.
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
