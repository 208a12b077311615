//! One step of a container's preparation.

use std::io;

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::Additions;
use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::executors::ExecutorSpec;
use meros_agent_core::task::{PLUGIN_LABEL, TaskSpec};
use meros_plugin_host::protocol::Task;
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_secrets::places::{self, Found, Place};
use tokio_util::sync::CancellationToken;

/// A container to prepare.
#[derive(Debug)]
pub(crate) struct Job {
    /// Without additions.
    pub(super) spec: LaunchSpec,
    pub(super) secrets: Vec<(Target, v1::Secret)>,
    /// What plugins learn of a task that asks for any.
    pub(super) task: Option<Task>,
    pub(super) gpus: usize,
    pub(super) is_job: bool,
}

/// What a secret becomes.
#[derive(Debug)]
pub(super) enum Target {
    Variable(String),
    File(String),
    Pull,
}

impl Job {
    /// The error is for the framework.
    pub(crate) fn of_task(spec: LaunchSpec, task: &TaskSpec) -> Result<Self, String> {
        let info = wire::decode(Encoding::Protobuf, &task.encoded).map_err(|it| it.to_string())?;
        Ok(Self {
            task: for_plugins(&spec, task),
            gpus: task.resources.gpus().as_f64() as usize,
            is_job: task.is_job,
            ..Self::new(spec, places::of_own_container(&info))
        })
    }

    pub(crate) fn of_executor(spec: LaunchSpec, executor: &ExecutorSpec) -> Result<Self, String> {
        let info =
            wire::decode(Encoding::Protobuf, &executor.encoded).map_err(|it| it.to_string())?;
        Ok(Self::new(spec, places::of_executor(&info)))
    }

    fn new<'a>(spec: LaunchSpec, secrets: impl Iterator<Item = Found<'a>>) -> Self {
        let target = |place| match place {
            Place::Variable(name) => Target::Variable(name.to_owned()),
            Place::File(path) => Target::File(path.to_owned()),
            Place::Pull => Target::Pull,
        };
        Self {
            spec,
            secrets: secrets.map(|(place, secret)| (target(place), secret.clone())).collect(),
            task: None,
            gpus: 0,
            is_job: false,
        }
    }
}

fn for_plugins(spec: &LaunchSpec, task: &TaskSpec) -> Option<Task> {
    let role = || task.resources.allocations().keys().next().map(ToString::to_string);
    spec.labels.iter().any(|it| it.key().starts_with(PLUGIN_LABEL)).then(|| Task {
        container_id: spec.container.to_string(),
        task_id: task.key.task.to_string(),
        framework_id: task.key.framework.to_string(),
        role: role().unwrap_or_default(),
        confined: spec.is_confined,
        parameter: String::new(),
        labels: spec.labels.iter().map(|it| (it.key().to_owned(), it.value().to_owned())).collect(),
        sandbox: spec.sandbox.display().to_string(),
    })
}

/// The core repeats a preparation that an earlier agent didn't finish, so both steps must be idempotent.
pub(crate) trait Hook: Send + Sync {
    /// Ends soon after `stop` is cancelled. The error is for the container's framework.
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// A prepared container has got its first process.
    fn note_start(&self, _container: &ContainerId, _pid: i32) {}

    /// Undoes `prepare`, also one that failed or never ran. It is called again after an error.
    fn release<'a>(&'a self, _container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The containers for which an earlier agent left something to release. Blocks.
    fn left(&self) -> Vec<ContainerId> {
        Vec::new()
    }

    /// Takes over one of them that still exists. Blocks.
    fn recover(&self, _container: &ContainerId, _additions: &mut Additions) {}
}
