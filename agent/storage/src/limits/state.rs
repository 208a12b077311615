//! What the parts of this module share: the leader's policy, the last count, and what was found.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{fs, io};

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::work_dir;
use meros_agent_core::Input;
use meros_agent_core::limits::Eviction;
use meros_link::usage::{FillingDisk, Finding, Policy, VolumeSample};
use meros_proto::ids::ContainerId;
use meros_runtime::private;
use meros_runtime::sync::lock;
use tracing::{info, warn};

use super::admission::Gates;
use super::consumers::Consumer;
use super::spared::Spared;

/// Between two looks at the host while limits are enforced. A look reads a few small files of the kernel.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long `meros status` shows an eviction.
const FINDING_KEPT: Duration = Duration::from_secs(600);
const FINDINGS_MAX: usize = 32;
pub(super) const MIB: f64 = 1_048_576.0;

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Limits(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) policy: Arc<Policy>,
    /// This file exists while the policy enforces, so that a restarted agent knows that before it has a master.
    marker: Option<PathBuf>,
    pub(super) spared: Spared,
    /// The leader's orders that have yet to be carried out.
    pub(super) orders: Vec<meros_link::usage::Eviction>,
    pub(super) counted: Arc<Counted>,
    /// A container is missing in the last count.
    pub(super) wants_count: bool,
    /// By app, or else by task.
    pub(super) findings: BTreeMap<String, (Instant, Finding)>,
    pub(super) gates: Gates,
}

/// The sums of a count of the disk.
#[derive(Debug, Default)]
pub(super) struct Counted {
    /// The bytes of each outermost container, without volumes.
    pub(super) containers: HashMap<ContainerId, u64>,
    pub(super) namespaces: BTreeMap<String, u64>,
    pub(super) volumes: Vec<VolumeSample>,
    /// The largest directory of each disk that is short.
    pub(super) shortages: Vec<Finding>,
    pub(super) filling_disks: Vec<FillingDisk>,
}

impl Limits {
    /// Reads whether the last agent has enforced limits. Blocks.
    pub fn recover(&self, work_dir: &Path) {
        let (marker, mut state) = (work_dir.join(work_dir::ENFORCES_QUOTAS), self.lock());
        state.policy = Arc::new(Policy { enforce: marker.exists(), ..Policy::default() });
        state.marker = Some(marker);
        state.spared = Spared::recover(work_dir);
    }

    /// Takes the leader's next policy.
    pub fn follow(&self, mut policy: Policy) {
        let mut state = self.lock();
        let (enforces, has_changed) = (policy.enforce, policy.enforce != state.policy.enforce);
        let finalizes = state.policy.enforces_by_default == Some(false)
            && policy.enforces_by_default == Some(true);
        if !enforces {
            state.spared.update(std::iter::empty());
        } else if has_changed && finalizes {
            state.spared.take_all();
            state.wants_count = true;
        }
        state.orders = std::mem::take(&mut policy.evictions);
        state.policy = Arc::new(policy);
        let Some(marker) = state.marker.clone().filter(|_| has_changed) else { return };
        drop(state);
        info!(enforces, "the enforcement of quotas has changed");
        match if enforces { private::write(&marker, "") } else { fs::remove_file(&marker) } {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(%error, "could not record whether quotas are enforced");
            }
            _ => {}
        }
    }

    /// Forgets what namespaces use on other hosts, since no leader will say when that shrinks.
    pub fn lose_leader(&self) {
        for namespace in Arc::make_mut(&mut self.lock().policy).namespaces.values_mut() {
            (namespace.disk_elsewhere_mib, namespace.memory_elsewhere_mib) = (0.0, 0.0);
        }
    }

    /// Whether the leader has said that output is rotated without a flag.
    pub fn rotates_by_default(&self) -> bool {
        self.lock().policy.rotates_by_default
    }

    /// Whether the leader has named this namespace as one that has something here.
    pub(crate) fn knows_namespace(&self, name: &str) -> bool {
        self.lock().policy.namespaces.contains_key(name)
    }

    /// Whether an outermost container is ended if it is above a limit.
    pub(super) fn enforces_on(&self, container: &ContainerId) -> bool {
        let state = self.lock();
        state.policy.enforce && !state.spared.has(container)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    pub(super) fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.lock().policy)
    }

    /// Waits until the next look at the host. An agent that only warns needs no haste.
    pub(super) async fn pause(&self, interval: Duration) {
        let most = if self.policy().enforce { LOOK_INTERVAL } else { 8 * LOOK_INTERVAL };
        tokio::time::sleep(interval.min(most)).await;
    }

    /// Ends a container if limits are enforced on it, and notes the finding in any case. `is_pressure`: other tasks of the
    /// host are in danger.
    pub(super) async fn evict(
        &self,
        core: &Mailbox,
        consumer: &Consumer,
        eviction: Eviction,
        is_pressure: bool,
    ) {
        let is_evicted = self.enforces_on(&consumer.container);
        let finding = Finding {
            namespace: consumer.namespace.clone().unwrap_or_default(),
            subject: consumer.title.clone(),
            detail: eviction.detail.clone(),
            is_evicted,
            is_pressure,
        };
        self.lock().note(finding);
        if is_evicted {
            // It fails when the agent stops.
            let _ = core.send(Input::OverLimit(consumer.container.clone(), eviction)).await;
        }
    }
}

impl State {
    pub(super) fn note(&mut self, finding: Finding) {
        self.findings.insert(finding.subject.clone(), (Instant::now(), finding));
        if self.findings.len() > FINDINGS_MAX {
            let oldest = self.findings.values().map(|it| it.0).min();
            self.findings.retain(|_, it| Some(it.0) != oldest);
        }
    }

    pub(super) fn recent_findings(&mut self) -> Vec<Finding> {
        let enforces = self.policy.enforce && self.spared.is_empty();
        self.findings.retain(|_, (at, finding)| {
            at.elapsed() < FINDING_KEPT && (finding.is_evicted || !enforces)
        });
        self.findings.values().map(|it| it.1.clone()).collect()
    }
}

/// Rounded up, for messages.
pub(super) fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

/// A cast of a float saturates.
pub(super) fn bytes(mib: f64) -> u64 {
    (mib * MIB) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_agent_enforces_before_it_has_a_master() {
        let work_dir = tempfile::tempdir().expect("a temporary directory");
        let restarted = |work_dir: &Path| {
            let limits = Limits::default();
            limits.recover(work_dir);
            limits
        };
        for enforce in [true, false] {
            restarted(work_dir.path()).follow(Policy { enforce, ..Policy::default() });
            assert_eq!(restarted(work_dir.path()).policy().enforce, enforce);
        }
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.4.0");
        assert!(restarted(&sample).policy().enforce);
    }

    #[test]
    fn finalizing_spares_the_containers_that_run_and_an_admins_order_does_not() {
        let [old, new] = ["old", "new"].map(|id| ContainerId::parse(id).expect("an id"));
        for (was_finalized, spares) in [(Some(false), true), (Some(true), false), (None, false)] {
            let work_dir = tempfile::tempdir().expect("a temporary directory");
            let limits = Limits::default();
            limits.recover(work_dir.path());
            limits.follow(Policy { enforces_by_default: was_finalized, ..Policy::default() });
            let policy =
                Policy { enforce: true, enforces_by_default: Some(true), ..Policy::default() };
            limits.follow(policy);
            limits.lock().spared.update([old.clone()].into_iter());

            let restarted = Limits::default();
            restarted.recover(work_dir.path());
            restarted.lock().spared.update([old.clone(), new.clone()].into_iter());
            assert_eq!([&old, &new].map(|id| restarted.enforces_on(id)), [!spares, true]);

            restarted.lock().spared.update([new.clone()].into_iter());
            assert!(!work_dir.path().join(work_dir::SPARED_CONTAINERS).exists());
        }
    }

    #[test]
    fn the_stored_sample_spares_its_container() {
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.5.0");
        let id = ContainerId::parse("5d0c1a52-7c1e-4b0e-9f43-2f6a8f1b9e77").expect("an id");
        assert!(Spared::recover(&sample).has(&id));
    }
}
