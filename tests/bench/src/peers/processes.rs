//! What the kernel knows about a phase's processes. Its `/proc` shows no others.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::work::Work;
use crate::machine;

/// The first process of each container of this app and revision.
pub(super) fn containers(work: &Work) -> Vec<u32> {
    let script = work.script();
    let is_first = |pid| field(pid, "status", "NSpid:").is_some_and(|it| it.ends_with("\t1"));
    all().filter(|pid| has_argument(*pid, &script) && is_first(*pid)).collect()
}

/// The number of network namespaces that these processes have, without the host's.
pub(super) fn own_networks(pids: &[u32]) -> usize {
    let all = pids.iter().map(|pid| namespace(*pid, "net"));
    all.filter(|it| *it != namespace(1, "net")).collect::<BTreeSet<_>>().len()
}

/// The system's proportional set size, in which a shared page counts once.
pub(super) fn memory_mb() -> f64 {
    sum_mb("Pss:")
}

/// The part of it that a host without swap can't take back. The rest is mostly pages of the programs.
pub(super) fn unreclaimable_mb() -> f64 {
    memory_mb() - sum_mb("Pss_File:")
}

fn sum_mb(name: &str) -> f64 {
    let kib = |pid| field(pid, "smaps_rollup", name)?.strip_suffix(" kB")?.parse::<f64>().ok();
    of_system().filter_map(kib).sum::<f64>() * 1024.0 / 1e6
}

/// The CPU time that the system's processes have used.
pub(super) fn cpu_time() -> Duration {
    of_system().filter_map(|pid| machine::cpu_time(pid).ok()).sum()
}

/// All but the benchmark, containers and simulated agents.
fn of_system() -> impl Iterator<Item = u32> {
    all()
        .filter(|pid| ![1, std::process::id()].contains(pid))
        .filter(|pid| namespace(*pid, "pid") == namespace(1, "pid"))
        .filter(|pid| !has_argument(*pid, "--simulate"))
}

fn all() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().to_str()?.parse().ok())
}

fn has_argument(pid: u32, argument: &str) -> bool {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split('\0').any(|it| it == argument)
}

fn namespace(pid: u32, kind: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok()
}

fn field(pid: u32, file: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()))
}
