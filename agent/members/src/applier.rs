//! Carries the ledger's batches out. What arrives during one is the next one's input.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_network::gateway;
use meros_agent_services::MemberNames;
use meros_proto::ids::ContainerId;
use meros_proto::networks::{Condition, Member, Report};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::claim::HostReport;
use super::handle::{Place, Shared};
use super::journal::Journal;
use super::ledger::{Batch, Ledger};
use super::obstacle::Obstacle;
use super::rotation::{Rotation, Step};
use super::stream::Event;

const BATCH_MAX: usize = 256;
/// Between attempts after an error of the kernel or the disk.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(3);
/// Examining the host asks for all of its peers, so not each batch does.
const CONDITION_INTERVAL: Duration = Duration::from_secs(1);

type Answer = oneshot::Sender<Result<Place, String>>;

#[derive(Debug)]
pub(super) enum Order {
    Attach(ContainerId, Box<Member>, Answer),
    Release(ContainerId),
    SetReady(ContainerId, bool),
    /// Another program has changed what we put into the kernel.
    Repair,
}

/// All its methods but `run` block.
pub(super) struct Applier {
    pub(super) ledger: Ledger,
    pub(super) obstacle: Obstacle,
    journal: Journal,
    shared: Arc<Shared>,
    names: MemberNames,
    rotation: Rotation,
    reports: Option<mpsc::UnboundedSender<Report>>,
    answers: HashMap<ContainerId, Answer>,
    /// What the leader was told last.
    condition: Condition,
    examined: Instant,
    needs_repair: bool,
    /// Why the last batch failed.
    problem: Option<String>,
    pause: Duration,
    /// What `meros doctor` reads.
    published: HostReport,
    agent: String,
}

impl Applier {
    pub(super) fn new(
        (journal, ledger): (Journal, Ledger),
        shared: Arc<Shared>,
        names: MemberNames,
        key_rotation: Duration,
    ) -> Self {
        Self {
            ledger,
            obstacle: Obstacle::default(),
            journal,
            shared,
            names,
            rotation: Rotation::new(key_rotation),
            reports: None,
            answers: HashMap::new(),
            condition: Condition::default(),
            examined: Instant::now(),
            needs_repair: true,
            problem: None,
            pause: RETRY_MIN,
            published: HostReport::default(),
            agent: String::new(),
        }
    }

    /// Works until `done`.
    pub(super) async fn run(
        mut self: Box<Self>,
        mut ordered: mpsc::UnboundedReceiver<Order>,
        mut heard: mpsc::Receiver<Event>,
        done: CancellationToken,
    ) {
        let (mut orders, mut events) = (Vec::new(), Vec::new());
        let Ok(probed) = self.shared.with_kernel(|it| Ok(it.condition_changes())) else { return };
        loop {
            let batch = (std::mem::take(&mut orders), std::mem::take(&mut events));
            let step = spawn_blocking(move || (self.step(batch.0, batch.1), self));
            // An error is a panic, which was printed. Starts fail from then on.
            let Ok((wait, applier)) = step.await else { return };
            self = applier;
            let due = wait.and_then(|it| Instant::now().checked_add(it));
            tokio::select! {
                1.. = ordered.recv_many(&mut orders, BATCH_MAX) => {}
                1.. = heard.recv_many(&mut events, BATCH_MAX) => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                () = probed.notified() => {}
                () = done.cancelled() => return,
            }
            orders.extend(std::iter::from_fn(|| ordered.try_recv().ok()).take(BATCH_MAX));
            events.extend(std::iter::from_fn(|| heard.try_recv().ok()).take(BATCH_MAX));
        }
    }

    /// Returns the time after which it is to be called even without input.
    fn step(&mut self, orders: Vec<Order>, events: Vec<Event>) -> Option<Duration> {
        orders.into_iter().for_each(|it| self.take_order(it));
        events.into_iter().for_each(|it| self.take_event(it));
        let (mut report, shared) = (Report::default(), Arc::clone(&self.shared));
        let examined = self.examined;
        let rotated = self.describe_host(&mut report);
        let mut batch = self.ledger.take_batch(report);
        let is_examined =
            self.examined > examined && !self.needs_repair && batch.changes.is_empty();
        let outcome = self.carry_out(&mut batch);
        let failure = outcome.as_ref().err().cloned().or_else(|| self.missing_tunnel(&batch));
        // Fails only while the agent stops.
        let _ = shared.with_kernel(|kernel| {
            self.obstacle.review(&self.ledger, kernel, outcome.as_ref().err().map(String::as_str));
            Ok(())
        });
        self.note_problem(outcome.and(rotated).err());
        self.names.publish(self.ledger.view(), &batch.changes, !self.needs_repair);
        self.publish_report();
        for (container, why) in batch.refusals {
            warn!(container, why, "the master doesn't admit a running container to its networks");
        }
        let gateway = gateway(self.ledger.view().assignment()).unwrap_or(Ipv4Addr::UNSPECIFIED);
        for (container, address) in batch.answers {
            let address = address.and_then(|it| failure.clone().map_or(Ok(it), Err));
            let place = address.map(|address| Place {
                address,
                gateway,
                name_server: self.names.name_server(),
            });
            // Fails if the start was given up.
            self.answers.remove(&container).map(|it| it.send(place));
        }
        match &self.problem {
            Some(_) => Some(self.pause),
            None if !self.ledger.is_current() => None,
            None => {
                let age = shared.with_kernel(|it| Ok(it.key_age())).ok()?;
                let wait = self.rotation.wait(age);
                Some(if is_examined { wait } else { wait.min(CONDITION_INTERVAL) })
            }
        }
    }

    fn take_order(&mut self, order: Order) {
        match order {
            Order::Attach(container, member, answer) => {
                self.answers.insert(container.clone(), answer);
                self.ledger.attach(container, *member);
            }
            Order::Release(container) => {
                self.answers.remove(&container);
                self.ledger.release(&container);
            }
            Order::SetReady(container, is_ready) => self.ledger.set_ready(&container, is_ready),
            Order::Repair => self.needs_repair = true,
        }
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Opened(host, reports) => {
                self.reports = Some(reports);
                self.agent.clone_from(&host);
                self.ledger.open(host);
            }
            Event::Update(mut update) => {
                self.rotation.is_allowed |= std::mem::take(&mut update.may_rotate);
                self.ledger.take_update(*update);
                if self.ledger.is_current() && lock(&self.shared.outage).take().is_some() {
                    info!("joined the cluster's networks");
                }
            }
            Event::Refused(why) => {
                self.ledger.close();
                self.obstacle.refusal = Some(why);
            }
            Event::Closed(why) => {
                self.reports = None;
                self.ledger.close();
                if lock(&self.shared.outage).replace(why.clone()).as_ref() != Some(&why) {
                    info!(why, "no news of the cluster's networks; keeping their last state");
                }
            }
        }
    }

    /// Replaces the key only while a leader can pass it on.
    fn describe_host(&mut self, report: &mut Report) -> Result<(), String> {
        let described = self.shared.with_kernel(|kernel| {
            let step = self.ledger.is_current().then(|| self.rotation.step(kernel.key_age()));
            if let Some(Step::Ask { needs_peers }) = step {
                report.asks_for_rotation = true;
                report.known_hosts =
                    self.ledger.view().peers().keys().filter(|_| needs_peers).cloned().collect();
            }
            let is_due = step == Some(Step::Rotate);
            let rotated = if is_due { kernel.rotate_key() } else { Ok(()) };
            report.tunnel = (is_due || self.ledger.starts_over()).then(|| kernel.tunnel());
            if self.ledger.starts_over() || self.examined.elapsed() >= CONDITION_INTERVAL {
                let mut condition = kernel.condition();
                condition.problems.extend(self.problem.clone());
                condition.problem_tunnels.resize_with(condition.problems.len(), Default::default);
                if condition != self.condition || self.ledger.starts_over() {
                    report.condition = Some(condition.clone());
                }
                (self.condition, self.examined) = (condition, Instant::now());
            }
            rotated
        });
        described.map_err(|error| format!("replace the tunnel's key: {error}"))
    }

    /// Rights are withdrawn even if the journal can't be written.
    fn carry_out(&mut self, batch: &mut Batch) -> Result<(), String> {
        let recorded = self.journal.append(&batch.entry, || self.ledger.snapshot());
        let view = self.ledger.view();
        let applied = self.shared.with_kernel(|kernel| {
            let disconnected = batch.released.iter().try_for_each(|it| kernel.disconnect(*it));
            if let Some((reports, report)) = self.reports.as_ref().zip(batch.report.take()) {
                // The stream has ended, and the next one begins with everything.
                let _ = reports.send(report);
            }
            let silent = kernel.silent_hosts(view);
            let has_changed = self.names.route(view, &batch.changes, silent, kernel.services());
            disconnected.and(match self.needs_repair {
                true => kernel.reconcile(view),
                false if !has_changed => Ok(()),
                false => kernel.apply(view, &batch.changes),
            })
        });
        self.needs_repair = applied.is_err();
        applied.map_err(|error| format!("set up this host's network: {error}"))?;
        recorded.map_err(|error| format!("record this host's network: {error}"))
    }

    /// Why the batch's starts couldn't reach the members on other hosts. A lone host needs no tunnel.
    fn missing_tunnel(&self, batch: &Batch) -> Option<String> {
        let is_needed = !batch.answers.is_empty() && !self.ledger.view().peers().is_empty();
        let problems = self.shared.with_kernel(|kernel| {
            Ok((is_needed && !kernel.has_tunnel()).then(|| kernel.condition().problems.join(" ")))
        });
        problems.ok().flatten()
    }

    fn publish_report(&mut self) {
        let shortage = Some(&self.ledger.view().assignment().shortage).filter(|it| !it.is_empty());
        let report = HostReport {
            agent: self.agent.clone(),
            outage: lock(&self.shared.outage).clone(),
            problems: shortage.into_iter().chain(&self.condition.problems).cloned().collect(),
            ..HostReport::default()
        };
        if report != self.published {
            self.shared.claim.publish(report.clone());
            self.published = report;
        }
    }

    fn note_problem(&mut self, problem: Option<String>) {
        if let Some(error) = problem.as_ref().filter(|_| problem != self.problem) {
            warn!(error, "the cluster's networks are not up to date here; trying again");
        }
        self.pause = if problem.is_some() { (self.pause * 2).min(RETRY_MAX) } else { RETRY_MIN };
        self.problem = problem;
    }
}
