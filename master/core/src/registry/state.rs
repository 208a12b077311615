//! The registry's state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::{AgentId, ClusterId, FrameworkId};
use meros_proto::resources::Role;
use meros_proto::time::Timestamp;

use crate::registry::field::field_struct;
use crate::registry::ops::Location;
use crate::registry::timestamped_map::TimestampedMap;
use crate::registry::{
    Activity, AdmittedAgent, Holders, Maintenance, Op, PriorityClass, Quota, Rejected, Trust,
};

/// The cluster version of this release: it increases when operations are added or change their
/// effect, and when any role stores a new format.
pub const VERSION: u32 = ClusterVersion::LATEST.0;

/// The registry's state. Only [`State::apply`] changes a running one. The same operations always lead to equal
/// states.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct State {
    pub(super) cluster: Option<Cluster>,
    /// The next number for a framework id.
    pub(super) framework_ids: u64,
    /// The next number for an agent id.
    pub(super) agent_ids: u64,
    pub(super) admitted: BTreeMap<AgentId, AdmittedAgent>,
    pub(super) unreachable: TimestampedMap<AgentId, Activity>,
    pub(super) gone: TimestampedMap<AgentId, ()>,
    pub(super) removed_frameworks: TimestampedMap<FrameworkId, ()>,
    pub(super) weights: BTreeMap<Role, f64>,
    pub(super) quotas: BTreeMap<Role, Quota>,
    pub(super) maintenance: Maintenance,
    /// Shared with the code that checks certificates.
    pub(super) trust: Option<Arc<Trust>>,
    pub(super) labels: BTreeMap<AgentId, BTreeMap<String, String>>,
    pub(super) priority_classes: BTreeMap<String, PriorityClass>,
    pub(super) holders: Holders,
    pub(super) recovery_key: Option<Bytes>,
    pub(super) locations: BTreeMap<AgentId, Location>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    pub id: ClusterId,
    /// Its [`ClusterVersion`]. Newer operations can't be proposed yet.
    pub version: u32,
    pub created: Timestamp,
}

field_struct!(Cluster { id, version, created });

impl State {
    /// Applies an operation, or rejects it without changes.
    ///
    /// # Errors
    /// [`Rejected`], if it isn't valid.
    pub fn apply(&mut self, op: &Op) -> Result<(), Rejected> {
        op.check(self)?;
        op.apply_checked(self);
        Ok(())
    }

    /// The labels of an agent, if it has any.
    pub fn labels(&self, agent: &AgentId) -> Option<&BTreeMap<String, String>> {
        self.labels.get(agent)
    }

    /// Where an agent with a certificate was last.
    pub fn location(&self, agent: &AgentId) -> Option<&Location> {
        self.locations.get(agent)
    }

    /// The state after applying these operations to an empty one.
    ///
    /// # Errors
    /// [`Rejected`] for the first invalid one.
    pub fn fold<'a>(ops: impl IntoIterator<Item = &'a Op>) -> Result<Self, Rejected> {
        let mut state = Self::default();
        ops.into_iter().try_for_each(|op| state.apply(op))?;
        Ok(state)
    }

    /// Skips all ids that may have been handed out between this state and `now`: a million, and a
    /// hundred for each second of the cluster's age. Restoring the same state again later therefore
    /// skips the ids of the first restore, too.
    pub fn skip_lost_ids(&mut self, now: Timestamp) {
        let Some(cluster) = &self.cluster else { return };
        let skipped = 1_000_000 + now.as_millis().saturating_sub(cluster.created.as_millis()) / 10;
        self.framework_ids = self.framework_ids.saturating_add(skipped);
        self.agent_ids = self.agent_ids.saturating_add(skipped);
    }

    /// Grows with each [`State::skip_lost_ids`], and otherwise only once for a million agents.
    pub fn loss_mark(&self) -> u64 {
        self.agent_ids / 1_000_000
    }

    /// `None` until the cluster is created.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// Agents that may register, or are registered.
    pub fn admitted(&self) -> &BTreeMap<AgentId, AdmittedAgent> {
        &self.admitted
    }

    /// Unreachable agents, with the time since when they are.
    pub fn unreachable(&self) -> impl ExactSizeIterator<Item = (&AgentId, Timestamp)> {
        self.unreachable.iter()
    }

    /// Since when an agent has been unreachable, if it is.
    pub fn unreachable_since(&self, agent: &AgentId) -> Option<Timestamp> {
        self.unreachable.get(agent).map(|(since, _)| *since)
    }

    /// Agents that were marked gone, with the time of that.
    pub fn gone(&self) -> impl ExactSizeIterator<Item = (&AgentId, Timestamp)> {
        self.gone.iter()
    }

    pub fn is_gone(&self, agent: &AgentId) -> bool {
        self.gone.get(agent).is_some()
    }

    /// The activity of an agent; `None`: it is neither admitted nor unreachable.
    pub fn activity(&self, agent: &AgentId) -> Option<Activity> {
        let admitted = self.admitted.get(agent).map(|agent| agent.activity);
        admitted.or_else(|| self.unreachable.get(agent).map(|(_, activity)| *activity))
    }

    /// Whether the framework was removed.
    pub fn is_removed(&self, framework: &FrameworkId) -> bool {
        self.removed_frameworks.get(framework).is_some()
    }

    pub fn weights(&self) -> &BTreeMap<Role, f64> {
        &self.weights
    }

    pub fn quotas(&self) -> &BTreeMap<Role, Quota> {
        &self.quotas
    }

    /// By name.
    pub fn priority_classes(&self) -> &BTreeMap<String, PriorityClass> {
        &self.priority_classes
    }

    /// The maintenance schedule, and the machines that are down.
    pub fn maintenance(&self) -> &Maintenance {
        &self.maintenance
    }

    /// The certificate authority; `None`: cluster members don't use certificates.
    pub fn trust(&self) -> Option<&Arc<Trust>> {
        self.trust.as_ref()
    }

    /// The certificates of agents.
    pub fn holders(&self) -> &Holders {
        &self.holders
    }

    /// The public key to which backups are encrypted.
    pub fn recovery_key(&self) -> Option<&Bytes> {
        self.recovery_key.as_ref()
    }

    /// The number of entries, as a measure of a snapshot's size.
    pub fn entries(&self) -> usize {
        self.admitted.len()
            + self.unreachable.len()
            + self.gone.len()
            + self.removed_frameworks.len()
            + self.weights.len()
            + self.quotas.len()
            + self.priority_classes.len()
            + self.maintenance.len()
    }

    pub(super) fn activity_mut(&mut self, agent: &AgentId) -> Option<&mut Activity> {
        match self.admitted.get_mut(agent) {
            Some(admitted) => Some(&mut admitted.activity),
            None => self.unreachable.get_mut(agent),
        }
    }
}
