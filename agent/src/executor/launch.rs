//! What an executor's container is given: command, environment, limits.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::host::Host;
use meros_agent_base::sandbox::access::{TaskAccess, Way};
use meros_agent_base::sandbox::{paths, volumes};
use meros_agent_containers::containerizer::{LaunchSpec, Nesting, Privileges};
use meros_agent_containers::names;
use meros_agent_core::effect::{LaunchExecutor, UpdateExecutor};
use meros_agent_core::executors::Kind;
use meros_agent_core::task::TaskSpec;
use meros_agent_members::Applicant;
use meros_proto::containers::Feature;
use meros_proto::resources::Resources;
use meros_proto::wire::{self, DecodeError, Encoding};
use meros_proto::{spans, v1};

use super::environment::{self, LaunchContext};
use super::limits;
use crate::executor::settings::LaunchSettings;

/// The longest wait between two attempts of an executor to reach its agent again.
const SUBSCRIPTION_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Holds the container of a default executor open, at the price of one sleeping process: as long as it
/// lives, the limits of the container hold for all tasks in it together, and a task that exceeds the
/// memory ends them all.
const HOLDER: &str = "exec sleep 2147483647";

/// What the containerizer needs to know to start an executor.
pub(crate) fn launch_spec(
    host: &Host,
    settings: &LaunchSettings,
    launch: &LaunchExecutor,
) -> Result<LaunchSpec, DecodeError> {
    let LaunchExecutor { container, agent, executor, framework, resources, tasks } = launch;
    let mut info: v1::ExecutorInfo = wire::decode(Encoding::Protobuf, &executor.encoded)?;
    let framework_info: v1::FrameworkInfo = wire::decode(Encoding::Protobuf, &framework.encoded)?;
    let additions = settings.additions.of(container);
    info.command.iter_mut().for_each(|command| additions.complete_command(command));
    info.container.iter_mut().for_each(|info| additions.complete_container(info));
    let infos = tasks.iter().filter_map(|it| wire::decode(Encoding::Protobuf, &it.encoded).ok());
    let applicant = Applicant::of_executor(&info, resources, infos);
    let key = &executor.key;
    let sandbox = paths::run_dir(&host.work_dir, agent, &key.framework, &key.executor, container);
    let context = LaunchContext {
        agent,
        framework: &key.framework,
        info: &framework_info,
        executor: &key.executor,
        resources,
        shutdown_grace: executor.shutdown_grace.unwrap_or(settings.shutdown_grace),
    };
    let mut env = environment::base(host, settings, &context, &sandbox);
    let mut set = |name: &str, value: String| env.push((name.to_owned(), value));
    set("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned());
    set("LIBPROCESS_PORT", "0".to_owned());
    if framework_info.checkpoint() {
        set("MESOS_RECOVERY_TIMEOUT", spans::text(settings.recovery_timeout));
        let backoff = SUBSCRIPTION_BACKOFF_MAX.min(settings.reregistration_timeout);
        set("MESOS_SUBSCRIPTION_BACKOFF_MAX", spans::text(backoff));
    }
    let command = match executor.kind {
        Kind::Custom => info.command.unwrap_or_default(),
        Kind::Default => {
            v1::CommandInfo { value: Some(HOLDER.to_owned()), ..v1::CommandInfo::default() }
        }
    };
    env.extend(environment::of_command(&command));
    let first_task = tasks.first().map(|task| wire::decode(Encoding::Protobuf, &task.encoded));
    let first_task = first_task.transpose()?.unwrap_or_default();
    let is_confined = meros_namespaces::is_confined(&first_task) || executor.is_confined;
    Ok(LaunchSpec {
        container: container.clone(),
        user: settings.user_of(&command, &framework_info, is_confined),
        is_confined,
        is_nested_by_api: false,
        applicant,
        env,
        limits: limits::of_executor(resources, tasks, settings.cfs_quota),
        command,
        sandbox,
        nesting: Nesting::Executor {
            has_images: tasks.iter().any(|task| task.needs.features.contains(&Feature::Images)),
        },
        labels: info.labels.filter(|_| executor.kind == Kind::Custom).unwrap_or_default().labels,
        search_domains: names::search_domains(&first_task, &framework_info),
        ports: resources.ports(),
        info: info.container,
        files: additions.files(),
        mounts: additions.mounts(),
        // The tasks of a default executor would inherit its restriction.
        gpus: if executor.kind == Kind::Custom {
            settings.gpus.access(&[])
        } else {
            Default::default()
        },
        image_volumes: None,
        volumes: own_volumes(&host.work_dir, resources, tasks),
    })
}

/// Gives an executor the volumes of its tasks, and takes away those that none of them has any more.
///
/// # Errors
/// A new volume needs a mount, which is made only when a container starts, or it can't be linked.
pub(crate) fn link_volumes(work_dir: &Path, update: &UpdateExecutor) -> io::Result<()> {
    let UpdateExecutor { container, agent, executor: key, before, resources, tasks } = update;
    let (before, now) =
        (own_volumes(work_dir, before, tasks), own_volumes(work_dir, resources, tasks));
    if before == now {
        return Ok(());
    }
    let mut new = now.iter().filter(|volume| !before.contains(volume));
    // Without namespaces, a read-only volume is a link at the start too.
    let has_mounts = Privileges::get() != Privileges::NoNamespaces;
    if let Some(volume) = new.clone().find(|it| has_mounts && needs_mount(it)) {
        return Err(io::Error::other(format!(
            "volume {:?}: a running executor can't be given a volume that is read-only or has an absolute path",
            volume.container_path
        )));
    }
    let sandbox = paths::run_dir(work_dir, agent, &key.framework, &key.executor, container);
    for gone in before.iter().filter(|volume| !now.contains(volume)) {
        volumes::unlink(&sandbox, gone)?;
    }
    let there = fs::metadata(&sandbox)?;
    let owner = Some((there.uid(), there.gid()));
    let access = TaskAccess { user: Some(there.uid()).filter(|uid| *uid != 0), way: Way::Path };
    new.try_for_each(|volume| {
        volumes::link(&sandbox, volume, owner)?;
        access.grant_volume(&volume.directory)
    })
}

/// Tasks with containers of their own mount their volumes themselves, so their executor gets only links.
fn own_volumes(
    work_dir: &Path,
    resources: &Resources,
    hosted: &[Arc<TaskSpec>],
) -> Vec<volumes::VolumeLink> {
    let mut all = volumes::links(work_dir, resources);
    all.retain(|it| hosted.is_empty() || !needs_mount(it));
    all
}

fn needs_mount(volume: &volumes::VolumeLink) -> bool {
    volume.container_path.is_absolute() || volume.read_only
}

#[cfg(test)]
mod tests {
    use meros_agent_core::executors::ExecutorKey;
    use meros_proto::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};
    use meros_proto::resources::{Disk, Role};
    use v1::volume::Mode;

    use super::*;

    fn volume(path: &str, mode: Mode) -> Resources {
        let place = v1::Volume {
            container_path: Some(path.to_owned()),
            mode: Some(mode.into()),
            ..v1::Volume::default()
        };
        let disk = Resources::parse("disk(db):64", &Role::star()).expect("valid");
        let info = Disk { volume: Some(place), ..Disk::persistent("v", None) };
        disk.into_iter().map(|it| it.with_disk(Some(info.clone()))).collect()
    }

    #[test]
    fn a_running_executor_gets_and_loses_links_but_nothing_that_needs_a_mount() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (agent, container) =
            (AgentId::parse("a").expect("valid"), ContainerId::parse("c").expect("valid"));
        let executor = ExecutorKey {
            framework: FrameworkId::parse("f").expect("valid"),
            executor: ExecutorId::parse("e").expect("valid"),
        };
        let sandbox = paths::run_dir(
            work.path(),
            &agent,
            &executor.framework,
            &executor.executor,
            &container,
        );
        let data = work.path().join("volumes/roles/db/v");
        [&sandbox, &data].map(fs::create_dir_all).into_iter().for_each(|it| it.expect("writable"));
        let change = |before, resources| {
            let (container, agent, executor) = (container.clone(), agent.clone(), executor.clone());
            let update =
                UpdateExecutor { container, agent, executor, before, resources, tasks: Vec::new() };
            link_volumes(work.path(), &update)
        };

        change(Resources::new(), volume("data", Mode::Rw)).expect("a link");
        assert_eq!(fs::read_link(sandbox.join("data")).expect("it is there"), data);
        change(volume("data", Mode::Rw), Resources::new()).expect("it is removed");
        change(Resources::new(), volume("/data", Mode::Rw)).expect_err("it needs a mount");
        assert_eq!(fs::read_dir(&sandbox).expect("it is there").count(), 0);

        let is_linked = change(Resources::new(), volume("data", Mode::Ro)).is_ok();
        assert_eq!(is_linked, Privileges::get() == Privileges::NoNamespaces);
        assert_eq!(sandbox.join("data").exists(), is_linked);
    }
}
