//! What the container of a command is given: command, environment, limits.
//!
//! In Mesos a process, the command executor, ran the command; here the launcher does, and the
//! variables that the executor would have handed down are set directly.

use meros_agent_core::effect::Launch;
use meros_proto::containers::{Limits, RuntimeKind};
use meros_proto::resources::{Resources, Scalar};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use super::container_volumes;
use super::environment::{self, LaunchContext};
use super::id::executor_of;
use crate::config::{LaunchSettings, Overhead};
use crate::containerizer::LaunchSpec;
use crate::host::Host;
use crate::sandbox::{paths, volumes};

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
    let task: v1::TaskInfo =
        wire::decode(Encoding::Protobuf, &launch.task.encoded).map_err(text)?;
    let framework: v1::FrameworkInfo =
        wire::decode(Encoding::Protobuf, &launch.framework.encoded).map_err(text)?;
    let command = task.command.clone().unwrap_or_default();
    let (key, executor) = (&launch.task.key, executor_of(&launch.task));
    let outermost = launch.container.root();
    let outer =
        paths::run_dir(&host.work_dir, &launch.agent, &key.framework, &executor, &outermost);
    let sandbox = match outermost == launch.container {
        true => outer.clone(),
        false => paths::nested_dir(&outer, &launch.container),
    };
    let context = LaunchContext {
        agent: &launch.agent,
        framework: &key.framework,
        info: &framework,
        executor: &executor,
        resources: &launch.task.resources,
        shutdown_grace: settings.shutdown_grace,
    };
    let (volumes, mounts) = match launch.task.needs.runtime {
        RuntimeKind::Mesos => {
            let (links, mounts) =
                container_volumes::of(task.container.as_deref(), &sandbox, &outer)?;
            ([volumes::links(&host.work_dir, &launch.task.resources), links].concat(), mounts)
        }
        // Others mount them.
        RuntimeKind::Docker => Default::default(),
    };
    let overhead = match launch.task.needs.runtime {
        RuntimeKind::Mesos => settings.overhead,
        // In Mesos, the executor of such a task runs beside its container, not in it.
        RuntimeKind::Docker => Overhead::ZERO,
    };
    let mut env = environment::base(host, settings, &context, &sandbox);
    env.extend(environment::of_command(&command));
    Ok(LaunchSpec {
        container: launch.container.clone(),
        user: settings.user_of(&command, &framework),
        env,
        volumes,
        limits: limits(&launch.task.resources, &task, overhead, settings.cfs_quota),
        command,
        sandbox,
        mounts,
        info: task.container,
    })
}

/// Requests, or the limits above them that the task names; and the allowance on top.
///
/// A request for CPUs is a ceiling only with `cfs_quota`, a limit of CPUs always is (`--cgroups_enable_cfs` of Mesos).
fn limits(
    requested: &Resources,
    task: &v1::TaskInfo,
    overhead: Overhead,
    cfs_quota: bool,
) -> Limits {
    let asked = |requested: Scalar, allowance: Scalar| {
        (requested != Scalar::ZERO).then(|| requested.as_f64() + allowance.as_f64())
    };
    // The sum stays infinite if the limit is.
    let named = |name: &str, allowance: Scalar| {
        task.limits.get(name).map(|limit| limit.value() + allowance.as_f64())
    };
    let cpus = asked(requested.cpus(), overhead.cpus);
    let mem = named("mem", overhead.mem).or_else(|| asked(requested.mem(), overhead.mem));
    Limits {
        cpus,
        cpus_max: named("cpus", overhead.cpus).or(cpus.filter(|_| cfs_quota)),
        cpus_are_revocable: !requested.revocable().cpus().is_zero(),
        // A cast of a float saturates.
        mem_bytes: mem
            .filter(|megabytes| megabytes.is_finite())
            .map(|megabytes| (megabytes * 1_048_576.0) as u64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits_of(resources: &str, limits: &[(&str, f64)], cfs_quota: bool) -> Limits {
        let requested = Resources::parse(resources, &meros_proto::resources::Role::star())
            .expect("valid resources");
        let limits = limits
            .iter()
            .map(|(name, value)| ((*name).to_owned(), v1::value::Scalar { value: Some(*value) }));
        let task = v1::TaskInfo { limits: limits.collect(), ..v1::TaskInfo::default() };
        let scalar = |value| Scalar::from_f64(value).expect("a number");
        let overhead = Overhead { cpus: scalar(0.1), mem: scalar(32.0) };
        super::limits(&requested, &task, overhead, cfs_quota)
    }

    #[test]
    fn a_task_may_use_what_it_asked_for_and_what_its_executor_would_have_used() {
        const MB: u64 = 1 << 20;
        const NONE: f64 = f64::INFINITY;
        for (resources, limits, cpus, mem) in [
            ("cpus:1;mem:64", &[][..], Some(1.1), Some(96 * MB)),
            ("cpus:1;mem:64", &[("mem", 128.0)], Some(1.1), Some(160 * MB)),
            ("cpus:1;mem:64", &[("mem", NONE), ("cpus", NONE)], Some(1.1), None),
            ("disk:5", &[], None, None),
        ] {
            let found = limits_of(resources, limits, false);
            assert_eq!((found.cpus, found.mem_bytes), (cpus, mem), "{resources} {limits:?}");
        }
    }

    #[test]
    fn cpus_have_a_ceiling_if_the_task_names_one_or_the_agent_sets_one() {
        const NONE: f64 = f64::INFINITY;
        for (resources, limits, cfs_quota, cpus_max) in [
            ("cpus:1", &[][..], false, None),
            ("cpus:1", &[], true, Some(1.1)),
            ("cpus:1", &[("cpus", 2.0)], false, Some(2.1)),
            ("cpus:1", &[("cpus", 2.0)], true, Some(2.1)),
            ("cpus:1", &[("cpus", NONE)], true, Some(NONE)),
            ("mem:64", &[], true, None),
        ] {
            let found = limits_of(resources, limits, cfs_quota).cpus_max;
            assert_eq!(found, cpus_max, "{resources} {limits:?} {cfs_quota}");
        }
    }
}
