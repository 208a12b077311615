//! A container runtime whose containers are plain processes, with its contract test. Frozen.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_plugin_api::container_runtime::contract::{self, Subject};
use meros_plugin_api::container_runtime::{
    AtShutdown, BoxFuture, ContainerLaunch, ContainerRuntime, Event, EventSink, ExecCommand,
    Output, PersistentVolume, RuntimeFactory, RuntimeHost, Session, SessionEnd, TerminalSize,
    VolumeKind,
};
use meros_proto::containers::{
    Capabilities, ContainerEvent, ContainerExit, ExitStatus, Feature, Limits, Recovered,
    RuntimeKind,
};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::v1;
use tokio::process::{Child, Command};
use tokio::sync::Notify;

/// Stands in for a daemon, which outlasts the agent.
#[derive(Default)]
struct Daemon {
    containers: BTreeMap<ContainerId, (Recovered, Arc<Notify>)>,
    events: Option<EventSink>,
}

#[derive(Clone, Default)]
struct Processes(Arc<Mutex<Daemon>>);

impl std::fmt::Debug for Processes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Processes")
    }
}

impl Processes {
    fn report(&self, event: ContainerEvent, kill: &Arc<Notify>) {
        let (container, state) = match event.clone() {
            ContainerEvent::Started { container, pid, addresses } => {
                (container, Recovered::Running { pid, addresses })
            }
            ContainerEvent::LaunchFailed { container, message } => {
                (container, Recovered::LaunchFailed { message })
            }
            ContainerEvent::Exited { container, exit } => (container, Recovered::Exited(exit)),
        };
        let mut daemon = self.0.lock().unwrap();
        daemon.containers.insert(container, (state, Arc::clone(kill)));
        daemon.events.iter().for_each(|events| events(Event::Container(event.clone())));
    }
}

impl RuntimeFactory for Processes {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn create(
        &self,
        host: RuntimeHost,
        events: EventSink,
    ) -> Result<Arc<dyn ContainerRuntime>, String> {
        let RuntimeHost { instance, work_dir, networks } = host;
        if networks.is_some() || !work_dir.is_dir() {
            return Err(format!("it can't work for {instance}"));
        }
        events(Event::Capabilities(Capabilities([Feature::Images].into())));
        self.0.lock().unwrap().events = Some(events);
        Ok(Arc::new(self.clone()))
    }
}

impl ContainerRuntime for Processes {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn recover(&self, expected: Vec<ContainerId>) -> BoxFuture<'_, Vec<(ContainerId, Recovered)>> {
        let daemon = self.0.lock().unwrap();
        let known = |id: ContainerId| Some((id.clone(), daemon.containers.get(&id)?.0.clone()));
        Box::pin(std::future::ready(expected.into_iter().filter_map(known).collect()))
    }

    fn launch(&self, launch: ContainerLaunch) {
        let (container, kill) = (launch.container.clone(), Arc::new(Notify::new()));
        let mut child = match spawn(&launch) {
            Ok(child) => child,
            Err(error) => {
                let message = error.to_string();
                return self.report(ContainerEvent::LaunchFailed { container, message }, &kill);
            }
        };
        let (pid, addresses) = (child.id().unwrap().cast_signed(), Vec::new());
        self.report(
            ContainerEvent::Started { container: container.clone(), pid, addresses },
            &kill,
        );
        let runtime = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = child.wait() => {}
                () = kill.notified() => child.kill().await.unwrap(),
            }
            let status = exit_status(child.wait().await.unwrap());
            let exit = ContainerExit { status, out_of_memory: false, mem_peak_bytes: None };
            runtime.report(ContainerEvent::Exited { container, exit }, &kill);
        });
    }

    fn update(&self, _: ContainerId, _: Limits) {}

    fn kill(&self, container: ContainerId, _: Duration) {
        match self.0.lock().unwrap().containers.get(&container) {
            Some((Recovered::Running { .. }, kill)) => kill.notify_one(),
            Some((
                Recovered::Exited(_) | Recovered::LaunchFailed { .. } | Recovered::Unknown,
                _,
            ))
            | None => {}
        }
    }

    fn forget(&self, container: ContainerId) {
        self.0.lock().unwrap().containers.remove(&container);
    }

    fn exec(&self, _: ContainerId, command: ExecCommand) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(async move {
            let ExecCommand { argv, env, user: None, terminal: None } = command else {
                return Err("it has no users and no terminals".to_owned());
            };
            let done = Command::new(&argv[0]).args(&argv[1..]).envs(env).output().await;
            let done = done.map_err(|error| error.to_string())?;
            let (session, SessionEnd { input: _, output, resize: _, exit }) = Session::open();
            output.try_send(Output::Stdout(done.stdout.into())).unwrap();
            exit.send(exit_status(done.status)).unwrap();
            Ok(session)
        })
    }

    fn attach(&self, _: ContainerId) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(async { Err("it can't attach".to_owned()) })
    }

    fn usage(&self, _: ContainerId) -> BoxFuture<'_, Option<v1::ResourceStatistics>> {
        Box::pin(async { None })
    }

    fn shut_down(&self, containers: AtShutdown) -> BoxFuture<'_, ()> {
        let mut daemon = self.0.lock().unwrap();
        daemon.events = None;
        match containers {
            AtShutdown::Keep => {}
            AtShutdown::End(_) => daemon.containers.values().for_each(|it| it.1.notify_one()),
        }
        Box::pin(async {})
    }
}

fn spawn(launch: &ContainerLaunch) -> std::io::Result<Child> {
    for PersistentVolume { directory, container_path, read_only: _, kind } in &launch.volumes {
        match kind {
            VolumeKind::New { copies: _ } => std::fs::create_dir_all(directory)?,
            VolumeKind::Agent | VolumeKind::Cluster | VolumeKind::HostPath => {}
        }
        std::os::unix::fs::symlink(directory, launch.sandbox.join(container_path))?;
    }
    let ExecCommand { argv, .. } = (&launch.command).into();
    let mut command = Command::new(&argv[0]);
    command.args(&argv[1..]).envs(launch.env.clone()).current_dir(&launch.sandbox);
    command.kill_on_drop(true).spawn()
}

fn exit_status(status: std::process::ExitStatus) -> ExitStatus {
    let signal = status.signal().map(ExitStatus::Signal);
    status.code().map(ExitStatus::Code).or(signal).unwrap_or(ExitStatus::Unknown)
}

struct Host {
    runtime: Processes,
    work_dir: PathBuf,
}

impl Subject for Host {
    fn start(&mut self, events: EventSink) -> BoxFuture<'_, Arc<dyn ContainerRuntime>> {
        let work_dir = self.work_dir.clone();
        let host = RuntimeHost { instance: "test".to_owned(), work_dir, networks: None };
        Box::pin(std::future::ready(self.runtime.create(host, events).unwrap()))
    }

    fn launch(&self, container: &ContainerId, command: &str) -> ContainerLaunch {
        // The process must be the command itself, since only that one is killed.
        let value =
            if command.starts_with("exit") { command.into() } else { format!("exec {command}") };
        ContainerLaunch {
            container: container.clone(),
            agent: AgentId::parse("agent").unwrap(),
            framework: FrameworkId::parse("framework").unwrap(),
            task: TaskId::parse("task").unwrap(),
            command: v1::CommandInfo { value: Some(value), ..Default::default() },
            info: v1::ContainerInfo::default(),
            env: vec![("NAME".to_owned(), "value".to_owned())],
            sandbox: self.work_dir.clone(),
            volumes: vec![PersistentVolume {
                directory: self.work_dir.join("volume"),
                container_path: container.as_str().into(),
                read_only: false,
                kind: VolumeKind::New { copies: false },
            }],
            limits: Limits {
                cpus: Some(0.1),
                cpus_max: None,
                cpus_are_revocable: false,
                mem_bytes: Some(64 << 20),
                mem_soft_bytes: None,
                disk_bytes: None,
            },
            resources: Vec::new(),
            user: None,
            kill_grace: Duration::from_secs(3),
            is_confined: false,
            image_volumes: None,
        }
    }
}

#[tokio::test]
async fn it_passes_the_contract() {
    let folder = tempfile::tempdir().unwrap();
    contract::check(Host { runtime: Processes::default(), work_dir: folder.path().into() }).await;
}

#[tokio::test]
async fn a_session_has_the_output_and_the_status() {
    let (runtime, container) = (Processes::default(), ContainerId::parse("any").unwrap());
    let command = |terminal| ExecCommand {
        argv: ["sh", "-c", "echo $A; exit 2"].map(str::to_owned).into(),
        env: vec![("A".to_owned(), "b".to_owned())],
        user: None,
        terminal,
    };
    let terminal = Some(TerminalSize { columns: 80, rows: 24 });
    runtime.exec(container.clone(), command(terminal)).await.unwrap_err();
    let session = runtime.exec(container, command(None)).await.unwrap();
    let Session { input: _, mut output, resize: _, exit } = session;
    match output.recv().await.unwrap() {
        Output::Stdout(text) => assert_eq!(text, "b\n"),
        Output::Stderr(text) => panic!("{text:?}"),
    }
    assert_eq!(exit.await, Ok(ExitStatus::Code(2)));
}
