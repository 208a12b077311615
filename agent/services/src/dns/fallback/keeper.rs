//! The agent's side: takes over from an earlier agent's fallback, and keeps its own running. Everything here blocks.

use std::fs::{self, File, Permissions};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, mem, thread};

use ipnet::Ipv4Net;
use meros_runtime::backoff::Backoff;
use meros_runtime::sync::lock;
use tracing::warn;

use super::channel::{Channel, Message, Signal};
use super::process;
use crate::context::AgentContext;
use crate::dns::listener::Sockets;
use crate::flags::Flags;

/// Its name in the work directory.
pub(super) const SOCKET: &str = "dns-fallback.sock";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const RESTART_PAUSE_MIN: Duration = Duration::from_millis(500);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);

/// How an agent's fallback is run.
pub struct FallbackSettings {
    /// It calls [`run_fallback`](super::run_fallback) if its first argument is [`process::FALLBACK_VERB`].
    pub program: PathBuf,
    /// The file with the host's view of the networks.
    pub journal: PathBuf,
    /// How long it answers without an agent.
    pub lifetime: Duration,
}

/// Clones are the same one.
#[derive(Clone, Default)]
pub(crate) struct Fallback(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    work_dir: PathBuf,
    /// `None`: the agent has no fallback, or is stopping.
    command: Option<Command>,
    has_taken_over: bool,
    /// To the earlier agent's process until then, and afterwards to our own.
    channel: Option<Channel>,
    /// Those of the earlier agent that this one hasn't asked for.
    inherited: Vec<Sockets>,
    served: Vec<Sockets>,
}

impl Fallback {
    /// Gets the sockets of an earlier agent's fallback, which goes on answering. Returns whether this agent has one.
    pub(crate) fn open(&self, flags: &Flags, agent: &AgentContext) -> bool {
        let settings = agent.fallback.as_ref().filter(|_| !flags.no_dns);
        let command = settings.map(|settings| {
            let mut command = Command::new(&settings.program);
            command.args(process::arguments(settings, flags, agent));
            command.env_clear().envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
            command.current_dir("/").process_group(0).stdout(Stdio::null()).stderr(Stdio::null());
            command
        });
        let mut state = lock(&self.0);
        *state = State { work_dir: agent.work_dir.clone(), command, ..State::default() };
        state.channel = connect(&agent.work_dir).ok();
        match state.channel.as_ref().map(list) {
            Some(Ok(sockets)) => state.inherited = sockets,
            Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                warn!("the last agent's DNS fallback doesn't answer, and keeps its ports");
            }
            // It has just ended.
            Some(Err(_)) | None => {}
        }
        settings.is_some()
    }

    /// The inherited sockets of our address in a subnet, or else new ones. The fallback gets them too.
    pub(in crate::dns) fn bind(&self, own: Ipv4Net, port: u16) -> io::Result<Sockets> {
        let mut state = lock(&self.0);
        let address = std::net::SocketAddr::from((own.addr(), port));
        let is_wanted = |it: &Sockets| it.udp.local_addr().is_ok_and(|it| it == address);
        let sockets = match state.inherited.iter().position(is_wanted) {
            Some(index) => Sockets { own, ..state.inherited.swap_remove(index) },
            None => Sockets::bind(own, port)?,
        };
        if state.command.is_some() {
            state.served.push(sockets.try_clone()?);
            if let Some(channel) = state.channel.as_ref().filter(|_| state.has_taken_over) {
                // If it has died, its successor gets all.
                let _ = channel.share(&sockets);
            }
        }
        Ok(sockets)
    }

    /// Ends the earlier agent's fallback, and starts our own. Only the first call has an effect.
    pub(crate) fn take_over(&self) {
        let mut state = lock(&self.0);
        if mem::replace(&mut state.has_taken_over, true) {
            return;
        }
        state.end_process();
        state.inherited.clear();
        if state.command.is_some() {
            let (own, first) = (self.clone(), state.start_process());
            let thread = thread::Builder::new().name("dns-fallback".to_owned());
            if let Err(error) = thread.spawn(move || own.supervise(first)) {
                warn!(%error, "could not watch the DNS fallback");
            }
        }
    }

    /// For an agent that leaves for good.
    pub(crate) fn end(&self) {
        let mut state = lock(&self.0);
        state.command = None;
        state.end_process();
    }

    /// Lets the process answer.
    pub(crate) fn release(&self) {
        *lock(&self.0) = State { has_taken_over: true, ..State::default() };
    }

    fn supervise(&self, mut started: io::Result<Child>) {
        let mut backoff = Backoff::new(RESTART_PAUSE_MIN, RESTART_PAUSE_MAX);
        loop {
            let outcome = started.and_then(|mut child| child.wait());
            if lock(&self.0).command.is_none() {
                return;
            }
            let why = outcome.map_or_else(|error| error.to_string(), |status| status.to_string());
            warn!(why, "the DNS fallback isn't running; starting it again");
            thread::sleep(backoff.next_pause());
            started = lock(&self.0).start_process();
        }
    }
}

impl State {
    /// The process gets its listener and our messages without being waited for.
    fn start_process(&mut self) -> io::Result<Child> {
        self.channel = None;
        let command = self.command.as_mut().ok_or(io::ErrorKind::Interrupted)?;
        let listener = at_socket(&self.work_dir, |path| {
            // There may be none.
            let _ = fs::remove_file(path);
            let listener = UnixListener::bind(path)?;
            fs::set_permissions(path, Permissions::from_mode(0o600)).map(|()| listener)
        })?;
        let channel = connect(&self.work_dir)?;
        self.served.iter().try_for_each(|it| channel.share(it))?;
        let child = command.stdin(OwnedFd::from(listener)).spawn();
        // Closes our copy of the listener.
        command.stdin(Stdio::null());
        self.channel = Some(channel);
        child
    }

    /// Waits for its end, at which it closes the channel.
    fn end_process(&mut self) {
        if let Some(channel) = self.channel.take() {
            // Both fail once it has ended.
            let _ = channel.signal(Signal::Quit).and_then(|()| channel.receive());
            let _ = fs::remove_file(self.work_dir.join(SOCKET));
        }
    }
}

fn list(channel: &Channel) -> io::Result<Vec<Sockets>> {
    channel.signal(Signal::List)?;
    let mut all = Vec::new();
    while let Message::Sockets(sockets) = channel.receive()? {
        all.push(sockets);
    }
    Ok(all)
}

fn connect(work_dir: &Path) -> io::Result<Channel> {
    let stream = at_socket(work_dir, |path| UnixStream::connect(path))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.set_write_timeout(Some(ANSWER_TIMEOUT))?;
    Ok(Channel(stream))
}

/// The work directory's own path may be too long for the address of a socket.
fn at_socket<T>(work_dir: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let directory = File::open(work_dir)?;
    work(Path::new(&format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd())))
}
