//! What the container of a command is given: command, environment, limits.
//!
//! In Mesos a process, the command executor, ran the command; here the launcher does, and the
//! variables that the executor would have handed down are set directly.

use meros_agent_base::executor_id::executor_of;
use meros_agent_base::host::Host;
use meros_agent_base::sandbox::{paths, volumes};
use meros_agent_containers::containerizer::{LaunchSpec, Nesting};
use meros_agent_containers::names;
use meros_agent_core::effect::Launch;
use meros_agent_members::Applicant;
use meros_proto::containers::RuntimeKind;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use super::environment::{self, LaunchContext};
use super::limits;
use crate::executor::settings::{LaunchSettings, Overhead};

/// What the containerizer needs to know to start a task: a command by itself, or one in the container of
/// a default executor.
///
/// # Errors
/// Why it can't be started, for people.
pub(crate) fn launch_spec(
    host: &Host,
    settings: &LaunchSettings,
    launch: &Launch,
) -> Result<LaunchSpec, String> {
    let text = |error: wire::DecodeError| error.to_string();
    let mut task: v1::TaskInfo =
        wire::decode(Encoding::Protobuf, &launch.task.encoded).map_err(text)?;
    let framework: v1::FrameworkInfo =
        wire::decode(Encoding::Protobuf, &launch.framework.encoded).map_err(text)?;
    let mut command = task.command.clone().unwrap_or_default();
    names::resolve_links(&mut command, &settings.resolver);
    let additions = settings.additions.of(&launch.container);
    additions.complete_command(&mut command);
    task.container.iter_mut().for_each(|info| additions.complete_container(info));
    let (key, executor) = (&launch.task.key, executor_of(&launch.task));
    let outermost = launch.container.root();
    let outer =
        paths::run_dir(&host.work_dir, &launch.agent, &key.framework, &executor, &outermost);
    let sandbox = paths::nested_dir(&outer, &launch.container);
    let context = LaunchContext {
        agent: &launch.agent,
        framework: &key.framework,
        info: &framework,
        executor: &executor,
        resources: &launch.task.resources,
        shutdown_grace: settings.shutdown_grace,
    };
    let volumes = volumes::links(&host.work_dir, &launch.task.resources);
    let nesting = launch.task.executor.as_ref().map_or(Nesting::None, |executor| Nesting::Child {
        parent_volumes: [volumes::links(&host.work_dir, &executor.resources), volumes.clone()]
            .concat(),
    });
    let overhead = match launch.task.needs.runtime {
        // Its executor has resources of its own.
        RuntimeKind::Mesos if launch.task.executor.is_some() => Overhead::ZERO,
        RuntimeKind::Mesos => settings.overhead,
        // In Mesos, the executor of such a task runs beside its container, not in it.
        RuntimeKind::Docker => Overhead::ZERO,
    };
    let mut env = environment::base(host, settings, &context, &sandbox);
    env.extend(environment::of_command(&command));
    let is_confined = meros_namespaces::is_confined(&task);
    let has_owner =
        task.labels.as_ref().is_some_and(|it| meros_namespaces::owner_in(&it.labels).is_some());
    Ok(LaunchSpec {
        container: launch.container.clone(),
        user: settings.user_of(&command, &framework, is_confined && !has_owner),
        is_confined,
        is_nested_by_api: false,
        applicant: Applicant::of_task(&task, &launch.task.resources),
        env,
        volumes,
        files: additions.files(),
        mounts: additions.mounts(),
        gpus: settings.gpus.access(&additions.devices),
        image_volumes: settings.image_volumes.folder_of(&host.work_dir, launch, &task),
        limits: limits::of_task(&launch.task.resources, &task.limits, overhead, settings.cfs_quota),
        command,
        sandbox,
        nesting,
        search_domains: names::search_domains(&task, &framework),
        labels: task.labels.unwrap_or_default().labels,
        ports: launch.task.resources.ports(),
        info: task.container,
    })
}
