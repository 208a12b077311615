//! Adds the sizes of volumes, the use of namespaces and the findings to a sample of usage.

use std::sync::Arc;

use meros_agent_core::view::View;
use meros_link::usage::{AgentSamples, BurstSample, NamespaceSample};
use meros_proto::ids::ContainerId;

use super::consumers;
use super::state::{Limits, MIB};

/// The leader chooses among the largest. The others are next once those have ended.
const BURSTS_MAX: usize = 256;
/// A sample's size is limited.
const VOLUMES_MAX: usize = 5_000;

impl Limits {
    /// The bytes of an outermost container without its volumes. One that isn't counted yet has 0, and is counted soon.
    pub fn disk_of(&self, container: &ContainerId) -> u64 {
        let mut state = self.lock();
        let bytes = state.counted.containers.get(container).copied();
        state.wants_count |= bytes.is_none();
        bytes.unwrap_or(0)
    }

    /// A sample with only this module's fields. Blocks.
    pub fn sample(&self, view: &View) -> AgentSamples {
        let (policy, counted) = (self.policy(), Arc::clone(&self.lock().counted));
        let mut all =
            if policy.namespaces.is_empty() { Vec::new() } else { consumers::all(view, &policy) };
        all.retain(|it| it.namespace.is_some());
        let mut memory = consumers::memory(&all, &policy);
        memory.bursts.sort_by(|a, b| b.mib.total_cmp(&a.mib));
        let namespaces = policy.namespaces.keys().map(|name| {
            let own = memory.bursts.iter().take(BURSTS_MAX);
            let own = own.filter(|it| it.task.namespace.as_ref() == Some(name));
            let bursts = own.map(|it| BurstSample {
                container: it.task.container.to_string(),
                mib: it.mib,
                priority: it.priority,
                has_volumes: it.has_volumes,
            });
            NamespaceSample {
                name: name.clone(),
                memory_mib: memory.namespaces.get(name.as_str()).copied().unwrap_or(0.0),
                disk_mib: counted.namespaces.get(name).map_or(0.0, |it| *it as f64 / MIB),
                bursts: bursts.collect(),
            }
        });
        let findings = self.lock().recent_findings();
        AgentSamples {
            namespaces: namespaces.collect(),
            volumes: counted.volumes.iter().take(VOLUMES_MAX).cloned().collect(),
            findings: [findings, counted.shortages.clone()].concat(),
            filling_disks: counted.filling_disks.clone(),
            ..AgentSamples::default()
        }
    }
}
