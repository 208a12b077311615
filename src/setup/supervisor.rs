//! `--foreground`: runs the roles as child processes, the way their units would.
//!
//! | signal | effect |
//! | --- | --- |
//! | TERM, INT | stops the roles; tasks keep running. The roles also stop if the supervisor is killed |
//! | HUP | is passed on to the roles that reload files, and replaces the gateway without closing its ports |
//! | USR1 | is passed on to the agent, which ends its tasks and leaves |
//! | USR2 | restarts the roles that another `meros init` or `join` has marked |
//!
//! An upgrade doesn't replace the supervisor. It runs the earlier release until its own next start, but
//! starts the roles from the installed program.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::future::OptionFuture;
use meros_cli::{Failure, errln};
use meros_runtime::backoff::Backoff;
use nix::unistd;
use rustix::fs::Mode;
use rustix::process::{self, Pid, Signal};
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::host::{self, Mark, at};
use super::role::{DATA, Role};
use super::users;

/// Has the supervisor's process id in the environment of a role.
const SUPERVISOR: &str = "SUPERVISOR_OF_MEROS";

const DELAY_MIN: Duration = Duration::from_millis(250);
/// A role that has run for this long gets the shortest delay again.
const DELAY_MAX: Duration = Duration::from_secs(15);
/// As long as systemd waits before it kills.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) struct Supervisor {
    keepers: BTreeMap<Role, Keeper>,
    _signals: AbortOnDropHandle<()>,
    _lock: File,
}

/// The handle of the task that keeps one role running.
#[derive(Clone)]
struct Keeper {
    orders: mpsc::UnboundedSender<Order>,
}

enum Order {
    Start(oneshot::Sender<()>),
    Stop(oneshot::Sender<()>),
    Reload,
    Leave,
}

/// One role's process.
struct Process {
    role: Role,
    program: PathBuf,
    child: Option<Child>,
    started: Instant,
    backoff: Backoff,
    next_start: Option<Instant>,
    is_leaving: bool,
}

/// The supervisor that runs on this host.
pub(super) fn running() -> Result<Option<Pid>, Failure> {
    let path = pid_file();
    if !path.exists() || host::try_lock(&path)?.is_some() {
        return Ok(None);
    }
    let pid =
        fs::read_to_string(&path).map_err(at(&path))?.trim().parse().ok().and_then(Pid::from_raw);
    pid.map(Some).ok_or_else(|| at(&path)("it has no process id"))
}

/// The file that a running supervisor starts, also if that was replaced since.
pub(super) fn program_of(supervisor: Pid) -> Result<PathBuf, Failure> {
    let link = format!("/proc/{}/exe", supervisor.as_raw_nonzero());
    let path = fs::read_link(&link).map_err(at(&link))?;
    let replaced = path.to_str().and_then(|it| it.strip_suffix(" (deleted)")).map(PathBuf::from);
    Ok(replaced.unwrap_or(path))
}

/// The role's latest process below a running supervisor. A gateway has two while it is replaced.
pub(super) fn process_of(supervisor: Pid, role: Role) -> Result<Option<Pid>, Failure> {
    let list = format!("/proc/{0}/task/{0}/children", supervisor.as_raw_nonzero());
    let children = fs::read_to_string(&list).map_err(at(&list))?;
    let has_role = |child: &&str| {
        let line = fs::read(format!("/proc/{child}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).nth(1) == Some(role.name().as_bytes())
    };
    Ok(children.split_whitespace().rfind(has_role).and_then(|it| Pid::from_raw(it.parse().ok()?)))
}

fn pid_file() -> PathBuf {
    Path::new(DATA).join("supervisor.pid")
}

/// In a role that a supervisor has started: drops root unless it is the agent, and ties its life to the supervisor's.
/// Must be called before there is a second thread.
///
/// The role does this itself, so that its user needs no access to the program's folder.
pub(crate) fn enter_if_supervised() -> Result<(), String> {
    let Ok(supervisor) = env::var(SUPERVISOR) else { return Ok(()) };
    let verb = env::args().nth(1).unwrap_or_default();
    let role = Role::ALL.into_iter().find(|it| it.name() == verb).unwrap_or(Role::Master);
    if role != Role::Agent {
        let user = users::of_role(role).map_err(|it| it.to_string())?;
        drop_root(role, &user).map_err(|it| format!("become {}: {it}", user.name))?;
        process::umask(Mode::from_raw_mode(0o077));
    }
    // After the change of the user, which would clear it.
    process::set_parent_process_death_signal(Some(Signal::TERM)).map_err(|it| it.to_string())?;
    match Pid::as_raw(process::getppid()).to_string() == supervisor {
        true => Ok(()),
        false => Err("the supervisor has ended".to_owned()),
    }
}

/// The gateway keeps the right to open ports below 1024.
fn drop_root(role: Role, user: &unistd::User) -> std::io::Result<()> {
    thread::set_keep_capabilities(role == Role::Gateway)?;
    unistd::setgroups(&[user.gid])?;
    unistd::setgid(user.gid)?;
    unistd::setuid(user.uid)?;
    let kept = thread::capabilities(None)?.permitted & CapabilitySet::NET_BIND_SERVICE;
    let inheritable = CapabilitySet::empty();
    thread::set_capabilities(
        None,
        CapabilitySets { effective: kept, permitted: kept, inheritable },
    )?;
    Ok(thread::set_no_new_privs(true)?)
}

impl Supervisor {
    /// Starts no role yet. Must run on the main thread, with whose end the roles stop.
    pub(super) fn open() -> Result<Self, Failure> {
        let path = pid_file();
        let taken = || Failure::new("a command with --foreground runs the roles already");
        let mut lock = host::try_lock(&path)?.ok_or_else(taken)?;
        let program = env::current_exe().map_err(at("/proc/self/exe"))?;
        let keepers = BTreeMap::from(Role::ALL.map(|role| (role, Keeper::spawn(role, &program))));
        let signals = AbortOnDropHandle::new(tokio::spawn(pass_on_signals(keepers.clone())?));
        lock.set_len(0)
            .and_then(|()| writeln!(lock, "{}", std::process::id()))
            .map_err(at(&path))?;
        Ok(Self { keepers, _signals: signals, _lock: lock })
    }

    /// Has the role run with its present settings.
    pub(super) async fn start(&self, role: Role) {
        self.keepers[&role].ask(Order::Start).await;
    }

    /// Stops the master last, so that the frameworks can hand over their leadership.
    pub(super) async fn stop(&self) {
        for keeper in self.keepers.values().rev() {
            keeper.ask(Order::Stop).await;
        }
    }
}

fn pass_on_signals(keepers: BTreeMap<Role, Keeper>) -> Result<impl Future<Output = ()>, Failure> {
    let listen =
        |kind| signal(kind).map_err(|error| Failure::new(format!("catch signals: {error}")));
    let mut hangups = listen(SignalKind::hangup())?;
    let mut leaves = listen(SignalKind::user_defined1())?;
    let mut changes = listen(SignalKind::user_defined2())?;
    Ok(async move {
        loop {
            tokio::select! {
                _ = hangups.recv() => keepers.values().for_each(|it| it.send(Order::Reload)),
                _ = leaves.recv() => keepers[&Role::Agent].send(Order::Leave),
                _ = changes.recv() => {
                    for (_, keeper) in keepers.iter().filter(|it| Mark::Restart(*it.0).is_set()) {
                        keeper.ask(Order::Start).await;
                    }
                }
            }
        }
    })
}

impl Keeper {
    fn spawn(role: Role, program: &Path) -> Self {
        // The signals that root sends while a role starts or stops bound the queue.
        let (orders, received) = mpsc::unbounded_channel();
        let process = Process {
            role,
            program: program.to_owned(),
            child: None,
            started: Instant::now(),
            backoff: Backoff::new(DELAY_MIN, DELAY_MAX),
            next_start: None,
            is_leaving: false,
        };
        // It ends with its last handle.
        tokio::spawn(process.keep(received));
        Self { orders }
    }

    fn send(&self, order: Order) {
        // The task lives as long as this handle.
        let _ = self.orders.send(order);
    }

    async fn ask(&self, order: fn(oneshot::Sender<()>) -> Order) {
        let (done, waiting) = oneshot::channel();
        self.send(order(done));
        let _ = waiting.await;
    }
}

impl Process {
    async fn keep(mut self, mut orders: mpsc::UnboundedReceiver<Order>) {
        loop {
            tokio::select! {
                order = orders.recv() => match order {
                    Some(order) => self.obey(order).await,
                    None => return,
                },
                Some(status) = OptionFuture::from(self.child.as_mut().map(Child::wait)) => self.ended(status.ok()),
                Some(()) = OptionFuture::from(self.next_start.map(sleep_until)) => self.spawn(),
            }
        }
    }

    async fn obey(&mut self, order: Order) {
        match order {
            Order::Start(done) => {
                if Mark::Restart(self.role).is_set() {
                    self.stop().await;
                }
                if self.child.is_none() {
                    self.is_leaving = false;
                    self.backoff.reset();
                    self.spawn();
                }
                let _ = done.send(());
            }
            Order::Stop(done) => {
                self.stop().await;
                let _ = done.send(());
            }
            // The old process ends by itself when the new one has its sockets, and otherwise with the supervisor.
            Order::Reload if self.role == Role::Gateway && self.child.is_some() => {
                // The runtime waits for a dropped child only when another one ends.
                if let Some(mut old) = self.child.take() {
                    tokio::spawn(async move { drop(old.wait().await) });
                }
                self.spawn();
            }
            // A role without files to reload would end.
            Order::Reload if self.catches(Signal::HUP) => self.signal(Signal::HUP),
            Order::Reload => {}
            Order::Leave => {
                (self.is_leaving, self.next_start) = (true, None);
                self.signal(Signal::USR1);
            }
        }
    }

    fn spawn(&mut self) {
        (self.started, self.next_start) = (Instant::now(), None);
        match command(&self.program, self.role)
            .and_then(|mut it| it.spawn().map_err(at(&self.program)))
        {
            Ok(child) => self.child = Some(child),
            Err(failure) => {
                errln!("error: start {}: {failure}", self.role);
                self.ended(None);
            }
        }
    }

    /// `None`: it didn't run.
    fn ended(&mut self, status: Option<ExitStatus>) {
        self.child = None;
        // An agent that was told to leave exits with 0, and stays away.
        if self.is_leaving || (self.role == Role::Agent && status.is_some_and(|it| it.success())) {
            if !self.is_leaving {
                // The next `init` or `join` brings it back. Without the mark, that waits for its timeout.
                let _ = Mark::Restart(self.role).set();
            }
            return errln!("{} has ended, and isn't started again", self.role);
        }
        let refusals = [crate::EXIT_USAGE, crate::EXIT_NOT_STARTED].map(|it| Some(it.into()));
        if status.is_none_or(|it| refusals.contains(&it.code())) {
            // Without the mark, a command waits for its timeout.
            let _ = Mark::Refused(self.role).set();
        }
        if self.started.elapsed() >= DELAY_MAX {
            self.backoff.reset();
        }
        let how = status.map(|it| format!(" ({it})")).unwrap_or_default();
        let delay = self.backoff.next_pause();
        errln!("{} has ended{how}; it starts again in {delay:?}", self.role);
        self.next_start = Some(Instant::now() + delay);
    }

    async fn stop(&mut self) {
        self.next_start = None;
        self.signal(Signal::TERM);
        // As systemd does, for a process that is stopped.
        self.signal(Signal::CONT);
        if let Some(mut child) = self.child.take()
            && tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_err()
        {
            // It may have ended just now.
            let _ = child.kill().await;
        }
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.child.as_ref()?.id()?.try_into().ok()?)
    }

    fn signal(&self, signal: Signal) {
        // Its id isn't reused before it is waited for.
        let _ = self.pid().map(|pid| process::kill_process(pid, signal));
    }

    fn catches(&self, signal: Signal) -> bool {
        let caught = || {
            let status =
                fs::read_to_string(format!("/proc/{}/status", self.pid()?.as_raw_nonzero()))
                    .ok()?;
            let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
            u64::from_str_radix(mask.trim(), 16).ok()
        };
        caught().is_some_and(|mask| mask >> (signal.as_raw() - 1) & 1 == 1)
    }
}

/// The role's process, with the settings that its files have now.
fn command(program: &Path, role: Role) -> Result<Command, Failure> {
    let settings = host::settings(role)?;
    if role != Role::Agent {
        users::give_work_dir(role, &settings.work_dir(role))?;
    }
    let mut command = role_command(program, role)?;
    // Ctrl-C reaches only the supervisor, which stops the roles in order.
    command.env(SUPERVISOR, std::process::id().to_string()).process_group(0);
    // In this order: a command that waits for the restart then sees no earlier refusal.
    for mark in [Mark::Refused(role), Mark::Restart(role)].into_iter().filter(|it| it.is_set()) {
        mark.clear()?;
    }
    Ok(command)
}

/// As under systemd, a role gets only its files' settings, and none that were meant for commands.
pub(super) fn role_command(program: &Path, role: Role) -> Result<Command, Failure> {
    let is_setting = |name: &str| {
        ["MEROS_", "MESOS_", "MARATHON_", "CHRONOS_", "LIBPROCESS_"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    let inherited = env::vars_os()
        .filter(|(name, _)| name == "MEROS_LOG" || !name.to_str().is_some_and(is_setting));
    let mut command = Command::new(program);
    command.arg(role.name()).env_clear().envs(inherited).envs(host::settings(role)?.0);
    // A new master prints its lasting join tokens.
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null());
    Ok(command)
}
