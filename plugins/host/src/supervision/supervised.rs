//! One plugin: starts its program, checks it, and restarts it with backoff.
//!
//! The delay doubles from 0.1 to 30 s. A plugin that hangs is noticed only when a call misses its
//! deadline. To end a plugin, its process group gets SIGTERM, and SIGKILL after 5 s.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use meros_runtime::backoff::Backoff;
use serde::Serialize;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::process::Process;
use super::program::{Program, about};
use super::socket::Socket;

/// From the start of a program until it has passed its check.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);
/// For the check of a plugin that has missed a deadline.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const RESTART_DELAY_MIN: Duration = Duration::from_millis(100);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);
/// After a process has run so long, the delay begins anew. Longer than a start that times out.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Between attempts to reach a starting program, which has no other way to announce itself.
const CONNECT_PAUSE: Duration = Duration::from_millis(25);
/// Between the checks of a socket whose process isn't ours, so that its end can't be seen.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The calls to one plugin that are under way.
const CALLS_MAX: usize = 64;

/// What supervision needs to know of a kind of plugins.
pub trait Protocol: Send + Sync {
    /// The variable that tells a program where to listen.
    fn socket_variable(&self) -> &str;

    /// Asks a program that listens whether it works.
    fn check<'a>(
        &'a self,
        name: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<Description, String>>;

    /// The same for one that has passed that check.
    fn check_again<'a>(
        &'a self,
        name: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.check(name, socket).await.map(drop) })
    }

    /// Takes a line of a program's output.
    fn log(&self, plugin: &str, line: &str) {
        info!(plugin, "{line}");
    }
}

/// What a working program says about itself.
#[derive(Debug, Clone, Default)]
pub struct Description {
    /// Its own version.
    pub version: String,
    /// The deadline that it wants for calls.
    pub timeout: Option<Duration>,
}

/// What a plugin is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Its program hasn't passed the check yet.
    #[default]
    Starting,
    /// It takes calls.
    Running,
    /// It has ended or failed a check, and is restarted.
    Failed,
    /// Its file isn't run.
    Refused,
    /// It has no process.
    Stopped,
}

/// A plugin's health.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Status {
    /// The name of its file.
    pub name: String,
    /// What it is doing.
    pub state: State,
    /// As it said last.
    pub version: String,
    /// While it runs.
    pub pid: Option<i32>,
    /// After failures, since the role's start.
    pub restarts: u64,
    /// Why it is refused, or its last failure.
    pub error: Option<String>,
    #[serde(skip)]
    timeout: Option<Duration>,
}

/// What is wanted of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Order {
    Run(Program),
    /// Something else runs it. With the time of the socket's file, which differs after a restart.
    Attach(Socket, Option<SystemTime>),
    Refuse(String),
    Stop,
}

/// One plugin.
#[derive(Debug)]
pub struct Supervised {
    name: String,
    pub(super) folder: PathBuf,
    order: watch::Sender<Order>,
    status: watch::Sender<Status>,
    suspicion: Notify,
    turns: Semaphore,
}

impl Supervised {
    /// `folder` is for its files. Nothing happens without [`Self::run`].
    pub(crate) fn new(name: &str, folder: PathBuf, order: Order) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            folder,
            order: watch::Sender::new(order),
            status: watch::Sender::new(Status { name: name.to_owned(), ..Status::default() }),
            suspicion: Notify::new(),
            turns: Semaphore::new(CALLS_MAX),
        })
    }

    /// The name of its file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its health now.
    pub fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Where it listens.
    pub fn socket(&self) -> Socket {
        match &*self.order.borrow() {
            Order::Attach(socket, _) => socket.clone(),
            _ => Socket::in_folder(&self.folder),
        }
    }

    /// Waits up to `patience` until it runs. Returns the deadline that it wants for calls.
    ///
    /// # Errors
    /// Why it doesn't run, as the end of a sentence about it.
    pub async fn ready(&self, patience: Duration) -> Result<Option<Duration>, String> {
        let is_settled = |it: &Status| matches!(it.state, State::Running | State::Refused);
        let status = timeout(patience, self.wait_for(is_settled)).await;
        let Status { state, error, timeout, .. } = status.unwrap_or_else(|_| self.status());
        let why = error.map(|it| format!(": {it}")).unwrap_or_default();
        match state {
            State::Running => Ok(timeout),
            State::Refused => Err(format!("is not run{why}")),
            State::Starting | State::Failed | State::Stopped => Err(format!("doesn't run{why}")),
        }
    }

    /// Waits until fewer than the most calls are under way.
    pub async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("it is never closed")
    }

    /// Notes a call without an answer, and has the program checked. It is restarted if it fails the check too.
    pub fn suspect(&self, why: &str) {
        self.status.send_modify(|it| it.error = Some(format!("it {why}")));
        self.suspicion.notify_one();
    }

    pub(crate) fn is_installed(&self) -> bool {
        *self.order.borrow() != Order::Stop
    }

    pub(crate) fn order(&self, order: Order) {
        self.order.send_if_modified(|old| std::mem::replace(old, order.clone()) != order);
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Status) -> bool) -> Status {
        self.status.subscribe().wait_for(condition).await.expect("this has the sender").clone()
    }

    /// Follows its orders. Dropping the future leaves the process to the next role.
    pub(crate) async fn run(self: Arc<Self>, protocol: Arc<dyn Protocol>) {
        let (mut orders, mut process) = (self.order.subscribe(), Process::find(&self.folder));
        loop {
            let order = orders.borrow_and_update().clone();
            self.set(State::Starting, |it| it.error = None);
            let is_wanted = |it: &Process| matches!(&order, Order::Run(new) if it.runs(new));
            if let Some(mut old) = process.take_if(|it| !is_wanted(it)) {
                old.end().await;
                info!(plugin = self.name, "ended the process of a changed or removed plugin");
            }
            let work = async {
                match order {
                    Order::Run(program) => {
                        match self.keep(&program, &mut process, &protocol).await {}
                    }
                    Order::Attach(socket, _) => match self.observe(&socket, &*protocol).await {},
                    Order::Refuse(why) => {
                        warn!(plugin = self.name, why, "a plugin is refused");
                        self.set(State::Refused, |it| it.error = Some(why));
                    }
                    Order::Stop => self.set(State::Stopped, |_| {}),
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = work => {}
                _ = orders.changed() => {}
            }
        }
    }

    /// Checks a socket again and again, with backoff after failures.
    async fn observe(&self, socket: &Socket, protocol: &dyn Protocol) -> Infallible {
        let mut backoff = Backoff::new(RESTART_DELAY_MIN, RESTART_DELAY_MAX);
        loop {
            let attempt = async {
                socket.check_folder()?;
                socket.connect().await.map_err(|error| about(&socket.path(), error))?;
                self.watch(None, false, protocol).await
            };
            let Err(why) = attempt.await;
            if self.status().state == State::Running {
                warn!(plugin = self.name, why, "a plugin has failed");
                backoff.reset();
            }
            self.set(State::Failed, |it| it.error = Some(why));
            sleep(backoff.next_pause()).await;
        }
    }

    async fn keep(
        &self,
        program: &Program,
        process: &mut Option<Process>,
        protocol: &Arc<dyn Protocol>,
    ) -> Infallible {
        let mut backoff = Backoff::new(RESTART_DELAY_MIN, RESTART_DELAY_MAX);
        loop {
            let began = Instant::now();
            let Err(mut why) = self.attend(program, process, protocol).await;
            let ran = began.elapsed();
            self.set(State::Failed, |it| it.error = Some(why.clone()));
            if let Some(old) = process.as_mut()
                && let Some(how) = old.end().await
            {
                why = format!("{why} ({how})");
            }
            *process = None;
            if ran >= STABLE_AFTER {
                backoff.reset();
            }
            let delay = backoff.next_pause();
            warn!(plugin = self.name, why, ?delay, "a plugin has failed, and is restarted");
            self.set(State::Failed, |it| it.error = Some(why));
            sleep(delay).await;
            self.status.send_modify(|it| it.restarts += 1);
        }
    }

    /// Starts a process unless there is one, and returns when it has failed.
    async fn attend(
        &self,
        program: &Program,
        slot: &mut Option<Process>,
        protocol: &Arc<dyn Protocol>,
    ) -> Result<Infallible, String> {
        let is_reattached = slot.is_some();
        let process = match slot {
            Some(process) => process,
            None => {
                program.check()?;
                let started = Process::start(&self.folder, program, protocol.socket_variable());
                slot.insert(started.map_err(|error| format!("it can't be started: {error}"))?)
            }
        };
        let (name, logger) = (self.name.clone(), Arc::clone(protocol));
        process.follow_output(move |line| logger.log(&name, line));
        tokio::select! {
            biased;
            () = process.exited() => Err("it has ended".to_owned()),
            failure = self.watch(Some(process.pid()), is_reattached, &**protocol) => failure,
        }
    }

    /// Checks the process at its start, and whenever it is suspected.
    async fn watch(
        &self,
        pid: Option<i32>,
        is_reattached: bool,
        protocol: &dyn Protocol,
    ) -> Result<Infallible, String> {
        let socket = self.socket();
        let first = async {
            while socket.connect().await.is_err() {
                sleep(CONNECT_PAUSE).await;
            }
            protocol.check(&self.name, &socket).await
        };
        let silent = |limit: Duration| format!("it has not answered within {} s", limit.as_secs());
        let Description { version, timeout: wanted } =
            timeout(START_TIMEOUT, first).await.map_err(|_| silent(START_TIMEOUT))??;
        info!(plugin = self.name, pid, version, is_reattached, "a plugin runs");
        self.set(State::Running, |it| {
            (it.version, it.timeout, it.pid) = (version, wanted, pid);
        });
        loop {
            tokio::select! {
                () = self.suspicion.notified() => {}
                () = sleep(CHECK_INTERVAL), if pid.is_none() => {}
            }
            timeout(CHECK_TIMEOUT, protocol.check_again(&self.name, &socket))
                .await
                .map_err(|_| silent(CHECK_TIMEOUT))??;
        }
    }

    fn set(&self, state: State, change: impl FnOnce(&mut Status)) {
        self.status.send_modify(|status| {
            (status.state, status.pid) = (state, None);
            change(status);
        });
    }
}
