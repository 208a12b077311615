//! `meros exec` and `meros attach`: talk to a process in a task's container, through the agent's v1 API.

use std::convert::Infallible;
use std::io::{self, Read};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt, stream};
use meros_proto::v1::agent::{ProcessIo, process_io};
use meros_sdk::http::Method;
use rustix::termios::{self, OptionalActions, Termios};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::logs;
use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::client::streams::Records;
use crate::cluster::agents::Agents;
use crate::cluster::tasks::Tasks;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;
use crate::output::raw;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The task's id or a part of it; an app's id means one of its instances
    task: String,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
    /// Send standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Give the command a terminal
    #[arg(short, long)]
    tty: bool,
    /// Run as this user instead of the container's
    #[arg(short, long)]
    user: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, clap::Args)]
pub(crate) struct AttachFlags {
    /// The task's id or a part of it; an app's id means one of its instances
    task: String,
    /// Send standard input to the task
    #[arg(short, long)]
    interactive: bool,
    /// Pass every key to the task's terminal; Ctrl-P Ctrl-Q detaches
    #[arg(short, long, requires = "interactive")]
    tty: bool,
    /// Pass SIGINT, SIGTERM, SIGHUP and SIGQUIT to the task instead of detaching
    #[arg(long)]
    sig_proxy: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

/// A process on an agent, and what is sent to it.
struct Remote {
    agent: Api,
    id: Value,
    input: mpsc::Receiver<Vec<u8>>,
    is_raw: bool,
    takes_signals: bool,
    can_detach: bool,
}

const DETACH_KEYS: [u8; 2] = [0x10, 0x11];

pub(crate) async fn attach(flags: AttachFlags) -> Result<(), Failure> {
    let (agent, id) = locate(&flags.cluster, &flags.task, flags.confirmation).await?;
    let call =
        json!({"type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": {"container_id": id}});
    let input = if flags.interactive { read_input(true) } else { mpsc::channel(1).1 };
    Remote {
        agent,
        id,
        input,
        is_raw: flags.tty,
        takes_signals: flags.sig_proxy,
        can_detach: flags.tty,
    }
    .talk(&call)
    .await
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let (agent, parent) = locate(&flags.cluster, &flags.task, flags.confirmation).await?;
    let id = json!({"value": uuid::Uuid::new_v4().to_string(), "parent": parent});
    let command = json!({"shell": false, "value": flags.command[0], "arguments": flags.command, "user": flags.user});
    let mut launch = json!({"container_id": id, "command": command});
    if flags.tty {
        launch["container"] = json!({"type": "MESOS", "tty_info": terminal()});
    }
    let call = json!({"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": launch});
    let (input, is_raw) = (read_input(flags.interactive), flags.tty && flags.interactive);
    Remote { agent, id, input, is_raw, takes_signals: true, can_detach: false }.talk(&call).await
}

impl Remote {
    /// Exits with the process's code, unless the user detaches.
    async fn talk(mut self, call: &Value) -> Result<(), Failure> {
        let raw_mode = self.is_raw.then(RawMode::enter).transpose()?;
        let output = Records::open(&self.agent, call).await?;
        let (agent, id) = (&self.agent, &self.id);
        tokio::select! {
            printed = print_output(output) => printed?,
            detached = send_input(agent, id, &mut self.input, self.is_raw, self.can_detach) => return detached,
            Err(failure) = send_signals(agent, id), if self.takes_signals => return Err(failure),
        }
        drop(raw_mode);
        exit_with_status(agent, id).await
    }
}

async fn send_signals(agent: &Api, id: &Value) -> Result<Infallible, Failure> {
    let mut signals = stream::SelectAll::new();
    for kind in
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup(), SignalKind::quit()]
    {
        let mut received = signal(kind).map_err(|error| Failure::new(error.to_string()))?;
        signals.push(stream::poll_fn(move |context| {
            received.poll_recv(context).map(|_| Some(kind.as_raw_value()))
        }));
    }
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

async fn exit_with_status(agent: &Api, id: &Value) -> Result<(), Failure> {
    let wait = json!({"type": "WAIT_CONTAINER", "wait_container": {"container_id": id}});
    let status =
        agent.call(Method::POST, "/api/v1", Some(&wait)).await?["wait_container"]["exit_status"]
            .as_i64();
    let status = status.ok_or_else(|| Failure::new("the command's exit code is unknown"))? as i32;
    std::process::exit(match status & 0x7f {
        0 => status >> 8,
        signal => 128 + signal,
    })
}

/// The task's agent and container.
async fn locate(
    cluster: &Cluster,
    name: &str,
    confirmation: Confirmation,
) -> Result<(Api, Value), Failure> {
    let master = Api::master(&cluster.master);
    let tasks = logs::find(Tasks::of(&master).await?.tasks, name, false)
        .map_err(|failure| failure.hint("`meros tasks` lists them"))?;
    let agents = Agents::of(&master).await?;
    let mut running = tasks.iter().filter(|task| task.state == "TASK_RUNNING");
    let found =
        running.find_map(|task| Some((task, agents.find(&task.slave_id)?, task.container()?)));
    let (task, agent, container) =
        found.ok_or_else(|| Failure::new(format!("{name} isn't running")))?;
    if let Some((app, _)) = task.id.split_once(".instance-") {
        let wanted = crate::cluster::tasks::in_task_id(name);
        if app != wanted && app.contains(&*wanted) {
            confirmation.change_by_short_name(name, &format!("/{}", app.replace('_', "/")))?;
        }
    }
    Ok((Api::agent(agent.address()).without_timeout(), container.clone()))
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
    agent: &Api,
    id: &Value,
    input: &mut mpsc::Receiver<Vec<u8>>,
    is_raw: bool,
    can_detach: bool,
) -> Result<(), Failure> {
    let mut resized =
        signal(SignalKind::window_change()).map_err(|error| Failure::new(error.to_string()))?;
    // A task's terminal doesn't have this one's size yet.
    let (mut is_size_new, mut held) = (is_raw && can_detach, Vec::new());
    let headers =
        [("Content-Type", "application/recordio"), ("Message-Content-Type", "application/json")];
    let record = |input: Value| {
        let call =
            json!({"type": "ATTACH_CONTAINER_INPUT", "attach_container_input": input}).to_string();
        format!("{}\n{call}", call.len())
    };
    loop {
        let message = if std::mem::take(&mut is_size_new) {
            json!({"type": "CONTROL", "control": {"type": "TTY_INFO", "tty_info": terminal()}})
        } else {
            tokio::select! {
                Some(piece) = input.recv() => held.extend(piece),
                _ = resized.recv(), if is_raw => is_size_new = true,
                else => std::future::pending().await,
            }
            match &held[..] {
                keys if can_detach && keys == DETACH_KEYS => return Ok(()),
                keys if is_size_new || (can_detach && keys == &DETACH_KEYS[..1]) => continue,
                _ => {}
            }
            let data = STANDARD.encode(std::mem::take(&mut held));
            json!({"type": "DATA", "data": {"type": "STDIN", "data": data}})
        };
        let body = record(json!({"type": "CONTAINER_ID", "container_id": id}))
            + &record(json!({"type": "PROCESS_IO", "process_io": message}));
        agent.stream(Method::POST, "/api/v1", &headers, body).await?;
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
