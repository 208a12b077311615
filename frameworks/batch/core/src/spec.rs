//! The definition of a job. Its JSON is both the native API's and the stored one, so fields are
//! never renamed, and new ones need a default.

use std::collections::{BTreeMap, BTreeSet};

use meros_jobs::Start;
use meros_proto::labels::SLURM;
pub use meros_task::{LimitsJson, Parameter, SECRETS_MAX, Secret};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct JobSpec {
    pub id: String,
    /// The API that owns the definition.
    pub api: Dialect,
    pub description: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub task: Template,
    pub schedules: Vec<Schedule>,
    pub after: Dependencies,
    pub overlap: Overlap,
    /// No triggers fire and no tasks start. Running tasks go on.
    pub suspended: bool,
    /// The number of indexes of a run.
    pub completions: u32,
    /// A run has one index for each agent that meets the constraints when it starts.
    pub every_agent: bool,
    /// Its indexes start together, and end together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gang: Option<Gang>,
    /// The principal as whose Unix user it runs. Nobody else may change or start it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// `None`: as many at once as fit.
    pub parallelism: Option<u32>,
    /// A run is stopped when more indexes have failed. `None`: the others go on.
    pub max_failed_indexes: Option<u32>,
    /// Besides 0.
    pub success_exit_codes: BTreeSet<i32>,
    pub retry: Retry,
    /// Dependent jobs take a failed run as a success.
    pub soft_error: bool,
    /// Higher ones get offers first.
    pub priority: i32,
    /// Its priority among the tasks of all frameworks. `None`: as its labels say, or the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_class: Option<String>,
    /// How long a task on an unreachable agent is waited for.
    pub unreachable_seconds: f64,
    /// The number of finished runs that are kept.
    pub history_limit: u32,
    /// The job is deleted so long after its last run has ended.
    pub delete_after_seconds: Option<f64>,
    /// So many failed runs in a row suspend the job.
    pub suspend_after_failures: Option<u32>,
    pub notify: Notify,
}

impl Default for JobSpec {
    fn default() -> Self {
        Self {
            id: String::new(),
            api: Dialect::Native,
            description: None,
            labels: BTreeMap::new(),
            task: Template::default(),
            schedules: Vec::new(),
            after: Dependencies::default(),
            overlap: Overlap::Allow,
            suspended: false,
            completions: 1,
            every_agent: false,
            gang: None,
            owner: None,
            parallelism: None,
            max_failed_indexes: None,
            success_exit_codes: BTreeSet::new(),
            retry: Retry::default(),
            soft_error: false,
            priority: 0,
            priority_class: None,
            unreachable_seconds: 600.0,
            history_limit: 100,
            delete_after_seconds: None,
            suspend_after_failures: None,
            notify: Notify::default(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Gang {
    /// The processes of each index, which share its resources.
    pub tasks_per_node: u32,
    pub start: Start,
    /// No two indexes share an agent.
    pub spread: bool,
    /// All have agents with the same value of this attribute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub same: Option<String>,
}

impl Default for Gang {
    fn default() -> Self {
        Self { tasks_per_node: 1, start: Start::default(), spread: false, same: None }
    }
}

/// A tar archive among the blobs of the job's namespace, or the outputs of another job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Input {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// `None`: its last successful run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
}

impl JobSpec {
    /// Whether its tasks' first process is the agent's supervisor.
    pub fn is_supervised(&self) -> bool {
        self.gang.is_some() || self.task.has_workspace() || self.labels.contains_key(SLURM)
    }

    /// Whether only the agent's own runtime can run it.
    pub(crate) fn needs_built_in(&self) -> bool {
        self.is_supervised() || self.owner.is_some()
    }

    /// Whether its agent has to supervise it, run it as its owner, or store its logs.
    pub(crate) fn needs_job_support(&self) -> bool {
        self.needs_built_in() || self.task.keep_logs
    }

    /// The class of its tasks. The APIs of Chronos and Metronome can only name it in a label.
    pub fn priority_class(&self) -> Option<&str> {
        let name =
            self.priority_class.as_ref().or(self.labels.get(meros_task::PRIORITY_CLASS_LABEL))?;
        meros_task::check_priority_class(name).is_ok().then_some(name)
    }
}

/// An API. It determines task ids, task variables and the day rule of cron.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Dialect {
    Native,
    Chronos,
    Metronome,
}

/// What each task of a job runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Template {
    pub cmd: Option<String>,
    /// False: `cmd` is a program, and `args` its whole argument vector.
    pub shell: bool,
    /// Without `cmd`: the program and its arguments, or those of the image's entry point.
    pub args: Vec<String>,
    pub cpus: f64,
    pub mem: f64,
    pub disk: f64,
    #[serde(skip_serializing_if = "is_zero")]
    pub gpus: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_limits: Option<LimitsJson>,
    pub user: Option<String>,
    pub env: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<Secret>,
    pub fetch: Vec<Fetch>,
    /// They are unpacked in its working directory, in this order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Input>,
    /// Paths there that are stored when it has ended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Its logs are stored then too. They always are with inputs or outputs, unless the job has an owner.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_logs: bool,
    /// Field, operator, value.
    pub constraints: Vec<[String; 3]>,
    pub docker: Option<Docker>,
    pub time_limit_seconds: Option<f64>,
    /// From SIGTERM at the time limit to SIGKILL. `None`: there is only SIGKILL, as for jobs of release 0.3.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_limit_grace_seconds: Option<f64>,
    pub kill_grace_seconds: Option<f64>,
    /// Gets the task, and `cmd` as its data.
    pub executor: Option<String>,
    /// A successful command has only started the work. Its result must be reported within this time.
    pub report_within_seconds: Option<f64>,
}

impl Default for Template {
    fn default() -> Self {
        Self {
            cmd: None,
            shell: true,
            args: Vec::new(),
            cpus: 0.1,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            resource_limits: None,
            user: None,
            env: BTreeMap::new(),
            secrets: Vec::new(),
            fetch: Vec::new(),
            inputs: Vec::new(),
            outputs: Vec::new(),
            keep_logs: false,
            constraints: Vec::new(),
            docker: None,
            time_limit_seconds: None,
            time_limit_grace_seconds: None,
            kill_grace_seconds: None,
            executor: None,
            report_within_seconds: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Fetch {
    pub uri: String,
    pub extract: bool,
    pub executable: bool,
    pub cache: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dest_path: Option<String>,
}

impl Default for Fetch {
    fn default() -> Self {
        Self { uri: String::new(), extract: true, executable: false, cache: false, dest_path: None }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Docker {
    pub image: String,
    /// Run by the agent's own runtime, also where there is a daemon.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub built_in: bool,
    pub force_pull_image: bool,
    pub privileged: bool,
    /// `host`, `bridge`, `none` or a network's name. `None`: the host's.
    pub network: Option<String>,
    /// Names of networks, instead of `network`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    pub parameters: Vec<Parameter>,
    pub volumes: Vec<Volume>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Template {
    pub(crate) fn has_workspace(&self) -> bool {
        !self.inputs.is_empty() || !self.outputs.is_empty()
    }

    /// The longest that a task has its resources.
    pub(crate) fn duration_seconds(&self) -> Option<f64> {
        Some(self.time_limit_seconds? + self.time_limit_grace_seconds.unwrap_or(0.0))
    }

    /// Whether it is in the host's network, if its namespace allows that.
    pub(crate) fn names_no_network(&self) -> bool {
        let is_host = |it: &Docker| {
            it.networks.is_empty() && matches!(it.network.as_deref(), None | Some("host"))
        };
        self.docker.as_ref().is_none_or(is_host)
    }

    /// The volumes of the cluster that it uses.
    pub fn named_volumes(&self) -> impl Iterator<Item = &ExternalVolume> {
        let all = self.docker.iter().flat_map(|it| &it.volumes).flat_map(|it| &it.external);
        all.filter(|it| it.provider == meros_task::NAMED_PROVIDER)
    }

    pub(crate) fn volume_names(&self) -> Vec<String> {
        self.named_volumes().map(|it| it.name.clone()).collect()
    }
}

impl Docker {
    /// Joins `names`. One is kept in `network`, as earlier releases stored it.
    #[must_use]
    pub fn in_networks(self, mut names: Vec<String>) -> Self {
        match names.len() {
            0 | 1 => Self { network: names.pop(), networks: names, ..self },
            _ => Self { network: None, networks: names, ..self },
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Volume {
    pub container_path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalVolume>,
    #[serde(default)]
    pub mode: VolumeMode,
}

/// A volume of a Docker volume driver, or with the provider `meros` one of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExternalVolume {
    pub name: String,
    pub provider: String,
    #[serde(default)]
    pub options: Vec<Parameter>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum VolumeMode {
    #[serde(alias = "ro")]
    Ro,
    #[default]
    #[serde(alias = "rw")]
    Rw,
}

/// Has either `cron` or `repeat`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Schedule {
    pub id: String,
    pub cron: Option<String>,
    /// An ISO 8601 repeating interval.
    pub repeat: Option<String>,
    pub time_zone: Option<String>,
    pub missed: Missed,
    /// A run that has launched nothing so long after its scheduled time fails.
    pub start_within_seconds: Option<f64>,
    pub enabled: bool,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            id: "default".into(),
            cron: None,
            repeat: None,
            time_zone: None,
            missed: Missed::Once,
            start_within_seconds: None,
            enabled: true,
        }
    }
}

/// What becomes of the times that passed without a leader, or during a suspension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Missed {
    Skip,
    Once,
    All,
}

/// What a trigger does while the job has an unfinished run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Overlap {
    Allow,
    Forbid,
    Replace,
    Queue,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Dependencies {
    pub jobs: BTreeSet<String>,
    pub need: Need,
    pub on: ParentResult,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Need {
    #[default]
    All,
    Any,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ParentResult {
    #[default]
    Success,
    Failure,
    Either,
    /// Also if the parent was stopped, or got no run in this round.
    Always,
}

/// When a failed index is tried again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Retry {
    /// Attempts after the first.
    pub limit: u32,
    pub delay_seconds: f64,
    pub factor: f64,
    pub max_delay_seconds: f64,
    /// The greatest share by which a delay is shortened at random.
    pub jitter: f64,
    /// Later failures are final. Counts from the run's creation.
    pub within_seconds: Option<f64>,
    pub not_on_exit_codes: BTreeSet<i32>,
    /// Whether the loss of a task that may have started is a failure. Otherwise it is replaced.
    pub count_lost: bool,
}

impl Default for Retry {
    fn default() -> Self {
        Self {
            limit: 0,
            delay_seconds: 10.0,
            factor: 2.0,
            max_delay_seconds: 360.0,
            jitter: 0.1,
            within_seconds: None,
            not_on_exit_codes: BTreeSet::new(),
            count_lost: false,
        }
    }
}

/// Who is notified of what.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Notify {
    pub on: BTreeSet<JobEvent>,
    pub webhooks: Vec<String>,
    pub mail: Vec<String>,
}

impl Default for Notify {
    fn default() -> Self {
        Self {
            on: [JobEvent::Failed, JobEvent::Suspended].into(),
            webhooks: Vec::new(),
            mail: Vec::new(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum JobEvent {
    Succeeded,
    Failed,
    Stopped,
    /// By `suspend_after_failures`.
    Suspended,
    Deleted,
}
