//! Keeps work without GPUs from using up the CPUs and memory that a host's free GPUs need.

use std::collections::BTreeMap;

use meros_proto::resources::Resources;

/// Each free GPU keeps this part of its equal share of the host.
const KEPT: f64 = 0.5;

/// Whether an app or job with these labels may take any room beside GPUs.
pub fn ignores_gpus(labels: &BTreeMap<String, String>) -> bool {
    labels.get("GPU_SCHEDULING_BEHAVIOR").is_some_and(|it| it == "unrestricted")
}

/// Whether a task without GPUs would leave too little of what is `free` on an agent with `total`.
pub fn strands_gpus(total: &Resources, free: &Resources, cpus: f64, mem: f64) -> bool {
    if free.gpus().is_zero() || total.gpus().is_zero() {
        return false;
    }
    let kept = KEPT * free.gpus().as_f64() / total.gpus().as_f64();
    [(free.cpus(), total.cpus(), cpus), (free.mem(), total.mem(), mem)]
        .into_iter()
        .any(|(free, total, taken)| free.as_f64() - taken < total.as_f64() * kept)
}

#[cfg(test)]
mod tests {
    use meros_proto::resources::Role;

    use super::*;

    #[test]
    fn each_free_gpu_keeps_half_of_its_share() {
        let parse = |text| Resources::parse(text, &Role::star()).unwrap();
        let total = parse("cpus:16;mem:1600;gpus:4");
        for (free, cpus, mem, strands) in [
            ("cpus:16;mem:1600;gpus:4", 8.0, 800.0, false),
            ("cpus:16;mem:1600;gpus:4", 8.5, 1.0, true),
            ("cpus:16;mem:1600;gpus:4", 1.0, 801.0, true),
            ("cpus:6;mem:900;gpus:1", 4.0, 700.0, false),
            ("cpus:6;mem:900", 6.0, 900.0, false),
        ] {
            assert_eq!(
                strands_gpus(&total, &parse(free), cpus, mem),
                strands,
                "{free} {cpus} {mem}"
            );
        }
    }
}
