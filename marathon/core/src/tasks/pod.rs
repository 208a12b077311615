//! Builds the task group of a pod's instance.

use meros_proto::ids::FrameworkId;
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::v1::offer::{Operation, operation};
use meros_task::{Volume, VolumeSource, environment, labels, name_app};

use super::{Launch, checks, container, env, label_revision, share_of, task_info};
use crate::apps::{Mount, RunSpec};
use crate::instances::{InstanceId, Task};
use crate::ports::assigned;

/// The executor gets what the containers leave, which includes the persistent volumes.
pub(crate) fn launch_group(
    pod: &Launch<'_>,
    (instance, incarnation): (&InstanceId, u32),
    framework: Option<&FrameworkId>,
) -> Operation {
    // With the incarnation, because the last launch's executor may not have ended yet.
    let executor = format!("instance-{}.{}.{incarnation}", pod.spec.id.safe(), instance.uuid());
    let (mut rest, mut ports, mut tasks) =
        (pod.resources.clone(), pod.task.ports.iter().copied(), Vec::new());
    for (container, state) in pod.spec.containers().iter().zip(&pod.task.containers) {
        let task = Task::new(
            state.id.clone(),
            std::sync::Arc::clone(&pod.task.agent),
            ports
                .by_ref()
                .take(container.task.needs_host_ports().filter(|it| *it).count())
                .collect(),
            state.since,
        );
        let own = Launch {
            spec: &container.task,
            task: &task,
            resources: &share_of(&mut rest, &container.task, &task.ports),
            ..*pod
        };
        let mut info = v1::TaskInfo { name: Some(container.name.clone()), ..task_info(&own) };
        label_revision(pod.spec, &mut info);
        let secrets = &container.task.secrets;
        let mut plain = env::of_container(pod, &own, &container.name, &executor);
        plain.retain(|(name, _)| !secrets.variables.contains_key(name));
        let command = info.command.get_or_insert_default();
        let variables = &mut command.environment.get_or_insert_default().variables;
        variables.retain(|it| it.secret.is_some());
        variables.extend(environment(plain).variables);
        info.health_check.iter_mut().flat_map(|it| &mut it.command).for_each(checks::unquote);
        let isolation = info.container.get_or_insert_default();
        isolation.set_type(v1::container_info::Type::Mesos);
        let is_directory = |mount: &&Mount| secrets.files.iter().all(|it| it.0 != mount.path);
        let directories = container.mounts.iter().filter(is_directory);
        isolation.volumes.splice(..0, directories.map(|it| volume(pod.spec, it)));
        // The executor has the network.
        isolation.network_infos.clear();
        if pod.spec.pod.as_ref().is_some_and(|it| it.limits_containers) {
            isolation.linux_info.get_or_insert_default().share_cgroups = Some(false);
        }
        meros_task::name_volume_user(&mut info, pod.spec.id.as_str());
        tasks.push(info);
    }
    let mut shared = container::of(pod, &assigned(pod.spec, &pod.task.id, &pod.task.ports))
        .map(|it| Box::new(v1::ContainerInfo::from(it)));
    shared.iter_mut().for_each(|it| container::complete(it, &pod.task.id));
    let mut labels = labels(&pod.spec.labels);
    name_app(&mut labels, &pod.spec.networking, pod.spec.id.as_str());
    let executor = v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Default.into()),
        executor_id: Some(v1::ExecutorId { value: Some(executor) }),
        framework_id: framework.map(FrameworkId::to_proto),
        resources: rest.to_protos(ReservationFormat::Refined),
        labels,
        container: shared,
        ..Default::default()
    };
    let group = operation::LaunchGroup {
        executor: Some(executor),
        task_group: Some(v1::TaskGroupInfo { tasks }),
    };
    Operation {
        r#type: Some(operation::Type::LaunchGroup.into()),
        launch_group: Some(group),
        ..Default::default()
    }
}

fn volume(pod: &RunSpec, mount: &Mount) -> v1::Volume {
    let source = mount.host.as_deref().map_or(VolumeSource::Pod(&mount.volume), VolumeSource::Host);
    let source = container::named_in_pod(pod, &mount.volume).unwrap_or(source);
    Volume { container_path: &mount.path, read_only: mount.read_only, source }.into()
}
