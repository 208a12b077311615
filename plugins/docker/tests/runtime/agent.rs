//! What the agent does with the runtime: launches, and takes events.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use meros_docker::Flags;
use meros_plugin_api::container_runtime::{
    ContainerLaunch, ContainerRuntime, Event, EventSink, RuntimeHost,
};
use meros_proto::containers::{ContainerEvent, ContainerExit, ExitStatus, Limits};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::json::from_slice;
use meros_test_kit::PATIENCE;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::mpsc;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

/// One life of an agent, with a directory that outlives it.
pub(crate) struct Agent {
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    events: mpsc::UnboundedReceiver<ContainerEvent>,
    pub(crate) home: Arc<TempDir>,
    instance: String,
    line: String,
}

impl Agent {
    /// Starts an agent on a daemon. `flags` are separated by spaces.
    pub(crate) fn start(socket: &Path, flags: &str) -> Self {
        let home = Arc::new(tempfile::tempdir().expect("a directory"));
        let instance = home.path().file_name().expect("a name").to_string_lossy().into_owned();
        Self::resume(home, instance, format!("agent --docker-socket={} {flags}", socket.display()))
    }

    fn resume(home: Arc<TempDir>, instance: String, line: String) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let sink = move |event| {
            if let Event::Container(event) = event {
                let _ = sender.send(event);
            }
        };
        let runtime = create(&line, &instance, home.path(), Arc::new(sink));
        Self { runtime, events, home, instance, line }
    }

    /// The runtime for another life, whose events go elsewhere.
    pub(crate) fn create(&self, events: EventSink) -> Arc<dyn ContainerRuntime> {
        create(&self.line, &self.instance, self.home.path(), events)
    }

    /// Ends this life without a word, and begins the next.
    pub(crate) fn crash(self) -> Self {
        let Self { runtime, home, instance, line, .. } = self;
        drop(runtime);
        Self::resume(home, instance, line)
    }

    /// The label of this agent's containers.
    pub(crate) fn label(&self) -> String {
        format!("meros.agent={}", self.instance)
    }

    pub(crate) fn sandbox(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs a shell command in busybox.
    pub(crate) fn run(&self, name: &str, command: &str) -> ContainerId {
        self.launch(name, json!({"value": command}), json!({"network": "NONE"}))
    }

    pub(crate) fn launch(&self, name: &str, command: Value, docker: Value) -> ContainerId {
        let launch = self.prepare(name, command, docker);
        let id = launch.container.clone();
        self.runtime.launch(launch);
        id
    }

    pub(crate) fn prepare(&self, name: &str, command: Value, docker: Value) -> ContainerLaunch {
        let sandbox = self.sandbox(name);
        std::fs::create_dir_all(&sandbox).expect("a new directory");
        let mut info = json!({"type": "DOCKER", "docker": {"image": "busybox"}});
        if let (Value::Object(info), Value::Object(docker)) = (&mut info["docker"], docker) {
            info.extend(docker);
        }
        ContainerLaunch {
            container: id(&format!("{}-{name}", self.instance.trim_start_matches('.'))),
            agent: AgentId::parse("agent").expect("an id"),
            framework: FrameworkId::parse("framework").expect("an id"),
            task: TaskId::parse(name).expect("an id"),
            command: from_slice(command.to_string().as_bytes()).expect("a command"),
            info: from_slice(info.to_string().as_bytes()).expect("a container"),
            env: vec![("MESOS_SANDBOX".to_owned(), "/mnt/mesos/sandbox".to_owned())],
            sandbox,
            volumes: Vec::new(),
            limits: Limits { cpus: Some(0.1), mem_bytes: Some(64 << 20), ..Limits::default() },
            resources: Vec::new(),
            user: None,
            kill_grace: Duration::from_secs(3),
            is_confined: false,
            image_volumes: None,
        }
    }

    pub(crate) async fn next(&mut self) -> ContainerEvent {
        let event = tokio::time::timeout(PATIENCE, self.events.recv()).await;
        event.expect("an event in time").expect("the runtime lives")
    }

    /// Whether there is no event that was not expected.
    pub(crate) fn is_silent(&mut self) -> bool {
        self.events.try_recv().is_err()
    }

    pub(crate) async fn started(&mut self) -> i32 {
        match self.next().await {
            ContainerEvent::Started { pid, .. } => pid,
            other => panic!("not started: {other:?}"),
        }
    }

    /// The next end; `Started` may come before it.
    pub(crate) async fn exit(&mut self) -> ContainerExit {
        loop {
            match self.next().await {
                ContainerEvent::Started { .. } => {}
                ContainerEvent::Exited { exit, .. } => return exit,
                failed @ ContainerEvent::LaunchFailed { .. } => panic!("{failed:?}"),
            }
        }
    }

    pub(crate) async fn failure(&mut self) -> String {
        match self.next().await {
            ContainerEvent::LaunchFailed { message, .. } => message,
            other => panic!("not failed: {other:?}"),
        }
    }

    pub(crate) fn read(&self, name: &str, file: &str) -> String {
        std::fs::read_to_string(self.sandbox(name).join(file)).unwrap_or_default()
    }
}

fn create(
    line: &str,
    instance: &str,
    work_dir: &Path,
    events: EventSink,
) -> Arc<dyn ContainerRuntime> {
    let flags = Line::try_parse_from(line.split_whitespace()).expect("valid flags").flags;
    let host = RuntimeHost {
        instance: instance.to_owned(),
        work_dir: work_dir.to_owned(),
        networks: None,
    };
    flags.factory().expect("a factory").create(host, events).expect("a runtime")
}

pub(crate) fn id(text: &str) -> ContainerId {
    ContainerId::parse(text).expect("an id")
}

pub(crate) fn exit(status: ExitStatus) -> ContainerExit {
    ContainerExit { status, out_of_memory: false, mem_peak_bytes: None }
}
