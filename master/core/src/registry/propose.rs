//! The registry in the master's core: the state, and how operations are proposed.

use std::ops::Range;

use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::{AgentId, ClusterId, FrameworkId, MasterId};
use meros_proto::record::Record as _;
use meros_proto::time::Now;

use crate::Out;
use crate::registry::ops::{
    AgentIdsTaken, ClusterCreated, ClusterVersionRaised, FrameworkIdsTaken,
};
use crate::registry::{Op, Rejected, State, VERSION};

/// How many numbers for ids one operation allocates.
const ID_BLOCK: u32 = 1_000;

/// The registry's state, and the numbers for ids that *this* master has allocated but not used yet.
/// Those are lost when it stops, so that no number is used twice.
#[derive(Debug)]
pub(crate) struct Registry {
    state: State,
    framework_ids: Range<u64>,
    agent_ids: Range<u64>,
}

impl Registry {
    pub(crate) fn new(state: State) -> Self {
        Self { state, framework_ids: 0..0, agent_ids: 0..0 }
    }

    /// The state, including operations that aren't committed yet.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Applies an operation, and delays all later effects until it is committed.
    ///
    /// # Errors
    /// [`Rejected`], if it isn't valid. Nothing has changed then.
    pub(crate) fn propose(&mut self, op: impl Into<Op>, out: &mut Out) -> Result<(), Rejected> {
        let op = op.into();
        let found = self.state.cluster().map(|cluster| cluster.version);
        let is_founding = matches!(op, Op::ClusterCreated(_));
        match found {
            None if !is_founding => return Err(Rejected::NoCluster),
            Some(found) if found < op.since() => {
                let number = op.kind().number;
                return Err(Rejected::TooNew { number, needed: op.since(), found });
            }
            _ => {}
        }
        self.state.apply(&op)?;
        out.persist(op);
        Ok(())
    }

    /// Creates the cluster if it doesn't exist, with this master's id as the cluster's id. Raises
    /// a version below [`ClusterVersion::OLDEST`]: the masters of such releases are refused, so none has to agree.
    pub(crate) fn ensure_cluster(
        &mut self,
        now: Now,
        master: &MasterId,
        known: u32,
        out: &mut Out,
    ) {
        let oldest = ClusterVersion::OLDEST.0;
        if self.state.cluster().is_none() {
            let id = ClusterId::parse(master.as_str()).expect("both are names of one kind");
            let created =
                ClusterCreated { id, version: known.clamp(oldest, VERSION), created: now.wall };
            let proposed = self.propose(created, out);
            debug_assert_eq!(proposed, Ok(()), "there was no cluster");
        }
        self.raise_version(oldest, out);
    }

    /// Raises the cluster's version, unless it is that high already.
    pub(crate) fn raise_version(&mut self, version: u32, out: &mut Out) {
        if self.state.cluster().is_some_and(|cluster| cluster.version < version) {
            let proposed = self.propose(ClusterVersionRaised { version }, out);
            debug_assert_eq!(proposed, Ok(()), "the version was lower");
        }
    }

    /// Generates a framework id: `<cluster>-0000`, counted up.
    pub(crate) fn new_framework_id(&mut self, out: &mut Out) -> FrameworkId {
        let number = self.framework_ids.next().unwrap_or_else(|| {
            let first = self.state.framework_ids;
            self.framework_ids = first..first.saturating_add(u64::from(ID_BLOCK));
            self.take_block(FrameworkIdsTaken { first, count: ID_BLOCK }, out);
            self.framework_ids.next().unwrap_or(first)
        });
        let id = format!("{}-{number:04}", self.cluster_id());
        FrameworkId::parse(&id).expect("a cluster's id with a number is an id")
    }

    /// Generates an agent id: `<cluster>-S0`, counted up.
    pub(crate) fn new_agent_id(&mut self, out: &mut Out) -> AgentId {
        let number = self.agent_ids.next().unwrap_or_else(|| {
            let first = self.state.agent_ids;
            self.agent_ids = first..first.saturating_add(u64::from(ID_BLOCK));
            self.take_block(AgentIdsTaken { first, count: ID_BLOCK }, out);
            self.agent_ids.next().unwrap_or(first)
        });
        let id = format!("{}-S{number}", self.cluster_id());
        AgentId::parse(&id).expect("a cluster's id with a number is an id")
    }

    fn take_block(&mut self, op: impl Into<Op>, out: &mut Out) {
        let taken = self.propose(op, out);
        debug_assert_eq!(taken, Ok(()), "the block follows the last one");
    }

    fn cluster_id(&self) -> &ClusterId {
        &self.state.cluster().expect("the cluster is founded before any input is handled").id
    }
}
