//! Keeps work without GPUs from using up the CPUs and memory that a host's free GPUs need.
//!
//! Marathon and the batch framework each count only their own tasks, and the master's holds don't
//! apply this rule.

use std::collections::BTreeMap;

use meros_proto::resources::{Resources, Scalar};

/// Each free GPU keeps this part of its equal share of the host.
pub const KEPT_FOR_GPUS: f64 = 0.5;

/// Whether an app or job with these labels may take any room beside GPUs.
pub fn ignores_gpus(labels: &BTreeMap<String, String>) -> bool {
    labels.get("GPU_SCHEDULING_BEHAVIOR").is_some_and(|it| it == "unrestricted")
}

/// Whether a framework whose tasks use so many CPUs and MiB on an agent with `total` leaves too little for its free GPUs.
///
/// What is free of those can't be told from an offer, which a quota may have cut.
pub fn strands_gpus(total: &Resources, free_gpus: Scalar, [cpus, mem]: [f64; 2]) -> bool {
    if free_gpus.is_zero() || total.gpus().is_zero() {
        return false;
    }
    let usable = 1.0 - KEPT_FOR_GPUS * free_gpus.as_f64() / total.gpus().as_f64();
    // Resources have three decimals.
    let exceeds = |used: f64, total: Scalar| used - total.as_f64() * usable > 1e-4;
    exceeds(cpus, total.cpus()) || exceeds(mem, total.mem())
}

#[cfg(test)]
mod tests {
    use meros_proto::resources::Role;

    use super::*;

    #[test]
    fn each_free_gpu_keeps_half_of_its_share() {
        let total = Resources::parse("cpus:16;mem:1600;gpus:4", &Role::star()).unwrap();
        for (free, used, strands) in [
            (4.0, [8.0, 800.0], false),
            (4.0, [8.5, 1.0], true),
            (4.0, [1.0, 801.0], true),
            (1.0, [14.0, 1400.0], false),
            (0.0, [16.0, 1600.0], false),
        ] {
            assert_eq!(
                strands_gpus(&total, Scalar::from_f64(free).unwrap(), used),
                strands,
                "{free} {used:?}"
            );
        }
    }
}
