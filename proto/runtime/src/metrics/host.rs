//! Metrics of the role's host, under the keys `system/*` as in Mesos.

use super::{Kind, Metric};

pub(super) const METRICS: &[Metric] = &[
    Metric::new("system/cpus_total", Kind::Gauge, "CPUs of the host."),
    Metric::new("system/load_1min", Kind::Gauge, "Load of the host over a minute."),
    Metric::new("system/load_5min", Kind::Gauge, "Load of the host over 5 minutes."),
    Metric::new("system/load_15min", Kind::Gauge, "Load of the host over 15 minutes."),
    Metric::new("system/mem_total_bytes", Kind::Gauge, "Memory of the host."),
    Metric::new("system/mem_free_bytes", Kind::Gauge, "Free memory of the host."),
];

/// The current values by key.
pub fn host() -> Vec<(String, f64)> {
    let info = rustix::system::sysinfo();
    // In units of 1/65536.
    let load = |load: u64| load as f64 / f64::from(1 << 16);
    let bytes = |units: u64| units as f64 * f64::from(info.mem_unit.max(1));
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    [
        ("system/cpus_total", cpus as f64),
        ("system/load_1min", load(info.loads[0])),
        ("system/load_5min", load(info.loads[1])),
        ("system/load_15min", load(info.loads[2])),
        ("system/mem_total_bytes", bytes(info.totalram)),
        ("system/mem_free_bytes", bytes(info.freeram)),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .to_vec()
}

/// The same under the older names of `/system/stats.json`.
pub fn system_stats() -> serde_json::Value {
    let older = |key: String| key.trim_start_matches("system/").replace("load_", "avg_load_");
    host().into_iter().map(|(key, value)| (older(key), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hosts_metrics_are_those_with_a_description() {
        let reported: Vec<String> = host().into_iter().map(|(key, _)| key).collect();
        let explained: Vec<&str> = METRICS.iter().map(|metric| metric.key).collect();
        assert_eq!(reported, explained);
        let of = |wanted: &str| host().into_iter().find(|(key, _)| key == wanted);
        let (total, free) = (of("system/mem_total_bytes"), of("system/mem_free_bytes"));
        assert!(total.map(|(_, value)| value) >= free.map(|(_, value)| value));
    }
}
