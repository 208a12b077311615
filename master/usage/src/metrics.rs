//! The last round of samples, for Prometheus.

use std::collections::HashMap;
use std::sync::Arc;

use meros_runtime::metrics::{Metric, Samples};
use meros_runtime::sync::lock;

use super::handle::Usage;
use super::rights::Rights;

const MIB: f64 = 1_048_576.0;

const APP_CPUS: Metric =
    Metric::gauge("meros_app_cpus_used", "CPUs that the tasks of an app or job use.");
const APP_CPUS_ALLOCATED: Metric =
    Metric::gauge("meros_app_cpus_allocated", "CPUs that they have asked for.");
const APP_MEMORY: Metric =
    Metric::gauge("meros_app_memory_used_bytes", "Memory that the tasks of an app or job use.");
const APP_MEMORY_ALLOCATED: Metric =
    Metric::gauge("meros_app_memory_allocated_bytes", "Memory that they have asked for.");
const APP_REQUESTS: Metric =
    Metric::gauge("meros_app_requests_per_second", "Requests for an app at all gateways.");
const APP_ERRORS: Metric =
    Metric::gauge("meros_app_errors_per_second", "Those of them that have failed.");
const NAMESPACE_MEMORY: Metric = Metric::gauge(
    "meros_namespace_memory_used_bytes",
    "Memory that counts toward a namespace's quota.",
);
const NAMESPACE_DISK: Metric = Metric::gauge(
    "meros_namespace_disk_used_bytes",
    "Disk space that counts toward a namespace's quota.",
);
const VOLUME_DISK: Metric =
    Metric::gauge("meros_volume_used_bytes", "Disk space that a volume takes.");
const HOST_CPUS: Metric =
    Metric::gauge("meros_host_cpus_used", "CPUs that all processes of a host use.");
const HOST_CPUS_ALLOCATED: Metric =
    Metric::gauge("meros_host_cpus_allocated", "CPUs that a host's tasks have asked for.");
const HOST_MEMORY: Metric =
    Metric::gauge("meros_host_memory_used_bytes", "Memory that all processes of a host use.");
const HOST_MEMORY_ALLOCATED: Metric = Metric::gauge(
    "meros_host_memory_allocated_bytes",
    "Memory that a host's tasks have asked for.",
);

impl Usage {
    /// Adds the use of the namespaces that `rights` cover, and of `hosts`, which are names by their agents' ids.
    pub fn add_metrics(&self, samples: &mut Samples, rights: &Rights, hosts: &HashMap<&str, &str>) {
        let round = Arc::clone(&lock(&self.last_round));
        for (app, seen) in round.apps.iter().filter(|it| rights.sees_all_in(&it.0.namespace)) {
            let labels = &[
                ("namespace", &*app.namespace),
                ("framework", &app.framework),
                ("app", &app.name),
            ];
            let [cpus, memory] = seen.tasks.used();
            samples.add(APP_CPUS, labels, cpus);
            samples.add(APP_CPUS_ALLOCATED, labels, seen.allocated.cpus);
            samples.add(APP_MEMORY, labels, memory.map(|it| it * MIB));
            samples.add(APP_MEMORY_ALLOCATED, labels, seen.allocated.mem * MIB);
            if let Some((requests, seconds)) = seen.requests.zip(round.traffic_secs) {
                samples.add(APP_REQUESTS, labels, requests.arrivals as f64 / seconds);
                samples.add(APP_ERRORS, labels, requests.errors as f64 / seconds);
            }
        }
        for (agent, seen) in &round.agents {
            let Some(host) = hosts.get(agent.as_str()) else { continue };
            let (labels, [cpus, memory]) = (&[("host", *host), ("agent", agent)], seen.host);
            samples.add(HOST_CPUS, labels, cpus.map(f64::from));
            samples.add(HOST_CPUS_ALLOCATED, labels, seen.allocated.cpus);
            samples.add(HOST_MEMORY, labels, memory.map(|it| f64::from(it) * MIB));
            samples.add(HOST_MEMORY_ALLOCATED, labels, seen.allocated.mem * MIB);
        }
        let quotas = self.last_quotas();
        for it in quotas.namespaces.iter().filter(|it| rights.sees_all_in(&it.name)) {
            samples.add(NAMESPACE_MEMORY, &[("namespace", &it.name)], it.mem * MIB);
            samples.add(NAMESPACE_DISK, &[("namespace", &it.name)], it.disk * MIB);
        }
        for it in quotas.volumes.iter().filter(|it| rights.sees_all_in(&it.namespace)) {
            samples.add(
                VOLUME_DISK,
                &[("namespace", &it.namespace), ("volume", &it.name)],
                it.disk * MIB,
            );
        }
    }
}
