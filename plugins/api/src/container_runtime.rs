//! What starts containers: a plugin point of the agent.
//!
//! The built-in runtime runs commands as processes of the agent's launcher. Others, such as the one for Docker,
//! are injected through [`Plugins`](crate::Plugins). The type of a task's `ContainerInfo` selects one.
//!
//! Every call but [`ContainerRuntime::recover`], [`ContainerRuntime::shut_down`] and those that return data only
//! queues, since the caller must not wait for a daemon. The answers are [`Event`]s.

#[cfg(feature = "contract")]
pub mod contract;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::containers::{
    Capabilities, ContainerEvent, ExitStatus, Limits, Recovered, RuntimeKind,
};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::image_check::ImageCheck;
use meros_proto::v1;
use tokio::sync::{mpsc, oneshot, watch};

use crate::cluster_networks::ClusterNetworks;
use crate::daemon_access::DaemonAccess;
use crate::daemon_volumes::DaemonVolumes;
pub use crate::future::BoxFuture;
use crate::pulls::Pulls;

/// The message of a failed launch for a container that was [`Recovered::Unknown`], and turned out to be missing.
pub const NOT_FOUND: &str = "The container was never started, or was removed";

/// Makes a runtime for each agent of a process.
pub trait RuntimeFactory: fmt::Debug + Send + Sync {
    /// Which tasks the runtimes are for.
    fn kind(&self) -> RuntimeKind;

    /// What its containers may not have, by the names of `--docker-forbid`. Frameworks then send such tasks to
    /// other agents. The runtime still has to refuse them.
    fn forbidden(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether nothing suggests that the host has this runtime. An agent then uses it only if the previous one has
    /// left containers to it.
    fn is_standby(&self) -> bool {
        false
    }

    /// Makes the runtime of one agent. It must not wait for a daemon: one that is away now may come later.
    ///
    /// # Errors
    /// The configuration is wrong; the text is for the operator, and the agent doesn't start.
    fn create(
        &self,
        host: RuntimeHost,
        events: EventSink,
    ) -> Result<Arc<dyn ContainerRuntime>, String>;
}

/// The agent that a runtime works for.
#[derive(Debug, Clone)]
pub struct RuntimeHost {
    /// Names this agent among all that ever run on the host, in labels for example. It outlives restarts.
    pub instance: String,
    /// The agent's work directory.
    pub work_dir: PathBuf,
    /// `None`: the agent takes no part in the cluster's networks.
    pub networks: Option<Arc<dyn ClusterNetworks>>,
}

impl RuntimeHost {
    /// An agent that takes no part in the cluster's networks.
    pub fn new(instance: impl Into<String>, work_dir: impl Into<PathBuf>) -> Self {
        Self { instance: instance.into(), work_dir: work_dir.into(), networks: None }
    }
}

/// Takes a runtime's events. Never blocks.
pub type EventSink = Arc<dyn Fn(Event) + Send + Sync>;

/// What a runtime reports.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// What the runtime can do has changed. The first one follows `create`.
    Capabilities(Capabilities),
    /// Something happened to a container.
    Container(ContainerEvent),
}

/// Starts, watches and ends containers.
pub trait ContainerRuntime: fmt::Debug + Send + Sync {
    /// Which tasks it is for.
    fn kind(&self) -> RuntimeKind;

    /// Finds what an earlier life of the agent left: called once, before any launch.
    ///
    /// `expected` are the containers that the agent's log knows as asked for and not ended. The answer has those
    /// that the runtime knows of; one that is missing was never started or left no trace. Containers of this
    /// agent that are not expected are ended and removed.
    fn recover(&self, expected: Vec<ContainerId>) -> BoxFuture<'_, Vec<(ContainerId, Recovered)>>;

    /// Starts a container.
    fn launch(&self, launch: ContainerLaunch);

    /// Gets the images of a container that is about to be launched, so that its framework learns of a wrong name
    /// before it stops the predecessor. `sandbox` has the task's URIs, and doesn't exist if there are none. The error
    /// is for the user. By default nothing is checked.
    fn pull<'a>(
        &'a self,
        _info: &'a v1::ContainerInfo,
        _sandbox: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// As [`pull`](Self::pull), for a container whose launch will have [`ContainerLaunch::is_confined`]. By default
    /// nothing is checked.
    fn pull_confined<'a>(
        &'a self,
        _info: &'a v1::ContainerInfo,
        _sandbox: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Where it reports the progress of its pulls. By default it doesn't.
    fn pulls(&self) -> Option<&Pulls> {
        None
    }

    /// Whether its daemon answers, if it has one. While it doesn't, frameworks prefer other agents. A check for which
    /// such a runtime runs no command, or gives no exit status, has no result instead of having failed.
    fn availability(&self) -> Option<watch::Receiver<bool>> {
        None
    }

    /// What its daemon has, such as networks, as entries of `Agent.runtimes` in `extension.proto`. Frameworks send
    /// no task that needs something which a list lacks, so each list has to be complete. By default there is none.
    fn inventory(&self) -> Option<watch::Receiver<Vec<String>>> {
        None
    }

    /// Changes the limits of a running container. That of memory is never lowered.
    fn update(&self, container: ContainerId, limits: Limits);

    /// Ends a container: SIGTERM (or the stop signal of its image), and SIGKILL after `grace`.
    ///
    /// A later call may shorten the grace, never lengthen it. Unknown and ended containers are ignored.
    fn kill(&self, container: ContainerId, grace: Duration);

    /// Sends a signal to the first process of a container, if it runs. Returns false if the runtime can't send
    /// signals, which is the default.
    fn signal(&self, _container: ContainerId, _signal: i32) -> bool {
        false
    }

    /// The end of a container, or the failure of its launch, is on record: the runtime need not keep it.
    fn forget(&self, container: ContainerId);

    /// Runs another command inside a running container.
    fn exec(
        &self,
        container: ContainerId,
        command: ExecCommand,
    ) -> BoxFuture<'_, Result<Session, String>>;

    /// The `HEALTHCHECK` of a running container's image, which the agent runs through [`ContainerRuntime::exec`] if
    /// the task asks for it. It is called when a container is reported as started or found running, also from within
    /// the [`EventSink`], and must not block. By default there is none.
    fn image_check(&self, _container: &ContainerId) -> Option<ImageCheck> {
        None
    }

    /// Connects to the input and output of a container's first process.
    fn attach(&self, container: ContainerId) -> BoxFuture<'_, Result<Session, String>>;

    /// The way to its containers' files and addresses for an agent that can't reach into them. By default none.
    fn access(&self) -> Option<Arc<dyn DaemonAccess>> {
        None
    }

    /// The volumes that its daemon keeps by name. By default there are none.
    fn volumes(&self) -> Option<Arc<dyn DaemonVolumes>> {
        None
    }

    /// What a running container uses. `None`: it can't be told.
    fn usage(&self, container: ContainerId) -> BoxFuture<'_, Option<v1::ResourceStatistics>>;

    /// Lets go of the containers, or ends them first. The runtime reports nothing afterwards.
    fn shut_down(&self, containers: AtShutdown) -> BoxFuture<'_, ()>;
}

/// What becomes of containers when the agent's process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtShutdown {
    /// They run on, and the next life of the agent recovers them.
    Keep,
    /// They are ended; each has so much time after SIGTERM.
    End(Duration),
}

/// A container to be started.
#[derive(Debug, Clone)]
pub struct ContainerLaunch {
    /// Its id, never used before.
    pub container: ContainerId,
    /// The agent, by the name that the master gave it.
    pub agent: AgentId,
    /// Whose task it is.
    pub framework: FrameworkId,
    /// The task.
    pub task: TaskId,
    /// What to run in it.
    pub command: v1::CommandInfo,
    /// Image, volumes, networks and options.
    pub info: v1::ContainerInfo,
    /// The whole environment, in order; a later variable replaces an earlier one of its name. It has the sandbox's
    /// path inside the container.
    pub env: Vec<(String, String)>,
    /// The sandbox on the host. It exists, and belongs to the task's user.
    pub sandbox: PathBuf,
    /// Persistent volumes.
    pub volumes: Vec<PersistentVolume>,
    /// What the container may use.
    pub limits: Limits,
    /// The resources that the task was given: port mappings must be among its ports.
    pub resources: Vec<v1::Resource>,
    /// The user to run as; `None`: the image's.
    pub user: Option<String>,
    /// From SIGTERM to SIGKILL, unless a kill says otherwise.
    pub kill_grace: Duration,
    /// It is a namespace's task, whose image may take nothing from other repositories or from the host.
    pub is_confined: bool,
    /// Where the runtime may keep the image's `VOLUME`s for the task's successor, with `meros_images::VolumeFolder`.
    /// No other container has it at the same time, and the agent deletes it.
    pub image_volumes: Option<PathBuf>,
}

impl ContainerLaunch {
    /// A container without volumes, limits or variables, for a runtime's tests. They can set its other fields.
    pub fn new(
        container: ContainerId,
        agent: AgentId,
        framework: FrameworkId,
        task: TaskId,
        sandbox: impl Into<PathBuf>,
    ) -> Self {
        Self {
            container,
            agent,
            framework,
            task,
            command: v1::CommandInfo::default(),
            info: v1::ContainerInfo::default(),
            env: Vec::new(),
            sandbox: sandbox.into(),
            volumes: Vec::new(),
            limits: Limits::default(),
            resources: Vec::new(),
            user: None,
            kill_grace: Duration::from_secs(3),
            is_confined: false,
            image_volumes: None,
        }
    }
}

/// A directory that outlives the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PersistentVolume {
    /// Its directory on the host.
    pub directory: PathBuf,
    /// Where the container sees it: relative to the sandbox, or absolute.
    pub container_path: PathBuf,
    /// Whether the container may only read it.
    pub read_only: bool,
    /// What the runtime has to do about it.
    pub kind: VolumeKind,
}

impl PersistentVolume {
    /// A volume of the task's resources that the container may write to.
    pub fn new(directory: impl Into<PathBuf>, container_path: impl Into<PathBuf>) -> Self {
        let (directory, container_path) = (directory.into(), container_path.into());
        Self { directory, container_path, read_only: false, kind: VolumeKind::Agent }
    }
}

/// Where a [`PersistentVolume`] comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeKind {
    /// The task's resources, or the agent. One that may be written is given to the container's user.
    Agent,
    /// A volume of the cluster, whose owners stay. Other containers may change it at any time, and its server may
    /// hang, so the runtime must not look into it.
    Cluster,
    /// The same with a path that the task has chosen.
    HostPath,
    /// The same before its first container. The runtime makes the directory, with `meros_images::Seed`.
    New {
        /// It gets the image's files at its path. Otherwise it is empty, and the user's.
        copies: bool,
    },
}

/// A command to run beside a container's first process.
#[derive(Debug, Clone, PartialEq)]
pub struct ExecCommand {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// Variables beside those of the container.
    pub env: Vec<(String, String)>,
    /// The user to run as; `None`: the container's.
    pub user: Option<String>,
    /// The size of the terminal that it gets; `None`: none.
    pub terminal: Option<TerminalSize>,
}

impl From<&v1::CommandInfo> for ExecCommand {
    /// The zeroth argument is replaced by the program.
    fn from(command: &v1::CommandInfo) -> Self {
        let argv = match command.shell() {
            true => ["/bin/sh", "-c", command.value()].map(str::to_owned).into(),
            false => {
                command.value.iter().chain(command.arguments.iter().skip(1)).cloned().collect()
            }
        };
        let variables = command.environment.iter().flat_map(|it| &it.variables);
        let env = variables.map(|it| (it.name().to_owned(), it.value().to_owned())).collect();
        Self { argv, env, user: command.user.clone(), terminal: None }
    }
}

/// The size of a terminal in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TerminalSize {
    /// Columns.
    pub columns: u16,
    /// Rows.
    pub rows: u16,
}

impl From<&v1::TtyInfo> for TerminalSize {
    fn from(terminal: &v1::TtyInfo) -> Self {
        let (rows, columns) = terminal.window_size.map_or((24, 80), |it| (it.rows(), it.columns()));
        Self {
            rows: rows.try_into().unwrap_or(u16::MAX),
            columns: columns.try_into().unwrap_or(u16::MAX),
        }
    }
}

/// A conversation with a process in a container. When it is dropped, a process that `exec` started is ended.
#[derive(Debug)]
pub struct Session {
    /// Its standard input; closed when dropped.
    pub input: Option<mpsc::Sender<Bytes>>,
    /// What it writes; ends when the process has closed its output.
    pub output: mpsc::Receiver<Output>,
    /// Changes of the terminal's size. A runtime bounds the queue by reading it also while the input is stuck.
    pub resize: mpsc::UnboundedSender<TerminalSize>,
    /// How it ended.
    pub exit: oneshot::Receiver<ExitStatus>,
}

/// The runtime's ends of a [`Session`]'s channels.
#[derive(Debug)]
pub struct SessionEnd {
    /// For the process's standard input.
    pub input: mpsc::Receiver<Bytes>,
    /// Closed when the session is dropped.
    pub output: mpsc::Sender<Output>,
    /// Changes of the terminal's size.
    pub resize: mpsc::UnboundedReceiver<TerminalSize>,
    /// How the process ended.
    pub exit: oneshot::Sender<ExitStatus>,
}

impl Session {
    /// Creates both ends.
    pub fn open() -> (Self, SessionEnd) {
        const QUEUE: usize = 16;
        let (input, input_end) = mpsc::channel(QUEUE);
        let (output_end, output) = mpsc::channel(QUEUE);
        // The runtime has to bound the queue, by reading it also while the terminal takes no input.
        let (resize, resize_end) = mpsc::unbounded_channel();
        let (exit_end, exit) = oneshot::channel();
        let session = Self { input: Some(input), output, resize, exit };
        (
            session,
            SessionEnd { input: input_end, output: output_end, resize: resize_end, exit: exit_end },
        )
    }

    /// Discards the output, which has to be read for the process to go on, and returns how it ended.
    pub async fn wait(mut self) -> ExitStatus {
        let discard = async {
            while self.output.recv().await.is_some() {}
            std::future::pending().await
        };
        tokio::select! {
            exit = &mut self.exit => exit.unwrap_or(ExitStatus::Unknown),
            never = discard => never,
        }
    }
}

/// A piece of what a process writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// To standard output, or to its terminal.
    Stdout(Bytes),
    /// To standard error.
    Stderr(Bytes),
}
