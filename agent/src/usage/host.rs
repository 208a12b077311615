//! What all processes of the host use.

use std::fs;
use std::time::Instant;

use meros_agent_base::kernel_text::number;

use super::meter::Reading;

/// `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn read() -> Option<Reading> {
    parse(&fs::read_to_string("/proc/stat").ok()?, &fs::read_to_string("/proc/meminfo").ok()?)
}

fn parse(stat: &str, meminfo: &str) -> Option<Reading> {
    // User, nice, system, and both kinds of interrupts.
    let ticks: Option<u64> = [0, 1, 2, 5, 6].into_iter().map(|at| number(stat, "cpu", at)).sum();
    let [total, available] = ["MemTotal:", "MemAvailable:"].map(|name| number(meminfo, name, 0));
    Some(Reading {
        at: Instant::now(),
        cpu_secs: ticks? as f64 / TICKS_PER_SECOND,
        memory_bytes: total?.saturating_sub(available?) << 10,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_available_memory_are_not_used() {
        let stat = "cpu  100 20 30 9000 700 40 10 500 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n";
        let meminfo = "MemTotal:  4096 kB\nMemFree:  10 kB\nMemAvailable:  3072 kB\n";
        let host = parse(stat, meminfo).expect("both are complete");
        assert_eq!((host.cpu_secs, host.memory_bytes), (2.0, 1 << 20));
        assert!(parse(stat, "").is_none());
    }
}
