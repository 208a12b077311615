//! Runs the checks of tasks, all at the same time: each task has two at most, and a command of its framework.
//!
//! A check has no result if a backup has frozen its task meanwhile.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_agent_base::host::Host;
use meros_agent_containers::containerizer::{ContainerEvent, Containerizer, Found, WaitStatus};
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_containers::task_commands::exec;
use meros_agent_containers::task_commands::output::{self, Sink};
use meros_agent_core::Input;
use meros_agent_core::checks::{Answer, How, Probe, ProbeId, Purpose};
use meros_agent_core::exit::Exit;
use meros_proto::ids::ContainerId;
use meros_runtime::client::trust;
use meros_runtime::spawn::spawn;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::command;
use super::port::Port;
use crate::executor::settings::LaunchSettings;

/// Sends requests to a [`Checker`]. Clones lead to the same one.
#[derive(Debug, Clone)]
pub(crate) struct CheckerHandle(mpsc::UnboundedSender<Request>);

#[derive(Debug)]
enum Request {
    Check(Box<Probe>),
    /// A command's container ended, or could not be started.
    CommandEnded(ContainerId, Answer),
    TaskEnded(ContainerId),
}

impl CheckerHandle {
    /// Checks a task. The answer is an input of the core.
    pub(crate) fn check(&self, probe: Probe) {
        self.send(Request::Check(Box::new(probe)));
    }

    /// Takes the events of check commands' containers, and returns those of tasks' containers.
    pub(crate) fn filter(&self, event: ContainerEvent) -> Option<ContainerEvent> {
        match event {
            ContainerEvent::Started { container, .. } if is_command(&container) => None,
            ContainerEvent::LaunchFailed { container, message } if is_command(&container) => {
                self.send(Request::CommandEnded(container, exec::not_started(&message)));
                None
            }
            ContainerEvent::Exited { container, status, .. } if is_command(&container) => {
                self.send(Request::CommandEnded(container, answer_of(status)));
                None
            }
            ContainerEvent::Exited { ref container, .. } => {
                self.send(Request::TaskEnded(container.clone()));
                Some(event)
            }
            event => Some(event),
        }
    }

    fn send(&self, request: Request) {
        // Fails only when the agent stops, and then the answer isn't needed.
        let _ = self.0.send(request);
    }
}

/// Whether a container runs a check's command. Tasks of a group are in nested containers, too.
fn is_command(container: &ContainerId) -> bool {
    let innermost = container.as_str().rsplit('.').next().unwrap_or_default();
    innermost.starts_with(command::PREFIX)
}

/// Ends the check commands that an earlier agent left, and returns what is left of tasks.
pub(crate) fn end_old_commands(containerizer: &Containerizer, found: Vec<Found>) -> Vec<Found> {
    let (commands, tasks): (Vec<Found>, Vec<Found>) =
        found.into_iter().partition(|found| is_command(found.container()));
    for found in commands {
        match found {
            Found::Running { container, .. } => containerizer.kill(container, Duration::ZERO),
            Found::Exited { container, .. } | Found::LaunchFailed { container, .. } => {
                containerizer.forget(container);
            }
        }
    }
    tasks
}

fn answer_of(status: WaitStatus) -> Answer {
    match status {
        WaitStatus::Exited(code) => Answer::Exited(code),
        WaitStatus::Signaled(signal) => Answer::Failed(Exit::Signal(signal).to_string()),
        WaitStatus::Unknown => Answer::Failed(Exit::Unknown.to_string()),
    }
}

/// Runs checks.
pub(crate) struct Checker {
    host: Arc<Host>,
    settings: Arc<LaunchSettings>,
    containerizer: Containerizer,
    runtimes: Runtimes,
    answers: mpsc::UnboundedSender<Input>,
    requests: mpsc::UnboundedReceiver<Request>,
    tls: Tls,
    /// Commands that run, each with the way to its check.
    commands: HashMap<ContainerId, oneshot::Sender<Answer>>,
    /// Their output, also while one that took too long is being killed.
    sinks: HashMap<ContainerId, Sink>,
    /// The task's container and the beginning of each check that runs.
    begun: BTreeMap<ProbeId, (ContainerId, Instant)>,
    running: JoinSet<Finished>,
}

/// Made when it is needed: few tasks are checked by HTTPS.
#[derive(Default)]
struct Tls(Option<TlsConnector>);

/// A check that has an answer.
#[derive(Debug)]
struct Finished {
    probe: ProbeId,
    answer: Answer,
    /// The container of its command.
    command: Option<ContainerId>,
}

impl Checker {
    /// `answers` takes inputs for the core.
    pub(crate) fn new(
        host: Arc<Host>,
        settings: Arc<LaunchSettings>,
        (containerizer, runtimes): (Containerizer, Runtimes),
        answers: mpsc::UnboundedSender<Input>,
    ) -> (Self, CheckerHandle) {
        // The tasks' checks bound the queue: the core asks again only after an answer or a timeout.
        let (sender, requests) = mpsc::unbounded_channel();
        let checker = Self {
            host,
            settings,
            containerizer,
            runtimes,
            answers,
            requests,
            tls: Tls::default(),
            commands: HashMap::new(),
            sinks: HashMap::new(),
            begun: BTreeMap::new(),
            running: JoinSet::new(),
        };
        (checker, CheckerHandle(sender))
    }

    /// Runs checks until `done`; then ends the commands that still run.
    pub(crate) async fn run(mut self, done: CancellationToken) {
        loop {
            tokio::select! {
                () = done.cancelled() => break,
                request = self.requests.recv() => match request {
                    Some(request) => self.handle(request),
                    None => break,
                },
                Some(finished) = self.running.join_next() => match finished {
                    Ok(finished) => self.report(finished),
                    Err(error) => {
                        warn!(error = &error as &dyn std::error::Error, "a check of a task panicked");
                    }
                },
            }
        }
        // The launcher may still open them, so no other file may get their numbers.
        std::mem::forget(self.sinks);
        for container in self.commands.into_keys() {
            self.containerizer.kill(container, Duration::ZERO);
        }
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Check(probe) => self.check(*probe),
            Request::CommandEnded(container, answer) => {
                if let Some(waiting) = self.commands.remove(&container) {
                    // Fails when the check has timed out.
                    let _ = waiting.send(answer);
                }
                self.sinks.remove(&container);
                self.containerizer.forget(container);
            }
            Request::TaskEnded(task) => {
                // Where there are no cgroups, a command doesn't end with its task by itself.
                let within = |name: &&ContainerId| name.parent().as_ref() == Some(&task);
                for container in self.commands.keys().filter(within) {
                    self.containerizer.kill(container.clone(), Duration::ZERO);
                }
            }
        }
    }

    fn check(&mut self, probe: Probe) {
        let Probe { id, how, timeout, .. } = &probe;
        let (id, timeout) = (id.clone(), *timeout);
        if id.purpose != Purpose::Command {
            self.begun.insert(id.clone(), (probe.of.container.clone(), Instant::now()));
        }
        let live = self.containerizer.get(&probe.of.container);
        let container = live.clone().filter(|it| it.has_own_network());
        match how {
            How::Command | How::Exec(_) => match self
                .runtimes
                .get(probe.of.task.needs.runtime)
                .cloned()
                .filter(|_| live.is_none())
            {
                None => self.start_command(&probe),
                Some(runtime) => match command::exec_command(&self.settings, &probe) {
                    Ok(command) => {
                        let checking = exec::run(runtime, probe.of.container, command, timeout);
                        self.running.spawn(within(id, None, None, checking));
                    }
                    Err(why) => {
                        self.report(Finished {
                            probe: id,
                            answer: Answer::Failed(why),
                            command: None,
                        });
                    }
                },
            },
            How::Http { https, port, path, ipv6 } => {
                let scheme = if *https { "https" } else { "http" };
                let address = SocketAddr::new(self.address(&probe, *ipv6), *port);
                let checking = Port { address, container }.check_http(
                    self.tls.connector(),
                    scheme,
                    path.to_string(),
                    meros_namespaces::may_be_confined(&probe.of.task.encoded),
                );
                self.running.spawn(within(id, None, timeout, checking));
            }
            How::Tcp { port, ipv6 } => {
                let address = SocketAddr::new(self.address(&probe, *ipv6), *port);
                let checking = Port { address, container }.check_tcp();
                self.running.spawn(within(id, None, timeout, checking));
            }
        }
    }

    fn start_command(&mut self, probe: &Probe) {
        let id = probe.id.clone();
        let opened = Sink::open().map_err(|error| format!("create its output: {error}"));
        let prepared = opened.and_then(|(sink, reader)| {
            let output = self.containerizer.can_redirect().then_some(&sink);
            Ok((command::check_spec(&self.host, &self.settings, probe, output)?, sink, reader))
        });
        match prepared {
            Ok((spec, sink, reader)) => {
                let (ended, end) = oneshot::channel();
                let container = spec.container.clone();
                self.commands.insert(container.clone(), ended);
                self.sinks.insert(container.clone(), sink);
                self.containerizer.launch(spec);
                let checking = output::explained(reader, async move {
                    end.await.unwrap_or_else(|_| Answer::Failed("it was given up".to_owned()))
                });
                self.running.spawn(within(id, Some(container), probe.timeout, checking));
            }
            Err(why) => {
                self.report(Finished { probe: id, answer: Answer::Failed(why), command: None });
            }
        }
    }

    fn report(&mut self, finished: Finished) {
        // Still known: it has not ended, and took too long.
        if let Some(command) = finished.command
            && self.commands.remove(&command).is_some()
        {
            let containerizer = self.containerizer.clone();
            spawn(async move { containerizer.kill_command(command).await });
        }
        let answer = match self.begun.remove(&finished.probe) {
            Some((task, began)) if self.containerizer.was_frozen_since(&task, began) => {
                Answer::Unknown
            }
            _ => finished.answer,
        };
        // The receiver lives as long as the agent takes inputs.
        let _ = self.answers.send(Input::Checked { probe: finished.probe, answer });
    }

    /// The address of a task: its container's own, or on the host's network that of the loopback interface, as with
    /// Mesos. Agents that share a host each have a loopback address of their own.
    fn address(&self, probe: &Probe, ipv6: bool) -> IpAddr {
        if let Some(own) = probe.addresses.iter().find(|address| address.is_ipv6() == ipv6) {
            return *own;
        }
        match self.host.address.ip() {
            _ if ipv6 => Ipv6Addr::LOCALHOST.into(),
            IpAddr::V4(own) if own.is_loopback() => own.into(),
            _ => Ipv4Addr::LOCALHOST.into(),
        }
    }
}

impl Tls {
    fn connector(&mut self) -> TlsConnector {
        self.0.get_or_insert_with(trust::any).clone()
    }
}

/// The answer of `checking`, unless it takes too long.
async fn within(
    probe: ProbeId,
    command: Option<ContainerId>,
    timeout: Option<Duration>,
    checking: impl Future<Output = Answer>,
) -> Finished {
    Finished { probe, answer: exec::within(timeout, checking).await, command }
}
