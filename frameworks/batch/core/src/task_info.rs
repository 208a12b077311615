//! Describes an attempt's task to Mesos.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use meros_placement::{Agent, RuntimeNeeds};
use meros_proto::ids::TaskId;
use meros_proto::labels::{ENV_PREFIX, container_label};
use meros_proto::resources::Resources;
use meros_proto::v1;
use meros_task::{
    Command, Container, ContainerNetwork, Engine, Image, Networking, Template, VolumeSource,
};

use crate::calendar::iso_text;
use crate::run::{Attempt, RunInfo};
use crate::spec::{Dialect, Docker, Fetch, JobSpec, Volume, VolumeMode};

pub(crate) fn task_info(
    run: &RunInfo,
    attempt: &Attempt,
    agent: &Agent,
    resources: &Resources,
) -> v1::TaskInfo {
    let (spec, task, id) = (&run.spec, &run.spec.task, run.task_id(attempt));
    let duration = |seconds: f64| Duration::from_nanos((seconds * 1e9) as u64);
    let name = match spec.api {
        Dialect::Chronos => format!("ChronosTask:{}", spec.id),
        Dialect::Metronome => format!("{}.{}", run.metronome_id(), spec.id),
        Dialect::Native => spec.id.clone(),
    };
    let labels = labels(spec);
    let template = Template {
        name,
        app: &spec.id,
        command: command(spec, &run.parameters.args),
        user: task.user.clone(),
        env: environment(run, attempt, &id, agent),
        secrets: &task.secrets,
        secret_versions: &BTreeMap::new(),
        fetch: task.fetch.iter().cloned().map(fetch).collect(),
        container: task.docker.as_ref().map(|it| container(it, spec.needs_built_in())),
        labels: &labels,
        priority_class: spec.priority_class(),
        limits: task.resource_limits.unwrap_or_default().limits(),
        kill_grace: task.kill_grace_seconds.map(duration),
        // The agent gives no grace, so its limit is the end of ours.
        time_limit: task.duration_seconds().map(duration),
    };
    let mut info = template.into_task_info(&id, &agent.id, resources);
    if let Some(executor) = &task.executor {
        use_executor(&mut info, executor);
        meros_task::name_volume_user(&mut info, &spec.id);
    }
    info
}

/// The job's labels. If only the agent's own runtime can run it, its options of Docker are labels too.
fn labels(spec: &JobSpec) -> Cow<'_, BTreeMap<String, String>> {
    let mut labels = Cow::Borrowed(&spec.labels);
    let options = spec.task.docker.iter().flat_map(|it| &it.parameters);
    for option in options.filter(|_| spec.needs_built_in()) {
        let values = labels.to_mut().entry(container_label(&option.key)).or_default();
        *values = format!("{values} {}", option.value).trim_start().to_owned();
    }
    labels
}

/// What the job's tasks need of an agent's runtimes.
pub(crate) fn runtime_needs(spec: &JobSpec) -> RuntimeNeeds {
    let info = spec.task.docker.as_ref().map(|it| container(it, spec.needs_built_in()).into());
    let labels = labels(spec);
    // An executor doesn't get the task's labels.
    let needs =
        RuntimeNeeds::of(info.as_ref(), labels.iter().filter(|_| spec.task.executor.is_none()))
            .run_as(spec.task.user.as_deref());
    let needs = if spec.task.gpus > 0 { needs.with_gpus() } else { needs };
    spec.task.secrets.iter().fold(needs, |needs, it| needs.with_secret(it.file.is_some()))
}

/// Gives the task's environment to a custom executor, and its command line as the task's data. The
/// variables differ for each task, so each needs an executor of its own.
///
/// The framework never shuts an executor down, so the executor must exit after its task.
fn use_executor(task: &mut v1::TaskInfo, executor: &str) {
    let mut command = task.command.take().unwrap_or_default();
    task.data = command.value.replace(executor.into()).map(Into::into);
    task.executor = Some(Box::new(v1::ExecutorInfo {
        executor_id: task.task_id.as_ref().map(|id| v1::ExecutorId { value: id.value.clone() }),
        command: Some(v1::CommandInfo { shell: Some(true), arguments: Vec::new(), ..command }),
        container: task.container.take(),
        ..Default::default()
    }));
}

/// The command of a run with the arguments `more`.
pub(crate) fn command(spec: &JobSpec, more: &[String]) -> Command {
    let task = &spec.task;
    // In Chronos the arguments of a run replace the job's, and the shell interprets them.
    let is_chronos = spec.api == Dialect::Chronos;
    let arguments = if is_chronos && !more.is_empty() {
        more.to_vec()
    } else {
        [&task.args[..], more].concat()
    };
    match &task.cmd {
        Some(cmd) if task.shell => {
            Command::Shell(arguments.into_iter().fold(cmd.clone(), |mut line, word| {
                if is_chronos {
                    return line + " " + &word;
                }
                line.truncate(line.trim_end().len());
                line + " '" + &word.replace('\'', r"'\''") + "'"
            }))
        }
        None if task.docker.is_none() => Command::Exec(arguments.first().cloned(), arguments),
        program => Command::Exec(program.clone(), arguments),
    }
}

fn fetch(Fetch { uri, extract, executable, cache, dest_path }: Fetch) -> meros_task::Fetch {
    meros_task::Fetch { uri, extract, executable, cache, dest_path }
}

/// The job's variables, and the framework's.
fn environment(
    run: &RunInfo,
    attempt: &Attempt,
    id: &TaskId,
    agent: &Agent,
) -> Vec<(String, String)> {
    let (spec, task_id) = (&run.spec, id.to_string());
    let host = format!("{}HOST", spec.labels.get(ENV_PREFIX).map_or("", String::as_str));
    let mut own = vec![
        (host.as_str(), agent.hostname.clone()),
        ("MESOS_TASK_ID", task_id.clone()),
        ("JOB_ID", spec.id.clone()),
        ("JOB_RUN_ID", run.id.to_string()),
        ("JOB_SCHEDULED_AT", iso_text(run.scheduled_at)),
        ("JOB_COMPLETION_INDEX", attempt.index.to_string()),
        ("JOB_COMPLETIONS", run.completions().to_string()),
        ("JOB_ATTEMPT", attempt.number.to_string()),
        ("JOB_CPUS", spec.task.cpus.to_string()),
        ("JOB_MEM", spec.task.mem.to_string()),
    ];
    // Existing jobs may use these names for something else.
    own.retain(|(name, _)| !(name.starts_with("JOB_") && spec.task.env.contains_key(*name)));
    match spec.api {
        Dialect::Chronos => own.extend([
            ("mesos_task_id", task_id),
            ("CHRONOS_JOB_NAME", spec.id.clone()),
            ("CHRONOS_JOB_RUN_TIME", run.scheduled_at.to_string()),
            ("CHRONOS_JOB_RUN_ATTEMPT", attempt.number.to_string()),
            ("CHRONOS_RESOURCE_CPU", format!("{:?}", spec.task.cpus)),
            ("CHRONOS_RESOURCE_MEM", format!("{:?}", spec.task.mem)),
            ("CHRONOS_RESOURCE_DISK", format!("{:?}", spec.task.disk)),
        ]),
        // Metronome launched its tasks with Marathon's code.
        Dialect::Metronome => own.push((
            "MARATHON_APP_ID",
            format!("/{}/{}", spec.id.replace('.', "/"), run.metronome_id()),
        )),
        Dialect::Native => {}
    }
    let mut all = spec.task.env.clone();
    all.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
    all.into_iter().collect()
}

fn container(docker: &Docker, needs_built_in: bool) -> Container<'_> {
    let (image, force_pull) = (docker.image.clone(), docker.force_pull_image);
    let engine = if docker.built_in || needs_built_in {
        Engine::MesosImage(Image { name: image, force_pull, override_entrypoint: false })
    } else {
        let (privileged, parameters) = (docker.privileged, docker.parameters.clone());
        Engine::Docker(meros_task::Docker { image, force_pull, privileged, parameters })
    };
    let labels = BTreeMap::new();
    let named = |name: &str| ContainerNetwork { name: name.into(), labels: BTreeMap::new() };
    let networking = match docker.network.as_deref() {
        None if !docker.networks.is_empty() => {
            Some(Networking::Container(docker.networks.iter().map(|it| named(it)).collect()))
        }
        None | Some("host") => Some(Networking::Host),
        Some("bridge") => Some(Networking::Bridge { labels }),
        Some("none") => None,
        Some(name) => Some(Networking::Container(vec![named(name)])),
    };
    Container {
        engine,
        volumes: docker.volumes.iter().map(volume).collect(),
        networking,
        bridge_name: meros_proto::containers::DEFAULT_BRIDGE,
        ports: Vec::new(),
        ipc: None,
        seccomp: None,
        tty: false,
    }
}

fn volume(volume: &Volume) -> meros_task::Volume<'_> {
    let source = match (&volume.host_path, &volume.external) {
        (Some(path), _) => VolumeSource::Host(path),
        (None, Some(it)) => VolumeSource::Driver {
            driver: &it.provider,
            name: &it.name,
            options: Some(&it.options),
        },
        (None, None) => VolumeSource::Anonymous,
    };
    let read_only = volume.mode == VolumeMode::Ro;
    meros_task::Volume { container_path: &volume.container_path, read_only, source }
}
