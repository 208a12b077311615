//! The registry as a replicated state machine.
//!
//! ```text
//! snapshot  type u16 | version u16 | State::encode
//! ```

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use meros_master_core::registry::{Op, Revoked, State, Trust};
use meros_master_raft::Committed;
use meros_proto::raft::Snapshot;
use meros_runtime::durable::Durable;
use tokio::sync::watch;

use super::entry::{self, kind_bytes, kind_of};
use super::node::Node;
use super::snapshot_transfer::{InMemoryTransfer, SnapshotTransfer};
use super::state_machine::StateMachine;

#[derive(Debug)]
pub struct Registry {
    /// The registry version up to which this master supports operations.
    supported_version: u32,
    state: State,
    /// The size of the encoded state, if it was asked for since the last change.
    size: OnceLock<usize>,
    /// The part of the state that authenticates connections.
    trust: watch::Sender<Option<Arc<Trust>>>,
    revoked: watch::Sender<Revoked>,
    version: watch::Sender<Option<u32>>,
    departures: watch::Sender<()>,
}

impl Registry {
    /// Creates the registry from `snapshot`. `supported_version` is the version up to which this master
    /// supports operations.
    ///
    /// # Errors
    /// As [`StateMachine::restore`].
    pub(super) fn open(snapshot: &Snapshot, supported_version: u32) -> Result<Self, String> {
        let mut registry = Self {
            supported_version,
            state: State::default(),
            size: OnceLock::new(),
            trust: watch::Sender::default(),
            revoked: watch::Sender::default(),
            version: watch::Sender::default(),
            departures: watch::Sender::default(),
        };
        // A member that waits to join has no state yet.
        if snapshot.index > 0 {
            registry.restore(snapshot)?;
        }
        Ok(registry)
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// The size of a snapshot in bytes.
    pub fn size(&self) -> usize {
        *self.size.get_or_init(|| self.state.encode().len())
    }

    /// The current and future certificate authority.
    pub fn trust(&self) -> watch::Receiver<Option<Arc<Trust>>> {
        self.trust.subscribe()
    }

    /// The holders of revoked certificates, now and later.
    pub fn revoked(&self) -> watch::Receiver<Revoked> {
        self.revoked.subscribe()
    }

    /// The cluster's version, as soon as its first leader has founded it.
    pub fn version(&self) -> watch::Receiver<Option<u32>> {
        self.version.subscribe()
    }

    /// Changes when agents may have become neither admitted nor unreachable.
    pub fn departures(&self) -> watch::Receiver<()> {
        self.departures.subscribe()
    }

    fn publish(&self) {
        let version = self.state.cluster().map(|cluster| cluster.version);
        self.version.send_if_modified(|it| std::mem::replace(it, version) != version);
        let revoked = self.state.holders().revoked();
        self.revoked.send_if_modified(|it| {
            !Arc::ptr_eq(&std::mem::replace(it, Arc::clone(revoked)), revoked)
        });
        self.trust.send_if_modified(|published| {
            let now = self.state.trust();
            let has_changed = published.as_ref() != now;
            if has_changed {
                *published = now.cloned();
            }
            has_changed
        });
    }

    /// Encodes the registry for [`StateMachine::restore`].
    pub fn encode(state: &State) -> Bytes {
        let mut bytes = kind_bytes(state.snapshot_kind()).to_vec();
        bytes.extend(state.encode());
        bytes.into()
    }

    /// Decodes what [`Registry::encode`] returned.
    ///
    /// # Errors
    /// The data is invalid or of a later release.
    pub fn decode(data: &[u8]) -> Result<State, String> {
        let (kind, body) = data.split_first_chunk().ok_or("the registry's snapshot is empty")?;
        let state = State::decode(kind_of(*kind), body);
        state.map_err(|bad| format!("the registry's snapshot: {bad}"))
    }

    /// An old release must not apply any operation of a newer one, even those that it knows: their
    /// meaning may depend on the others.
    fn check_version(&self) -> Result<(), String> {
        match self.state.cluster() {
            Some(cluster) if cluster.version > self.supported_version => Err(format!(
                "cluster {} is of version {}, this release knows versions up to {}: start it with \
                 the release that it was run with last",
                cluster.id, cluster.version, self.supported_version
            )),
            _ => Ok(()),
        }
    }
}

impl StateMachine for Registry {
    const LOG_BYTES: usize = 16 << 20;

    fn apply(&mut self, committed: Vec<Committed>) -> Result<(), String> {
        for Committed { index, data, .. } in committed {
            for op in entry::read::<Op>(index, &data.unwrap_or_default()) {
                let op = op?;
                if op.since() > self.supported_version {
                    return Err(format!("entry {index} is unknown to this release"));
                }
                self.state.apply(&op).map_err(|rejected| {
                    format!("entry {index} does not follow from those before it: {rejected}")
                })?;
                if matches!(op, Op::AgentRemoved(_) | Op::AgentGone(_) | Op::UnreachableTrimmed(_))
                {
                    self.departures.send_replace(());
                }
            }
            self.check_version()?;
        }
        self.size.take();
        self.publish();
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Bytes> + Send> {
        let state = self.state.clone();
        Box::new(move || Ok(Self::encode(&state)))
    }

    fn snapshot_transfer(&self) -> Arc<dyn SnapshotTransfer> {
        Arc::new(InMemoryTransfer)
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        self.state = Self::decode(&snapshot.data)?;
        self.size.take();
        self.publish();
        self.check_version()
    }
}

/// Commits a leading core's operations in its term.
pub struct LeaderLog {
    node: Node<Registry>,
    term: u64,
}

impl LeaderLog {
    pub fn new(node: Node<Registry>, term: u64) -> Self {
        Self { node, term }
    }
}

impl Durable for LeaderLog {
    type Record = Op;

    fn commit(&mut self, ops: Vec<Op>) -> io::Result<()> {
        // An earlier release stops at the entry that raises the version, and says why, unless it can't read it.
        let parts = ops.split_inclusive(|op| matches!(op, Op::ClusterVersionRaised(_)));
        self.node.commit(self.term, parts.flat_map(entry::of).collect())
    }

    fn confirm_leadership(&mut self) -> io::Result<()> {
        self.node.confirm_leadership(self.term)
    }
}

#[cfg(test)]
mod tests {
    use meros_master_core::registry::VERSION;
    use meros_master_core::registry::ops::ClusterCreated;
    use meros_proto::ids::ClusterId;
    use meros_proto::time::Timestamp;

    use super::*;

    #[test]
    fn a_cluster_of_any_earlier_version_opens_and_a_later_one_is_refused() {
        let open = |version| {
            let id = ClusterId::parse("c").expect("a valid id");
            let created = ClusterCreated { id, version, created: Timestamp::default() };
            let state = State::fold(&[created.into()]).expect("it is valid");
            let snapshot =
                Snapshot { index: 1, data: Registry::encode(&state), ..Snapshot::default() };
            Registry::open(&snapshot, VERSION).map(drop)
        };
        (1..=VERSION).for_each(|version| assert_eq!(open(version), Ok(()), "{version}"));
        let refusal = open(VERSION + 1).unwrap_err();
        assert!(refusal.contains(&format!("knows versions up to {VERSION}")), "{refusal}");
    }
}
