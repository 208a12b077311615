//! What containers may use, from their requests and limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_agent_core::task::TaskSpec;
use meros_proto::containers::Limits;
use meros_proto::resources::{Resources, Scalar};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::executor::settings::Overhead;

/// `resources` include those of `tasks`. A task without a limit counts with its request.
pub(crate) fn of_executor(
    resources: &Resources,
    tasks: &[Arc<TaskSpec>],
    cfs_quota: bool,
) -> Limits {
    let mut sums = BTreeMap::<String, v1::value::Scalar>::new();
    for task in tasks {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
        for (name, limit) in info.limits {
            let request = if name == "cpus" { Resources::cpus } else { Resources::mem };
            let sum =
                sums.entry(name).or_default().value.get_or_insert(request(resources).as_f64());
            *sum += limit.value() - request(&task.resources).as_f64();
        }
    }
    of_task(resources, &sums, Overhead::ZERO, cfs_quota)
}

/// Requests, or the limits above them that the task names; and the allowance on top.
///
/// A request for CPUs is a ceiling only with `cfs_quota`, a limit of CPUs always is (`--cgroups_enable_cfs` of Mesos).
pub(crate) fn of_task(
    requested: &Resources,
    limits: &BTreeMap<String, v1::value::Scalar>,
    overhead: Overhead,
    cfs_quota: bool,
) -> Limits {
    let asked = |requested: Scalar, allowance: Scalar| {
        (requested != Scalar::ZERO).then(|| requested.as_f64() + allowance.as_f64())
    };
    // The sum stays infinite if the limit is.
    let named = |name: &str, allowance: Scalar| {
        limits.get(name).map(|limit| limit.value() + allowance.as_f64())
    };
    let cpus = asked(requested.cpus(), overhead.cpus);
    let mem = named("mem", overhead.mem).or_else(|| asked(requested.mem(), overhead.mem));
    // A cast of a float saturates.
    let bytes = |megabytes: f64| (megabytes * 1_048_576.0) as u64;
    let disk = requested.disk().as_f64() - requested.persistent_volumes().disk().as_f64();
    Limits {
        cpus,
        cpus_max: named("cpus", overhead.cpus).or(cpus.filter(|_| cfs_quota)),
        cpus_are_revocable: !requested.revocable().cpus().is_zero(),
        mem_bytes: mem.filter(|megabytes| megabytes.is_finite()).map(bytes),
        mem_soft_bytes: asked(requested.mem(), overhead.mem)
            .filter(|it| Some(*it) != mem)
            .map(bytes),
        disk_bytes: (disk > 0.0).then(|| bytes(disk)),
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
        of_task(&requested, &task.limits, overhead, cfs_quota)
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
