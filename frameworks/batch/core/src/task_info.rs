//! Describes an attempt's task to Mesos.

use meros_placement::Agent;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::Network;

use crate::calendar::iso_text;
use crate::run::{Attempt, RunInfo};
use crate::spec::{Dialect, Docker, ExternalVolume, JobSpec, Parameter, VolumeMode};

pub(crate) fn task_info(
    run: &RunInfo,
    attempt: &Attempt,
    agent: &Agent,
    resources: &Resources,
) -> v1::TaskInfo {
    let (spec, task) = (&run.spec, &run.spec.task);
    let duration = |seconds: f64| v1::DurationInfo { nanoseconds: Some((seconds * 1e9) as i64) };
    let labels = spec
        .labels
        .iter()
        .map(|(key, value)| v1::Label { key: Some(key.clone()), value: Some(value.clone()) });
    let name = match spec.api {
        Dialect::Chronos => format!("ChronosTask:{}", spec.id),
        Dialect::Metronome => format!("{}.{}", run.metronome_id(), spec.id),
        Dialect::Native => spec.id.clone(),
    };
    let mut info = v1::TaskInfo {
        name: Some(name),
        task_id: Some(run.task_id(attempt).to_proto()),
        agent_id: Some(agent.id.to_proto()),
        resources: resources.to_protos(ReservationFormat::Refined),
        command: Some(v1::CommandInfo {
            environment: Some(environment(run, attempt, agent)),
            ..command(run)
        }),
        container: task.docker.as_ref().map(container).map(Box::new),
        labels: (!spec.labels.is_empty()).then(|| v1::Labels { labels: labels.collect() }),
        max_completion_time: task.time_limit_seconds.map(duration),
        kill_policy: task
            .kill_grace_seconds
            .map(|seconds| v1::KillPolicy { grace_period: Some(duration(seconds)) }),
        ..Default::default()
    };
    if let Some(executor) = &task.executor {
        use_executor(&mut info, executor);
    }
    info
}

/// Gives the task's environment to a custom executor, and its command line as the task's data. The
/// variables differ for each task, so each needs an executor of its own.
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

/// The shell's line or the program, and the arguments, in a run with the arguments `more`.
pub(crate) fn command_line(spec: &JobSpec, more: &[String]) -> (Option<String>, Vec<String>) {
    let task = &spec.task;
    // In Chronos the arguments of a run replace the job's, and the shell interprets them.
    let is_chronos = spec.api == Dialect::Chronos;
    let mut arguments = if is_chronos && !more.is_empty() {
        more.to_vec()
    } else {
        [&task.args[..], more].concat()
    };
    let value = match &task.cmd {
        Some(cmd) if task.shell => Some(arguments.drain(..).fold(cmd.clone(), |mut line, word| {
            if is_chronos {
                return line + " " + &word;
            }
            line.truncate(line.trim_end().len());
            line + " '" + &word.replace('\'', r"'\''") + "'"
        })),
        None if task.docker.is_none() => arguments.first().cloned(),
        program => program.clone(),
    };
    (value, arguments)
}

fn command(run: &RunInfo) -> v1::CommandInfo {
    let task = &run.spec.task;
    let (value, arguments) = command_line(&run.spec, &run.parameters.args);
    let uris = task.fetch.iter().map(|fetch| v1::command_info::Uri {
        value: Some(fetch.uri.clone()),
        executable: Some(fetch.executable),
        extract: Some(fetch.extract),
        cache: Some(fetch.cache),
        output_file: fetch.dest_path.clone(),
    });
    v1::CommandInfo {
        shell: Some(task.shell && task.cmd.is_some()),
        value,
        arguments,
        uris: uris.collect(),
        user: task.user.clone(),
        environment: None,
    }
}

/// The job's variables, and the framework's.
fn environment(run: &RunInfo, attempt: &Attempt, agent: &Agent) -> v1::Environment {
    let (spec, task_id) = (&run.spec, run.task_id(attempt).to_string());
    let mut own = vec![
        ("HOST", agent.hostname.clone()),
        ("MESOS_TASK_ID", task_id.clone()),
        ("JOB_ID", spec.id.clone()),
        ("JOB_RUN_ID", run.id.to_string()),
        ("JOB_SCHEDULED_AT", iso_text(run.scheduled_at)),
        ("JOB_COMPLETION_INDEX", attempt.index.to_string()),
        ("JOB_COMPLETIONS", run.completions().to_string()),
        ("JOB_ATTEMPT", attempt.number.to_string()),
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
    let variable = |(name, value)| v1::environment::Variable {
        name: Some(name),
        value: Some(value),
        ..Default::default()
    };
    v1::Environment { variables: all.into_iter().map(variable).collect() }
}

fn container(docker: &Docker) -> v1::ContainerInfo {
    let network = match docker.network.as_deref() {
        None | Some("host") => Network::Host,
        Some("bridge") => Network::Bridge,
        Some("none") => Network::None,
        Some(_) => Network::User,
    };
    let named = (network == Network::User)
        .then(|| v1::NetworkInfo { name: docker.network.clone(), ..Default::default() });
    let volumes = docker.volumes.iter().map(|volume| v1::Volume {
        container_path: Some(volume.container_path.clone()),
        host_path: volume.host_path.clone(),
        source: volume.external.as_ref().map(external_source),
        mode: Some(match volume.mode {
            VolumeMode::Ro => v1::volume::Mode::Ro.into(),
            VolumeMode::Rw => v1::volume::Mode::Rw.into(),
        }),
        ..Default::default()
    });
    if docker.built_in {
        let bridge = (network == Network::Bridge).then(|| v1::NetworkInfo {
            name: Some("mesos-bridge".to_owned()),
            ..Default::default()
        });
        let image = Some(v1::Image::of_docker(&docker.image, docker.force_pull_image));
        return v1::ContainerInfo {
            r#type: Some(v1::container_info::Type::Mesos.into()),
            mesos: Some(v1::container_info::MesosInfo { image }),
            volumes: volumes.collect(),
            network_infos: named.or(bridge).into_iter().collect(),
            ..Default::default()
        };
    }
    v1::ContainerInfo {
        r#type: Some(v1::container_info::Type::Docker.into()),
        docker: Some(v1::container_info::DockerInfo {
            image: Some(docker.image.clone()),
            network: Some(network.into()),
            privileged: Some(docker.privileged),
            force_pull_image: Some(docker.force_pull_image),
            parameters: parameters(&docker.parameters),
            ..Default::default()
        }),
        volumes: volumes.collect(),
        network_infos: named.into_iter().collect(),
        ..Default::default()
    }
}

fn external_source(volume: &ExternalVolume) -> v1::volume::Source {
    v1::volume::Source {
        r#type: Some(v1::volume::source::Type::DockerVolume.into()),
        docker_volume: Some(v1::volume::source::DockerVolume {
            driver: Some(volume.provider.clone()),
            name: Some(volume.name.clone()),
            driver_options: Some(v1::Parameters { parameter: parameters(&volume.options) }),
        }),
        ..Default::default()
    }
}

fn parameters(all: &[Parameter]) -> Vec<v1::Parameter> {
    all.iter()
        .map(|it| v1::Parameter { key: Some(it.key.clone()), value: Some(it.value.clone()) })
        .collect()
}
