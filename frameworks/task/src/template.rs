//! One task as a whole, and its `TaskInfo`.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::labels::APP;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::v1;
use serde::{Deserialize, Serialize};

use crate::{
    Container, Networking, PRIORITY_CLASS_LABEL, ResourceLimits, Secret, SecretVersions, secrets,
};

/// What a task runs. Each framework names all fields, so that none can forget a new one.
#[derive(Debug, Clone)]
pub struct Template<'a> {
    /// For people and for DNS.
    pub name: String,
    /// The id of its app, pod or job, by which the rules of networks select it.
    pub app: &'a str,
    /// Its first process.
    pub command: Command,
    /// `None`: the framework's.
    pub user: Option<String>,
    /// Names and values, in order and without duplicates.
    pub env: Vec<(String, String)>,
    /// Its secrets and configs.
    pub secrets: &'a [Secret],
    /// Those that aren't named here have their current version.
    pub secret_versions: &'a SecretVersions,
    /// What is fetched into the sandbox before the start.
    pub fetch: Vec<Fetch>,
    /// `None`: it is a process of the agent's host.
    pub container: Option<Container<'a>>,
    /// Those of its definition.
    pub labels: &'a BTreeMap<String, String>,
    /// Takes the place of a class in `labels`. `None`: the default priority.
    pub priority_class: Option<&'a str>,
    /// Upper bounds above the requests.
    pub limits: ResourceLimits,
    /// From SIGTERM to SIGKILL. `None`: Mesos's default.
    pub kill_grace: Option<Duration>,
    /// The agent ends the task this long after its process has started.
    pub time_limit: Option<Duration>,
}

/// How a task's first process is started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A line for `sh -c`.
    Shell(String),
    /// A program and its whole argument vector. `None`: the image's entry point and its arguments.
    Exec(Option<String>, Vec<String>),
}

impl Command {
    /// The texts that the kernel has to pass.
    pub fn words(&self) -> impl Iterator<Item = &String> {
        let (first, rest) = match self {
            Self::Shell(line) => (Some(line), &[][..]),
            Self::Exec(program, arguments) => (program.as_ref(), &arguments[..]),
        };
        first.into_iter().chain(rest)
    }
}

/// A URI to fetch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    /// Where it is.
    pub uri: String,
    /// Whether an archive is unpacked.
    pub extract: bool,
    /// Whether it is made executable.
    pub executable: bool,
    /// Whether the agent may keep it for the next time.
    pub cache: bool,
    /// Its path in the sandbox. `None`: the last part of the URI.
    pub dest_path: Option<String>,
}

impl From<Fetch> for v1::command_info::Uri {
    fn from(fetch: Fetch) -> Self {
        Self {
            value: Some(fetch.uri),
            executable: Some(fetch.executable),
            extract: Some(fetch.extract),
            cache: Some(fetch.cache),
            output_file: fetch.dest_path,
        }
    }
}

impl Template<'_> {
    /// Describes the task `id`, which takes `resources` of `agent`.
    pub fn into_task_info(
        self,
        id: &TaskId,
        agent: &AgentId,
        resources: &Resources,
    ) -> v1::TaskInfo {
        let (shell, value, arguments) = match self.command {
            Command::Shell(line) => (true, Some(line), Vec::new()),
            Command::Exec(program, arguments) => (false, program, arguments),
        };
        let mut labels = with_priority_class(self.labels, self.priority_class);
        if let Some(networking) = self.container.as_ref().and_then(|it| it.networking.as_ref()) {
            name_app(&mut labels, networking, self.app);
        }
        let mut info = v1::TaskInfo {
            name: Some(self.name),
            task_id: Some(id.to_proto()),
            agent_id: Some(agent.to_proto()),
            resources: resources.to_protos(ReservationFormat::Refined),
            command: Some(v1::CommandInfo {
                uris: self.fetch.into_iter().map(Into::into).collect(),
                environment: Some(environment(self.env)),
                shell: Some(shell),
                value,
                arguments,
                user: self.user,
            }),
            container: self.container.map(|container| Box::new(container.into())),
            labels,
            limits: self.limits.to_proto(),
            kill_policy: self
                .kill_grace
                .map(|it| v1::KillPolicy { grace_period: Some(duration(it)) }),
            max_completion_time: self.time_limit.map(duration),
            ..Default::default()
        };
        name_volume_user(&mut info, self.app);
        secrets::add(&mut info, self.secrets, self.secret_versions);
        info
    }
}

/// Variables in Mesos's form.
pub fn environment(all: Vec<(String, String)>) -> v1::Environment {
    let variable = |(name, value)| v1::environment::Variable {
        name: Some(name),
        value: Some(value),
        ..Default::default()
    };
    v1::Environment { variables: all.into_iter().map(variable).collect() }
}

/// Labels in Mesos's form, if there are any.
pub fn labels(labels: &BTreeMap<String, String>) -> Option<v1::Labels> {
    let all = labels
        .iter()
        .map(|(key, value)| v1::Label { key: Some(key.clone()), value: Some(value.clone()) });
    (!labels.is_empty()).then(|| v1::Labels { labels: all.collect() })
}

/// Names the app of a task or executor in container networks, whatever its own labels say.
pub fn name_app(labels: &mut Option<v1::Labels>, networking: &Networking, app: &str) {
    if !networking.containers().is_empty() {
        set_app(labels, app);
    }
}

/// The same for a task or its executor with a volume of the cluster, whose agent admits one writer of each app.
pub fn name_volume_user(task: &mut v1::TaskInfo, app: &str) {
    let has_volume = |container: &Option<Box<v1::ContainerInfo>>| {
        container.iter().flat_map(|info| &info.volumes).any(meros_volumes::is_reference)
    };
    if has_volume(&task.container) {
        set_app(&mut task.labels, app);
    }
    if let Some(executor) = task.executor.as_mut().filter(|it| has_volume(&it.container)) {
        set_app(&mut executor.labels, app);
    }
}

fn set_app(labels: &mut Option<v1::Labels>, app: &str) {
    let all = &mut labels.get_or_insert_default().labels;
    all.retain(|it| it.key() != APP);
    all.push(v1::Label { key: Some(APP.to_owned()), value: Some(app.to_owned()) });
}

fn with_priority_class(own: &BTreeMap<String, String>, class: Option<&str>) -> Option<v1::Labels> {
    if own.get(PRIORITY_CLASS_LABEL).map(String::as_str) == class {
        return labels(own);
    }
    let mut all = own.clone();
    all.remove(PRIORITY_CLASS_LABEL);
    all.extend(class.map(|class| (PRIORITY_CLASS_LABEL.to_owned(), class.to_owned())));
    labels(&all)
}

fn duration(span: Duration) -> v1::DurationInfo {
    v1::DurationInfo { nanoseconds: Some(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)) }
}
