//! The task behind a [`Containerizer`](super::Containerizer): owns the state of every container.
//!
//! What may block (the sandbox, the user) is prepared aside, a batch at a time: see
//! [`launching`](super::launching). What the launcher reports is taken in by [`launcher_events`](super::launcher_events), its
//! death by [`reconnect`](super::reconnect).

use std::{
    collections::{HashMap, HashSet, VecDeque},
    io,
    sync::Arc,
    time::Duration,
};

use meros_launcher::wire::{Order, Start};
use meros_proto::{containers::Limits, ids::ContainerId};
use meros_runtime::spawn::spawn_blocking;
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinHandle, JoinSet},
};
use tracing::{debug, error, warn};

use super::{
    adopt::{Base, ConnectedLauncher},
    cleaner::Cleaner,
    config::{ContainerizerConfig, StartError},
    container::{self, Stage},
    event::{ContainerEvent, Found},
    launching::Prepared,
    live::LiveContainer,
    orphans::Orphans,
    provisioner::Launch,
    spec::LaunchSpec,
    state::State,
};
use crate::launcher::client::Launcher;

/// With so many events unread the launcher's are left in its socket.
const PENDING_MAX: usize = 1024;
/// How long the launcher may take to end beyond the grace of its tasks.
const STOP_PATIENCE: Duration = Duration::from_secs(15);
/// How long the launcher may take to read the last orders.
const DETACH_PATIENCE: Duration = Duration::from_secs(1);
/// How long the reader of events is waited for once everything ended.
const READER_PATIENCE: Duration = Duration::from_secs(1);

/// What a [`Containerizer`](super::Containerizer) is asked.
#[derive(Debug)]
pub(super) enum Request {
    Launch(Box<LaunchSpec>, Arc<LiveContainer>),
    Resize { container: ContainerId, limits: Limits },
    Kill { container: ContainerId, grace: Duration },
    Forget { container: ContainerId },
    Freezer(Order),
    Detach { done: oneshot::Sender<()> },
    Stop { done: oneshot::Sender<()> },
}

#[derive(Debug)]
pub(super) struct Actor {
    pub(super) base: Base,
    /// `None` once it ended as asked.
    pub(super) launcher: Option<Launcher>,
    requests: mpsc::UnboundedReceiver<Request>,
    events: mpsc::Sender<ContainerEvent>,
    pub(super) containers: HashMap<ContainerId, Stage>,
    /// Those that ended, by the launcher's word, and are to be forgotten when that is on record.
    pub(super) unconfirmed: HashSet<ContainerId>,
    pub(super) orphans: Orphans,
    pub(super) waiting: VecDeque<Launch>,
    pub(super) provisioning: JoinSet<Prepared>,
    pub(super) cleaner: Cleaner,
    /// The launcher hasn't answered an upgrade yet.
    pub(super) is_upgrading: bool,
    pub(super) preparing: Option<JoinHandle<Vec<Prepared>>>,
    pub(super) ready: VecDeque<(ContainerId, Start)>,
    /// How many are `Sent`.
    pub(super) unanswered: usize,
    /// Encoded orders.
    pub(super) outgoing: Vec<u8>,
    pub(super) pending: VecDeque<ContainerEvent>,
    /// When launchers were lost.
    pub(super) losses: VecDeque<tokio::time::Instant>,
    /// Who waits for the end; asked for once there is one.
    stopping: Vec<oneshot::Sender<()>>,
}

/// Why the actor's loop ended.
enum Outcome {
    /// Everything ended, as asked.
    Stopped,
    /// There is no launcher, and there will be none.
    Lost(StartError),
    /// All handles were dropped.
    Dropped,
    /// The launcher is to be let go of.
    Detached(oneshot::Sender<()>),
}

impl Actor {
    /// Takes over what is there, or starts a launcher.
    pub(super) async fn start(
        config: ContainerizerConfig,
        requests: mpsc::UnboundedReceiver<Request>,
        events: mpsc::Sender<ContainerEvent>,
    ) -> Result<(Self, Vec<Found>), StartError> {
        let blocking = move || {
            let base = Base::of(config)?;
            let connected = base.connect_launcher().inspect_err(|_| base.cgroups.withdraw())?;
            let known = connected.told.keys().cloned().collect();
            let survivors = base.survivors(&known);
            // A launcher that was killed together with its agent has thawed nothing.
            let groups =
                survivors.iter().filter_map(|it| base.cgroups.holding(it.container.as_str()));
            groups.for_each(|group| meros_launcher::freezer::thaw(&group));
            Ok((base, connected, survivors))
        };
        let started = spawn_blocking(blocking).await;
        let unanswered = |error: &dyn std::error::Error| StartError::Greeting(error.to_string());
        let (base, connected, survivors) = started.map_err(|error| unanswered(&error))??;
        let ConnectedLauncher { attached, told, orders } = connected;
        let launcher = Launcher::new(attached).map_err(|error| unanswered(&error))?;
        let orphans = Orphans::new(base.cgroups.clone(), base.mark.clone(), &base.config.work_dir);
        let cleaner =
            Cleaner::start(Arc::clone(&base.provisioner)).map_err(|error| unanswered(&error))?;
        let mut actor = Self {
            base,
            cleaner,
            provisioning: JoinSet::new(),
            is_upgrading: false,
            launcher: Some(launcher),
            requests,
            events,
            containers: HashMap::new(),
            unconfirmed: HashSet::new(),
            orphans,
            waiting: VecDeque::new(),
            preparing: None,
            ready: VecDeque::new(),
            unanswered: 0,
            outgoing: Vec::new(),
            pending: VecDeque::new(),
            losses: VecDeque::new(),
            stopping: Vec::new(),
        };
        orders.iter().for_each(|order| actor.order(order));
        let mut found: Vec<_> =
            told.into_values().filter_map(|notice| actor.find(notice)).collect();
        for survivor in survivors {
            let (container, pid) = (survivor.container.clone(), survivor.pid);
            actor.follow(survivor.container, pid, Some(survivor.process), None);
            found.push(Found::Running { container, pid });
        }
        let running =
            actor.containers.iter().filter(|(_, stage)| !matches!(stage, Stage::Abandoned));
        let (running, provisioner) =
            (running.map(|(id, _)| id.clone()).collect(), Arc::clone(&actor.base.provisioner));
        let ended = spawn_blocking(move || provisioner.recover(&running)).await;
        for id in ended.map_err(|error| unanswered(&error))? {
            actor.cleaner.release(id, State::default(), None);
        }
        for found in &found {
            actor.record(&found.clone().into());
        }
        Ok((actor, found))
    }

    pub(super) async fn run(mut self) {
        match self.serve().await {
            Outcome::Stopped => debug!("launcher ended"),
            // As after the agent's death: the launcher keeps its tasks for the recovery timeout.
            Outcome::Dropped => return,
            Outcome::Detached(done) => return self.detach(done).await,
            Outcome::Lost(why) => {
                error!(error = &why as &dyn std::error::Error, "no launcher any more");
                self.pending.push_back(ContainerEvent::LauncherLost);
            }
        }
        self.clean_up().await;
    }

    async fn serve(&mut self) -> Outcome {
        let stop_by = tokio::time::sleep(Duration::MAX);
        tokio::pin!(stop_by);
        let events = self.events.clone();
        loop {
            self.prepare_next();
            self.send_ready();
            let (was_stopping, open) = (self.is_stopping(), !events.is_closed());
            if was_stopping
                && self.launcher.is_none()
                && self.orphans.is_empty()
                && self.provisioning.is_empty()
            {
                return Outcome::Stopped;
            }
            let read = self.pending.len() < PENDING_MAX || !open || was_stopping;
            tokio::select! {
                biased;
                permit = events.reserve(), if open && !self.pending.is_empty() => {
                    // Fails when events aren't read any more: then they aren't needed.
                    if let (Ok(permit), Some(event)) = (permit, self.pending.pop_front()) {
                        permit.send(event);
                    }
                }
                ask = self.requests.recv() => match ask {
                    Some(Request::Launch(spec, live)) => self.launch(*spec, live),
                    Some(Request::Resize { container, limits }) => {
                        self.base.provisioner.update(&container, &limits);
                    }
                    Some(Request::Kill { container, grace }) => self.kill(container, grace),
                    Some(Request::Forget { container }) => self.forget(container),
                    Some(Request::Freezer(order)) => self.order(&order),
                    Some(Request::Detach { done }) => return Outcome::Detached(done),
                    Some(Request::Stop { done }) => self.stop(done),
                    None => return Outcome::Dropped,
                },
                prepared = super::launching::finished(&mut self.preparing) => {
                    self.preparing = None;
                    self.prepared(prepared);
                }
                Some(prepared) = self.provisioning.join_next() => {
                    self.prepared(prepared.into_iter().collect());
                }
                ended = self.orphans.next() => self.orphan_ended(ended),
                turned = turn(&mut self.launcher, read, &mut self.outgoing) => {
                    let lost = match turned.and_then(|()| self.take_notices()) {
                        Ok(false) => None,
                        Ok(true) => Some(io::Error::other("it ended")),
                        Err(error) => Some(error),
                    };
                    if lost.is_some() && was_stopping {
                        // As asked; its last word may have been lost on the way.
                        self.launcher_ended().await;
                    } else if let Some(lost) = lost
                        && let Err(why) = self.reconnect(lost).await
                    {
                        return Outcome::Lost(why);
                    }
                }
                () = &mut stop_by => {
                    warn!("not all ended in time");
                    return Outcome::Stopped;
                }
            }
            if !open {
                self.pending.clear();
            }
            if !was_stopping && self.is_stopping() {
                let patience = self.base.config.stop_grace + STOP_PATIENCE;
                stop_by.as_mut().reset(tokio::time::Instant::now() + patience);
            }
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        !self.stopping.is_empty()
    }

    /// Queues an order to the launcher.
    pub(super) fn order(&mut self, order: &Order) {
        self.is_upgrading |= matches!(order, Order::Upgrade { .. });
        order.encode(&mut self.outgoing);
    }

    pub(super) fn order_kill(&mut self, container: &ContainerId, grace_ms: u64) {
        let signal =
            self.base.provisioner.live.get(container).and_then(|live| live.state()?.stop_signal);
        self.order(&Order::Kill { container: container.as_str().to_owned(), grace_ms, signal });
    }

    fn interrupt_pull(&self, container: &ContainerId) {
        self.base.provisioner.live.get(container).inspect(|live| live.killed.cancel());
    }

    fn kill(&mut self, container: ContainerId, grace: Duration) {
        match self.containers.get_mut(&container) {
            None | Some(Stage::Abandoned) => {}
            Some(Stage::Waiting) => {
                self.waiting.retain(|it| it.spec.container != container);
                self.fail_killed(container);
            }
            Some(Stage::Preparing { killed }) => {
                *killed = true;
                self.interrupt_pull(&container);
            }
            Some(Stage::Ready) => {
                self.ready.retain(|(ready, _)| *ready != container);
                self.fail_killed(container);
            }
            Some(Stage::Sent { kill_at } | Stage::Running { kill_at, .. }) => {
                container::hasten(kill_at, grace);
                self.order_kill(&container, millis(grace));
            }
            Some(Stage::Orphan) => self.orphans.kill(&container, grace),
        }
    }

    fn forget(&mut self, container: ContainerId) {
        // An end that the launcher doesn't know of is none of its business.
        if self.unconfirmed.remove(&container) {
            self.order(&Order::Forget { container: container.as_str().to_owned() });
        }
    }

    fn stop(&mut self, done: oneshot::Sender<()>) {
        let first = !self.is_stopping();
        self.stopping.push(done);
        if !first {
            return;
        }
        self.containers.keys().for_each(|container| self.interrupt_pull(container));
        let unsent = self.waiting.drain(..).map(|it| it.spec.container);
        let unsent: Vec<_> = unsent.chain(self.ready.drain(..).map(|(name, _)| name)).collect();
        for container in unsent {
            self.fail(container, "the agent is stopping".to_owned());
        }
        let grace = self.base.config.stop_grace;
        self.orphans.kill_all(grace);
        self.order(&Order::End { grace_ms: millis(grace) });
    }

    async fn launcher_ended(&mut self) {
        let Some(launcher) = self.launcher.take() else { return };
        blocking(move || launcher.wait(STOP_PATIENCE)).await;
    }

    /// Sends the launcher the orders that are left, and disconnects.
    async fn detach(mut self, done: oneshot::Sender<()>) {
        let told = async {
            while !self.outgoing.is_empty() {
                let launcher = self.launcher.as_mut();
                let Some(launcher) = launcher else { return };
                if launcher.turn(false, &mut self.outgoing).await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(DETACH_PATIENCE, told).await.is_err() {
            warn!("the launcher did not take in all that it was told");
        }
        drop(self);
        let _ = done.send(());
    }

    /// After the loop: sees to it that nothing is left, hands out what was not read yet, and says so.
    async fn clean_up(self) {
        let Self {
            base, launcher, events, pending, stopping, mut requests, orphans, cleaner, ..
        } = self;
        // The sweep below ends them.
        drop(orphans);
        blocking(move || {
            if let Some(launcher) = launcher {
                launcher.wait(STOP_PATIENCE);
            }
            base.cgroups.sweep(&base.marker());
            cleaner.finish();
            base.provisioner.shut_down();
        })
        .await;
        let hand_out = async {
            for event in pending {
                if events.send(event).await.is_err() {
                    break;
                }
            }
        };
        if stopping.is_empty() {
            hand_out.await;
        } else if tokio::time::timeout(READER_PATIENCE, hand_out).await.is_err() {
            // Who stops may have ceased to read.
            debug!("events were not read to the end");
        }
        for done in stopping {
            let _ = done.send(());
        }
        // Asked meanwhile.
        requests.close();
        while let Some(ask) = requests.recv().await {
            if let Request::Stop { done } | Request::Detach { done } = ask {
                let _ = done.send(());
            }
        }
    }
}

/// A turn of the launcher's stream; waits for ever while there is none.
async fn turn(launcher: &mut Option<Launcher>, read: bool, orders: &mut Vec<u8>) -> io::Result<()> {
    match launcher {
        Some(launcher) => launcher.turn(read, orders).await,
        None => std::future::pending().await,
    }
}

/// Does what blocks, aside.
async fn blocking(work: impl FnOnce() + Send + 'static) {
    if let Err(error) = spawn_blocking(work).await {
        error!(error = &error as &dyn std::error::Error, "could not clean up");
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
