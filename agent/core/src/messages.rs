//! Mesos messages to what the core decides on, and back: the one place here that looks into them.
//!
//! Used by the shell for what comes over the wire, and by the log, which keeps the messages as they
//! came.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, IdError, OperationId, TaskId};
use meros_proto::labels::{
    APP, ENDING, FILES, HAS_STATE, KILL_DELAY, KILL_DELAY_MAX, LOCAL_PATH, OWNER, WORKSPACE,
};
use meros_proto::link;
use meros_proto::resources::{
    Conversion, EncodedError, ReservationFormat, ResourceError, Resources,
};
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::framework_info::capability::Type as Capability;
use meros_proto::v1::task_status::Source;
use meros_proto::wire::{self, DecodeError, Encoding};
use meros_secrets::places;

use crate::checks::{CheckStatus, Terms};
use crate::executors::talk::Reported;
use crate::executors::{ExecutorKey, ExecutorSpec, Kind};
use crate::needs::{Needs, runtime_of};
use crate::operations::{Operation, OperationEnd, OperationKey};
use crate::status::{Status, Update};
use crate::task::{FrameworkSpec, TaskKey, TaskSpec};

/// Mesos's `KillPolicy.grace_period` where a task names none.
pub const KILL_GRACE: Duration = Duration::from_secs(3);

/// Why a message is not what it should be.
#[derive(Debug, thiserror::Error)]
pub enum BadMessage {
    /// Not a message, or an incomplete one.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// An id that can't be one.
    #[error(transparent)]
    Id(#[from] IdError),
    /// Resources that can't be.
    #[error("resources: {0}")]
    Resources(#[from] ResourceError),
    /// Likewise, in a message of our own.
    #[error("resources: {0}")]
    Encoded(#[from] EncodedError),
    /// Something else.
    #[error("{0}")]
    Other(&'static str),
}

impl FrameworkSpec {
    /// Reads an encoded `mesos.v1.FrameworkInfo`.
    ///
    /// # Errors
    /// See [`BadMessage`].
    pub fn parse(id: FrameworkId, encoded: Bytes) -> Result<Self, BadMessage> {
        let info: v1::FrameworkInfo = wire::decode(Encoding::Protobuf, &encoded)?;
        let has = |wanted: Capability| info.capabilities.iter().any(|c| c.r#type() == wanted);
        Ok(Self {
            id,
            partition_aware: has(Capability::PartitionAware),
            killing_state: has(Capability::TaskKillingState),
            encoded,
        })
    }
}

impl TaskSpec {
    /// Reads an encoded `mesos.v1.TaskInfo`. What can't be run here is in [`TaskSpec::problem`].
    ///
    /// # Errors
    /// See [`BadMessage`].
    pub fn parse(framework: FrameworkId, encoded: Bytes) -> Result<Self, BadMessage> {
        let info: v1::TaskInfo = wire::decode(Encoding::Protobuf, &encoded)?;
        let task = TaskId::from_proto(info.task_id.as_ref())?;
        let grace = info.kill_policy.as_ref().and_then(|policy| policy.grace_period.as_ref());
        let executor = info.executor.as_deref();
        let executor =
            executor.map(|executor| ExecutorSpec::of(framework.clone(), executor)).transpose()?;
        // A custom executor looks after its tasks itself.
        let ours = executor.as_ref().is_none_or(|executor| executor.kind == Kind::Default);
        let terms = if ours { Terms::of(&info) } else { Ok(None) };
        let (needs, problem) = match Needs::of(&info) {
            Ok(needs) => (needs, None),
            Err(problem) => (Needs::default(), Some(problem)),
        };
        let (problem, checks) = match (problem, terms) {
            (None, Err(problem)) => (Some(problem), None),
            (problem, checks) => (problem, checks.ok().flatten().map(Box::new)),
        };
        let delays = [KILL_DELAY, KILL_DELAY_MAX].map(|key| span_of_label(&info, key));
        let problem = problem.or_else(|| delays.iter().find_map(|delay| delay.clone().err()));
        let [kill_delay, kill_delay_max] = delays.map(Result::unwrap_or_default);
        let mut labels = info.labels.iter().flat_map(|it| &it.labels);
        let has_plugins = labels.any(|it| it.key().starts_with(crate::task::PLUGIN_LABEL));
        let unprepared = || "plugins can't prepare the tasks of a custom executor".to_owned();
        let problem = problem.or_else(|| (has_plugins && !ours).then(unprepared));
        let has_files = [FILES, WORKSPACE].iter().any(|key| label(&info, key).is_some());
        let unsent = || "the tasks of a custom executor can't mount sent files".to_owned();
        let problem = problem.or_else(|| (has_files && !ours).then(unsent));
        let unmounted = || "a custom executor's volumes belong in its own container".to_owned();
        let problem =
            problem.or_else(|| (!ours && has_volumes(info.container.as_deref())).then(unmounted));
        let resources = Resources::from_protos(&info.resources)?;
        let has_gpus = !resources.gpus().is_zero();
        let announced = info.discovery.as_ref().and_then(|discovery| discovery.ports.as_ref());
        Ok(Self {
            key: TaskKey { framework, task },
            has_ports: !resources.ports().is_empty()
                || announced.is_some_and(|it| !it.ports.is_empty()),
            is_job: label(&info, APP).is_some_and(|app| !app.starts_with('/')),
            resources,
            kill_delay,
            kill_delay_max,
            kill_grace: grace.map_or(KILL_GRACE, span),
            max_completion: info.max_completion_time.as_ref().map(span),
            checks,
            wants_ending: label(&info, ENDING).is_some(),
            owner: label(&info, OWNER).map(str::to_owned),
            needs_preparation: ours
                && (info.command.as_ref().is_some_and(brings_along)
                    || has_own_secrets(&info)
                    || has_volumes(info.container.as_deref())
                    || has_host_path(info.container.as_deref())
                    || has_plugins
                    || has_gpus
                    || has_files
                    || label(&info, HAS_STATE).is_some()
                    || label(&info, LOCAL_PATH).is_some()),
            executor: executor.map(Arc::new),
            needs,
            problem,
            encoded,
        })
    }

    /// A task of which nothing is known but its name.
    pub(crate) fn unknown(key: TaskKey) -> Self {
        Self {
            key,
            resources: Resources::new(),
            kill_grace: KILL_GRACE,
            kill_delay: None,
            kill_delay_max: None,
            has_ports: false,
            is_job: false,
            max_completion: None,
            checks: None,
            needs_preparation: false,
            wants_ending: false,
            owner: None,
            executor: None,
            needs: Needs::default(),
            problem: None,
            encoded: Bytes::new(),
        }
    }
}

impl Operation {
    /// Reads a `meros.agent.v1.ApplyOperation`.
    ///
    /// # Errors
    /// See [`BadMessage`].
    pub fn parse(message: &link::ApplyOperation) -> Result<Self, BadMessage> {
        let feedback = match message.operation_id.as_str() {
            "" => None,
            id => Some(OperationKey {
                framework: FrameworkId::parse(&message.framework_id)?,
                operation: OperationId::parse(id)?,
            }),
        };
        Ok(Self {
            feedback,
            conversion: Conversion {
                consumed: Resources::from_encoded(&message.consumed)?,
                converted: Resources::from_encoded(&message.converted)?,
            },
            encoded: message.operation.clone(),
        })
    }
}

impl OperationEnd {
    /// The `meros.agent.v1.OperationUpdate` that reports it.
    pub fn to_message(&self, agent: Option<&AgentId>) -> link::OperationUpdate {
        let status = v1::OperationStatus {
            operation_id: Some(self.key.operation.to_proto()),
            state: Some(v1::OperationState::OperationFinished as i32),
            converted_resources: self.converted.to_protos(ReservationFormat::Refined),
            uuid: Some(v1::Uuid { value: Some(Bytes::copy_from_slice(&self.uuid)) }),
            agent_id: agent.map(AgentId::to_proto),
            ..v1::OperationStatus::default()
        };
        link::OperationUpdate {
            framework_id: self.key.framework.to_string(),
            status: wire::encode(Encoding::Protobuf, &status).into(),
            operation: self.encoded.clone(),
        }
    }
}

impl ExecutorSpec {
    /// Reads an encoded `mesos.v1.ExecutorInfo`.
    ///
    /// # Errors
    /// See [`BadMessage`].
    pub fn parse(key: ExecutorKey, encoded: Bytes) -> Result<Self, BadMessage> {
        let info: v1::ExecutorInfo = wire::decode(Encoding::Protobuf, &encoded)?;
        Self::read(key, &info, encoded)
    }

    fn of(framework: FrameworkId, info: &v1::ExecutorInfo) -> Result<Self, BadMessage> {
        let executor = ExecutorId::from_proto(info.executor_id.as_ref())?;
        let encoded = Bytes::from(wire::encode(Encoding::Protobuf, info));
        Self::read(ExecutorKey { framework, executor }, info, encoded)
    }

    fn read(key: ExecutorKey, info: &v1::ExecutorInfo, encoded: Bytes) -> Result<Self, BadMessage> {
        let is_default = info.r#type() == v1::executor_info::Type::Default;
        Ok(Self {
            key,
            kind: if is_default { Kind::Default } else { Kind::Custom },
            runtime: runtime_of(info),
            resources: Resources::from_protos(&info.resources)?,
            needs_preparation: (!is_default && info.command.as_ref().is_some_and(brings_along))
                || has_volumes(info.container.as_deref())
                || places::of_executor(info).next().is_some(),
            is_confined: !is_default
                && info
                    .labels
                    .iter()
                    .flat_map(|it| &it.labels)
                    .any(|it| it.key() == meros_proto::labels::CONFINED),
            shutdown_grace: info.shutdown_grace_period.as_ref().map(span),
            encoded,
        })
    }
}

impl Reported {
    /// Reads a status as an executor sends it; `now` where it names no time.
    ///
    /// # Errors
    /// Which of the API's rules it breaks, in the words of the answer's body.
    pub fn of(status: &v1::TaskStatus, now: Timestamp) -> Result<Self, String> {
        let task =
            TaskId::from_proto(status.task_id.as_ref()).map_err(|error| error.to_string())?;
        if status.uuid.as_ref().is_none_or(|uuid| uuid.len() != 16) {
            return Err("Expecting 'uuid' to be a valid UUID of 16 bytes".to_owned());
        }
        if status.source() != Source::Executor || status.source.is_none() {
            return Err("Received Call from executor with invalid 'source': expecting \
                        SOURCE_EXECUTOR"
                .to_owned());
        }
        if status.state() == v1::TaskState::TaskStaging {
            return Err("Received TASK_STAGING from the executor, which is not allowed".to_owned());
        }
        let mut update = Update::from_proto(status).map_err(|error| error.to_string())?;
        if status.timestamp.is_none() {
            update.status.timestamp = now;
        }
        Ok(Self { task, update })
    }
}

impl Update {
    /// The `mesos.v1.TaskStatus`, without what only the shell knows: agent, executor, container.
    pub fn to_proto(&self, task: &TaskKey) -> v1::TaskStatus {
        let limits = self.status.limitation.as_ref();
        let more = self.status.more.as_ref();
        let more: Option<v1::TaskStatus> =
            more.and_then(|more| wire::decode(Encoding::Protobuf, more).ok());
        v1::TaskStatus {
            task_id: Some(task.task.to_proto()),
            state: Some(self.status.state as i32),
            source: Some(self.status.source as i32),
            reason: self.status.reason.map(|reason| reason as i32),
            message: self.status.message.clone(),
            timestamp: Some(self.status.timestamp.as_secs_f64()),
            uuid: Some(Bytes::copy_from_slice(&self.uuid)),
            limitation: limits.map(|limits| v1::TaskResourceLimitation {
                resources: limits.to_protos(ReservationFormat::Refined),
            }),
            healthy: self.status.healthy,
            check_status: self.status.check.map(CheckStatus::to_proto),
            ..more.unwrap_or_default()
        }
    }

    /// The inverse of [`Update::to_proto`], to the precision of its time stamp.
    pub(crate) fn from_proto(status: &v1::TaskStatus) -> Result<Self, BadMessage> {
        let uuid = status.uuid.as_deref().and_then(|bytes| bytes.try_into().ok());
        let limits = status.limitation.as_ref();
        let limits = limits.map(|limits| Resources::from_protos(&limits.resources)).transpose()?;
        Ok(Self {
            uuid: uuid.ok_or(BadMessage::Other("the uuid has not 16 bytes"))?,
            status: Status {
                state: status.state(),
                source: status.source(),
                reason: status.reason.map(|_| status.reason()),
                message: status.message.clone(),
                timestamp: Timestamp::from_secs_f64(status.timestamp()),
                limitation: limits,
                healthy: status.healthy,
                check: status.check_status.as_ref().and_then(CheckStatus::from_proto),
                more: more_of(status),
            },
        })
    }
}

fn brings_along(command: &v1::CommandInfo) -> bool {
    !command.uris.is_empty()
}

fn has_own_secrets(info: &v1::TaskInfo) -> bool {
    places::of_own_container(info).next().is_some()
}

fn has_volumes(container: Option<&v1::ContainerInfo>) -> bool {
    container.iter().flat_map(|it| &it.volumes).any(meros_volumes::is_reference)
}

/// A database's server may already work in a writable one.
fn has_host_path(container: Option<&v1::ContainerInfo>) -> bool {
    let mut volumes = container.iter().flat_map(|it| &it.volumes);
    volumes.any(|volume| writable_host_path(volume).is_some())
}

/// The path of the host that a volume gives to its container, unless that is read-only or in the sandbox.
pub fn writable_host_path(volume: &v1::Volume) -> Option<&str> {
    let of_source = || volume.source.as_ref()?.host_path.as_ref()?.path.as_deref();
    let path = volume.host_path.as_deref().or_else(of_source)?;
    (volume.mode() == v1::volume::Mode::Rw && path.starts_with('/')).then_some(path)
}

/// What of an executor's status the core only passes on.
fn more_of(status: &v1::TaskStatus) -> Option<Bytes> {
    let v1::TaskStatus { data, labels, container_status, .. } = status;
    if data.is_none() && labels.is_none() && container_status.is_none() {
        return None;
    }
    let more = v1::TaskStatus {
        // Required.
        task_id: status.task_id.clone(),
        state: status.state,
        data: data.clone(),
        labels: labels.clone(),
        container_status: container_status.clone(),
        ..v1::TaskStatus::default()
    };
    Some(Bytes::from(wire::encode(Encoding::Protobuf, &more)))
}

/// Negative spans are refused by the master; here they count as none.
fn span(duration: &v1::DurationInfo) -> Duration {
    Duration::from_nanos(u64::try_from(duration.nanoseconds()).unwrap_or(0))
}

fn span_of_label(info: &v1::TaskInfo, key: &str) -> Result<Option<Duration>, String> {
    let span = label(info, key).map(spans::parse).transpose();
    span.map_err(|error| format!("the label {key}: {error}"))
}

fn label<'a>(info: &'a v1::TaskInfo, key: &str) -> Option<&'a str> {
    let mut labels = info.labels.iter().flat_map(|all| &all.labels);
    labels.find(|label| label.key() == key).map(v1::Label::value)
}
