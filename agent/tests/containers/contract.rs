//! The built-in containerizer keeps the contract of all container runtimes.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_agent::containerizer::{ContainerEvent, Containerizer, Found, LaunchSpec, WaitStatus};
use meros_plugin_api::container_runtime::contract::{self, Subject};
use meros_plugin_api::container_runtime::{
    AtShutdown, BoxFuture, ContainerLaunch, ContainerRuntime, Event, EventSink, ExecCommand,
    Session,
};
use meros_proto::containers::{self, ContainerExit, ExitStatus, Limits, Recovered, RuntimeKind};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::v1;

use crate::fixture::{config, shell};

/// The containerizer in the words of the contract.
#[derive(Debug)]
struct Builtin {
    containerizer: Containerizer,
    found: Mutex<Vec<Found>>,
}

/// An agent's work directory.
struct Agent(tempfile::TempDir);

fn exit_of(status: WaitStatus, out_of_memory: bool, mem_peak_bytes: Option<u64>) -> ContainerExit {
    let status = match status {
        WaitStatus::Exited(code) => ExitStatus::Code(code),
        WaitStatus::Signaled(signal) => ExitStatus::Signal(signal),
        WaitStatus::Unknown => ExitStatus::Unknown,
    };
    ContainerExit { status, out_of_memory, mem_peak_bytes }
}

fn event_of(event: ContainerEvent) -> containers::ContainerEvent {
    use containers::ContainerEvent as Reported;
    match event {
        ContainerEvent::Started { container, pid } => {
            Reported::Started { container, pid, addresses: Vec::new() }
        }
        ContainerEvent::LaunchFailed { container, message } => {
            Reported::LaunchFailed { container, message }
        }
        ContainerEvent::Exited { container, status, oom, mem_peak_bytes } => {
            Reported::Exited { container, exit: exit_of(status, oom, mem_peak_bytes) }
        }
        ContainerEvent::LauncherLost => panic!("the launcher is lost"),
    }
}

fn found_of(found: Found) -> (ContainerId, Recovered) {
    match found {
        Found::Running { container, pid } => {
            (container, Recovered::Running { pid, addresses: Vec::new() })
        }
        Found::Exited { container, status, oom, mem_peak_bytes } => {
            (container, Recovered::Exited(exit_of(status, oom, mem_peak_bytes)))
        }
        Found::LaunchFailed { container, message } => {
            (container, Recovered::LaunchFailed { message })
        }
    }
}

impl Subject for Agent {
    fn start(&mut self, events: EventSink) -> BoxFuture<'_, Arc<dyn ContainerRuntime>> {
        Box::pin(async move {
            let started = Containerizer::start(config(self.0.path())).await;
            let (containerizer, found, mut reported) = started.expect("it starts");
            tokio::spawn(async move {
                while let Some(event) = reported.recv().await {
                    events(Event::Container(event_of(event)));
                }
            });
            let runtime = Builtin { containerizer, found: Mutex::new(found) };
            Arc::new(runtime) as Arc<dyn ContainerRuntime>
        })
    }

    fn launch(&self, container: &ContainerId, command: &str) -> ContainerLaunch {
        ContainerLaunch {
            container: container.clone(),
            agent: AgentId::parse("a").expect("an id"),
            framework: FrameworkId::parse("f").expect("an id"),
            task: TaskId::parse("t").expect("an id"),
            command: shell(command),
            info: v1::ContainerInfo::default(),
            env: Vec::new(),
            sandbox: self.0.path().join(container.as_str()),
            volumes: Vec::new(),
            limits: Limits::default(),
            resources: Vec::new(),
            user: None,
            kill_grace: Duration::ZERO,
            is_confined: false,
            image_volumes: None,
        }
    }
}

impl ContainerRuntime for Builtin {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Mesos
    }

    fn recover(&self, _expected: Vec<ContainerId>) -> BoxFuture<'_, Vec<(ContainerId, Recovered)>> {
        let found = std::mem::take(&mut *self.found.lock().expect("no panic"));
        Box::pin(async { found.into_iter().map(found_of).collect() })
    }

    fn launch(&self, launch: ContainerLaunch) {
        let ContainerLaunch { container, command, env, sandbox, limits, user, .. } = launch;
        let sandbox: PathBuf = sandbox;
        let spec = LaunchSpec { env, limits, user, ..LaunchSpec::new(container, command, sandbox) };
        self.containerizer.launch(spec);
    }

    fn update(&self, container: ContainerId, limits: Limits) {
        self.containerizer.resize(container, limits);
    }

    fn kill(&self, container: ContainerId, grace: Duration) {
        self.containerizer.kill(container, grace);
    }

    fn forget(&self, container: ContainerId) {
        self.containerizer.forget(container);
    }

    fn exec(&self, _: ContainerId, _: ExecCommand) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(async { Err("not part of the contract yet".to_owned()) })
    }

    fn attach(&self, _: ContainerId) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(async { Err("not part of the contract yet".to_owned()) })
    }

    fn usage(&self, _: ContainerId) -> BoxFuture<'_, Option<v1::ResourceStatistics>> {
        Box::pin(async { None })
    }

    fn shut_down(&self, containers: AtShutdown) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match containers {
                AtShutdown::Keep => self.containerizer.detach().await,
                AtShutdown::End(_) => self.containerizer.stop().await,
            }
        })
    }
}

#[tokio::test]
async fn the_builtin_containerizer_keeps_the_contract_of_container_runtimes() {
    contract::check(Agent(tempfile::tempdir().expect("a temporary directory"))).await;
}
