//! The model and the memory of GPUs, which CDI files don't have. Blocks.
//!
//! The facts describe a whole card, also where each of its MIG slices counts as a GPU.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::Gpu;

/// The model, and the memory in MiB.
type Facts = (String, u64);

/// Of different GPUs, those of the smallest.
pub(super) fn attributes(gpus: &[Gpu]) -> Vec<String> {
    let has_nvidia = gpus.iter().any(|it| it.name.starts_with("nvidia.com/"));
    let of_nvidia = has_nvidia.then(from_nvidia_smi).flatten().unwrap_or_default();
    let all = of_nvidia.into_iter().chain(gpus.iter().filter_map(from_sysfs));
    let Some((model, memory)) = all.min_by_key(|it| it.1) else { return Vec::new() };
    let words = model.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let model = Vec::from_iter(words).join("-");
    let model = (!model.is_empty()).then(|| format!("gpu_model:{model}"));
    model.into_iter().chain([format!("gpu_memory:{memory}")]).collect()
}

fn from_nvidia_smi() -> Option<Vec<Facts>> {
    let query =
        ["20", "nvidia-smi", "--query-gpu=name,memory.total", "--format=csv,noheader,nounits"];
    // It hangs with a broken driver.
    let output = Command::new("timeout").args(query).output().ok()?;
    let facts = |line: &str| {
        let (model, memory) = line.rsplit_once(',')?;
        Some((model.to_owned(), memory.trim().parse().ok()?))
    };
    Some(String::from_utf8_lossy(&output.stdout).lines().filter_map(facts).collect())
}

/// AMD's driver has these files for each device in `/dev/dri`.
fn from_sysfs(gpu: &Gpu) -> Option<Facts> {
    gpu.edits.device_nodes.iter().find_map(|node| {
        let folder = Path::new("/sys/class/drm").join(node.on_host().file_name()?).join("device");
        let bytes: u64 =
            fs::read_to_string(folder.join("mem_info_vram_total")).ok()?.trim().parse().ok()?;
        Some((fs::read_to_string(folder.join("product_name")).unwrap_or_default(), bytes >> 20))
    })
}
