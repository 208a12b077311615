//! Carries out what the core asks for. Runs on the gate thread: it only queues.

use std::io;
use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_agent_base::sandbox::volumes;
use meros_agent_containers::containerizer::{self, Containerizer, WaitStatus};
use meros_agent_core::Input;
use meros_agent_core::effect::{Effect, LaunchExecutor, Level};
use meros_agent_core::executors::Kind;
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found, Overrun, Room};
use meros_agent_members::Networks;
use meros_agent_storage::image_volumes::ImageVolumes;
use meros_plugin_api::authn::SecretGenerator;
use meros_proto::ids::ContainerId;
use meros_proto::resources::Resource;
use meros_runtime::inbox::Inbox;
use meros_runtime::log_file;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{info, warn};

use crate::conclusion::Conclusions;
use crate::dispatch::Router;
use crate::executor::settings::LaunchSettings;
use crate::executor::streams::Streams;
use crate::executor::{command, launch};
use crate::health::CheckerHandle;
use crate::link::{LinkHandle, Order};
use crate::prepare::{Job, Preparations};

/// What effects are carried out with.
pub(crate) struct Performer {
    pub(crate) host: Arc<Host>,
    pub(crate) settings: Arc<LaunchSettings>,
    /// Makes what executors authenticate with; `None`: they don't.
    pub(crate) secrets: Option<Arc<dyn SecretGenerator>>,
    pub(crate) router: Router,
    pub(crate) link: LinkHandle,
    pub(crate) preparations: Preparations,
    pub(crate) conclusions: Conclusions,
    pub(crate) checker: CheckerHandle,
    pub(crate) streams: Streams,
    pub(crate) syslog: meros_agent_syslog::Handle,
    /// They have the trash.
    pub(crate) cluster_volumes: Arc<meros_agent_storage::volumes::Volumes>,
    /// What went wrong before anybody was asked.
    pub(crate) told: mpsc::UnboundedSender<Input>,
    /// Told once the agent has ended.
    pub(crate) stopped: Option<oneshot::Sender<Result<(), String>>>,
}

impl Performer {
    pub(crate) fn perform(&mut self, effect: Effect) {
        self.syslog.observe(&effect);
        match effect {
            Effect::ToMaster { session, message } => self.link.order(Order::Say(session, message)),
            Effect::Disconnect { session, reason } => {
                self.link.order(Order::Disconnect(session, reason));
            }
            Effect::Prepare(launch) => {
                let spec = command::launch_spec(&self.host, &self.settings, &launch);
                let job = spec.and_then(|spec| Job::of_task(spec, &launch.task));
                self.check_launch(launch.container, job.map(|job| self.preparations.prepare(job)));
            }
            Effect::PrepareExecutor(order) => {
                let spec = launch::launch_spec(&self.host, &self.settings, &order);
                let spec = spec.map_err(|error| error.to_string());
                let job = spec.and_then(|spec| Job::of_executor(spec, &order.executor));
                self.check_launch(order.container, job.map(|job| self.preparations.prepare(job)));
            }
            Effect::Launch(launch) => {
                let container = launch.container.clone();
                let launched = self.router.launch(launch);
                self.check_launch(container, launched);
            }
            Effect::LaunchExecutor(order) => {
                let (container, token) = (order.container.clone(), self.token_of(&order));
                let launched = self.router.launch_executor(order, token);
                self.check_launch(container, launched);
            }
            Effect::UpdateExecutor(update) => {
                if let Err(message) = self.router.update(&update) {
                    self.tell(update.container, ContainerEvent::UpdateFailed { message });
                }
            }
            Effect::ToExecutor { stream, event } => self.streams.push(stream, event),
            Effect::CloseExecutor { stream } => self.streams.close(stream),
            Effect::Answer(answer, result) => answer.send(result),
            Effect::Kill { container, grace } => {
                // Whichever has it.
                self.preparations.stop(&container);
                self.router.kill(container, grace);
            }
            Effect::Check(probe) => self.checker.check(probe),
            Effect::Conclude(launch) => {
                let spec = command::launch_spec(&self.host, &self.settings, &launch).ok();
                self.conclusions.conclude(launch.container, spec);
            }
            Effect::Forget(container) => {
                self.preparations.release(&container);
                self.settings.image_volumes.release(&container);
                self.settings.networks.iter().for_each(|it| it.release(&container));
                self.router.forget(container);
            }
            Effect::KeepVolumes { agent, framework, order } => {
                let volumes = &self.settings.image_volumes;
                if let Err(error) = volumes.obey(&self.host.work_dir, &agent, &framework, &order) {
                    warn!(%error, "could not record whether the volumes of an image have to last");
                }
            }
            Effect::Readiness { container, is_ready } => {
                if let Some(it) = &self.settings.networks {
                    it.networks.set_ready(container, is_ready);
                }
            }
            // Here, not behind a queue: the launches that follow count on it. It is just renaming.
            Effect::CreateVolume { volume, mark } => {
                changed("create", &volume, volumes::create(&self.host.work_dir, &volume, &mark));
            }
            Effect::DestroyVolume(volume) => {
                changed("destroy", &volume, volumes::destroy(&self.host.work_dir, &volume));
                self.cluster_volumes.note_destroyed();
            }
            Effect::Reply(reply, view) => reply.send(*view),
            Effect::Log(Level::Info, message) => info!("{message}"),
            Effect::Log(Level::Warn, message) => warn!("{message}"),
            Effect::Stopped(outcome) => {
                if let Some(stopped) = self.stopped.take() {
                    // Fails when the role is being dropped.
                    let _ = stopped.send(outcome);
                }
            }
        }
    }

    fn check_launch(&self, container: ContainerId, result: Result<(), String>) {
        if let Err(message) = result {
            self.tell(container, ContainerEvent::LaunchFailed { message });
        }
    }

    /// What an executor authenticates with.
    fn token_of(&self, order: &LaunchExecutor) -> Option<String> {
        let secrets = self.secrets.as_ref().filter(|_| order.executor.kind == Kind::Custom)?;
        Some(secrets.generate(&order.executor.key.claims(&order.container)))
    }

    fn tell(&self, container: ContainerId, event: ContainerEvent) {
        // The receiver lives as long as the agent takes inputs.
        let _ = self.told.send(Input::Container(container, event));
    }
}

/// Says so when a volume's directory is not as it should be. A task that uses it then fails to start;
/// the next start of the agent tries again.
fn changed(what: &str, volume: &Resource, outcome: io::Result<()>) {
    if let Err(error) = outcome {
        let error = &error as &dyn std::error::Error;
        warn!(error, volume = volume.persistence_id(), "could not {what} a persistent volume");
    }
}

/// Passes on what happens to containers, until nothing more can happen.
pub(crate) async fn observe(
    mut events: mpsc::Receiver<containerizer::ContainerEvent>,
    mut told: mpsc::UnboundedReceiver<Input>,
    containerizer: Containerizer,
    checker: CheckerHandle,
    networks: Option<Networks>,
    (image_volumes, preparations): (ImageVolumes, Preparations),
    inbox: Inbox<Input>,
) {
    loop {
        let input = tokio::select! {
            event = events.recv() => match event {
                Some(event) => match checker.filter(event) {
                    Some(event) => input_of(event),
                    None => continue,
                },
                None => return,
            },
            Some(input) = told.recv() => as_member(input, networks.as_ref()),
        };
        let facts = match &input {
            Input::Container(id, ContainerEvent::Started { pid }) => {
                preparations.note_start(id, *pid);
                facts_of(&containerizer, id)
            }
            _ => Vec::new(),
        };
        let kept = match &input {
            Input::Container(
                id,
                ContainerEvent::Started { .. } | ContainerEvent::Exited { .. },
            ) => image_volumes
                .paths(id)
                .map(|paths| Input::Container(id.clone(), ContainerEvent::ImageVolumes { paths })),
            _ => None,
        };
        for input in facts.into_iter().chain(kept).chain([input]) {
            if inbox.send(input).await.is_err() {
                return;
            }
        }
    }
}

/// Other runtimes don't say whose an address is.
fn as_member(input: Input, networks: Option<&Networks>) -> Input {
    if let Input::Container(id, ContainerEvent::Connected { .. }) = &input
        && let Some(address) = networks.and_then(|it| it.address_of(id))
    {
        return Input::Container(id.clone(), ContainerEvent::Joined { address: address.into() });
    }
    input
}

/// What the core learns of a container of the built-in runtime before its start: its address and its image's check.
pub(crate) fn facts_of(containerizer: &Containerizer, id: &ContainerId) -> Vec<Input> {
    let Some(live) = containerizer.get(id) else { return Vec::new() };
    let address = live.address().map(|address| match live.is_member() {
        true => ContainerEvent::Joined { address },
        false => ContainerEvent::Connected { addresses: vec![address] },
    });
    let address = match live.cni_addresses() {
        [] => address,
        networks => Some(ContainerEvent::Attached { networks: networks.to_vec() }),
    };
    let check = live.image_check().map(|it| ContainerEvent::ImageCheck(Box::new(it)));
    address.into_iter().chain(check).map(|event| Input::Container(id.clone(), event)).collect()
}

/// Tells the core how much room the log has, until there is no log any more.
pub(crate) async fn follow_room(mut room: watch::Receiver<log_file::Room>, inbox: Inbox<Input>) {
    loop {
        let now = room_of(*room.borrow_and_update());
        if inbox.send(Input::Disk(now)).await.is_err() || room.changed().await.is_err() {
            return;
        }
    }
}

/// The log's room, in the core's words.
pub(crate) fn room_of(room: log_file::Room) -> Room {
    match room {
        log_file::Room::Plenty => Room::Plenty,
        log_file::Room::Reserve => Room::Reserve,
    }
}

/// What outlived an earlier agent, in the core's words.
pub(crate) fn found_of(found: containerizer::Found) -> (ContainerId, Found) {
    match found {
        containerizer::Found::Running { container, pid } => {
            (container, Found::Running { pid: pid.unsigned_abs() })
        }
        containerizer::Found::Exited { container, status, oom, mem_peak_bytes } => {
            let overrun = overrun_of(oom, mem_peak_bytes);
            (container, Found::Exited { exit: exit_of(status), overrun })
        }
        containerizer::Found::LaunchFailed { container, message } => {
            (container, Found::LaunchFailed { message })
        }
    }
}

fn input_of(event: containerizer::ContainerEvent) -> Input {
    use containerizer::ContainerEvent as Seen;
    match event {
        Seen::Started { container, pid } => {
            Input::Container(container, ContainerEvent::Started { pid: pid.unsigned_abs() })
        }
        Seen::LaunchFailed { container, message } => {
            Input::Container(container, ContainerEvent::LaunchFailed { message })
        }
        Seen::Exited { container, status, oom, mem_peak_bytes } => {
            let overrun = overrun_of(oom, mem_peak_bytes);
            let event = ContainerEvent::Exited { exit: exit_of(status), overrun };
            Input::Container(container, event)
        }
        Seen::LauncherLost => Input::LauncherLost { reason: "it ended by itself".to_owned() },
    }
}

fn exit_of(status: WaitStatus) -> Exit {
    match status {
        WaitStatus::Exited(code) => Exit::Code(code),
        WaitStatus::Signaled(signal) => Exit::Signal(signal),
        WaitStatus::Unknown => Exit::Unknown,
    }
}

fn overrun_of(oom: bool, peak_bytes: Option<u64>) -> Option<Overrun> {
    oom.then_some(Overrun::Memory { peak_bytes })
}
