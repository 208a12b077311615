//! What the masters keep of a CSI volume, and how agents change it.
//!
//! A call that leaves something behind is recorded before it is made, and the call that undoes it afterwards. So any
//! agent can go on where another has stopped.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::resize::Resize;
use super::topology::Segments;
use crate::{Claim, Volume};

/// For a volume without a size. A driver's own default may be large and costly: that of EBS is 100 GiB.
const DEFAULT_BYTES: u64 = 1 << 30;

/// A part of a volume's status, and of that of its deletion.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct State {
    /// A `CreateVolume` without a known result. It is repeated with the same arguments.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<Request>,
    /// Its storage, once that exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<Provisioned>,
    /// The nodes that it may be published to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<Publication>,
    /// From now on a missing folder `data` is an error.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub initialized: bool,
    /// Unfinished, or failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resize: Option<Resize>,
    /// Why the last attempt to delete it has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The arguments of a creation that don't follow from the volume's options.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    /// 0, from release 0.3.0: the driver chooses.
    pub bytes: u64,
    /// That of the first agent.
    pub topology: Segments,
}

/// What a driver says of its volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Provisioned {
    /// The driver's id for it.
    pub handle: String,
    /// For the driver's later calls.
    pub context: BTreeMap<String, String>,
    /// Where it can be reached. Empty: everywhere.
    pub topology: Vec<Segments>,
    /// Its capacity. 0: unknown.
    pub bytes: u64,
}

/// A node that may have the volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Publication {
    /// The driver's id for the node.
    pub id: String,
    /// Of the only agent that may unpublish it. Once that has no claim, the next claimant takes its place.
    pub disk: String,
}

/// What an agent reports. Each may be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Change {
    /// It is about to create the volume for this topology.
    Creating(Segments),
    /// The driver has refused that.
    NotCreated,
    /// The driver has done that.
    Created(Provisioned),
    /// It is about to publish the volume to its node, which has this id.
    Publishing(String),
    /// The volume is off this node. With the number of the agent's claim, so that a late report has no effect.
    Unpublished(String, u64),
    /// The folder `data` exists, or is expected.
    Initialized,
    /// It has taken a step of a resize.
    Resized {
        /// As the agent has found it.
        from: Resize,
        /// `None`: the agent's part is done.
        to: Option<Resize>,
        /// The capacity now. 0: unchanged.
        bytes: u64,
    },
    /// The storage of a removed volume is gone.
    Deleted,
    /// Why it isn't.
    NotDeleted(String),
}

impl State {
    /// That of a new volume, if it is one of CSI.
    pub fn of(spec: &Volume) -> Option<Self> {
        let options = spec.csi()?;
        let volume = options.handle.map(|handle| Provisioned {
            handle,
            context: options.parameters,
            topology: Vec::new(),
            bytes: spec.bytes(),
        });
        Some(Self { initialized: volume.is_some(), volume, ..Self::default() })
    }

    /// The driver's id for the volume.
    pub fn handle(&self) -> Option<&str> {
        self.volume.as_ref().map(|it| &*it.handle)
    }

    /// Whether Meros may have created storage for it.
    pub fn owns_storage(&self, spec: &Volume) -> bool {
        (self.volume.is_some() || self.request.is_some())
            && spec.csi().is_some_and(|it| it.handle.is_none())
    }

    /// Applies the report of the agent with `disk` on a volume with these claims.
    ///
    /// # Errors
    /// As the end of a sentence about the volume. Nothing has changed then.
    pub fn apply(
        &mut self,
        change: Change,
        disk: &str,
        spec: &Volume,
        claims: &[Claim],
    ) -> Result<(), String> {
        match (change, claims.iter().find(|it| it.disk == disk)) {
            (Change::Resized { from, to, bytes }, _) => {
                if self.resize.as_ref().is_some_and(|it| it.is_at(&from)) {
                    self.advance_resize(to, disk, claims);
                }
                self.volume.iter_mut().for_each(|it| it.bytes = it.bytes.max(bytes));
            }
            (Change::Deleted | Change::NotDeleted(_), _) => return Err("wasn't removed".into()),
            (_, None) => return Err("isn't claimed by this agent".into()),
            (Change::Creating(_) | Change::Created(_), _) if self.volume.is_some() => {}
            (Change::Creating(topology), _) => {
                let bytes = Some(spec.bytes()).filter(|it| *it > 0).unwrap_or(DEFAULT_BYTES);
                self.request.get_or_insert(Request { bytes, topology });
            }
            (Change::NotCreated, _) => self.request = None,
            (Change::Created(volume), _) => {
                // It was resized during its creation.
                let asked = self.request.take().map_or(0, |it| it.bytes).max(volume.bytes);
                self.resize = (asked < spec.bytes()).then(|| Resize::to(spec.bytes()));
                self.volume = Some(volume);
            }
            (Change::Publishing(node), _) => self.add_node(node, disk, claims)?,
            (Change::Unpublished(node, number), Some(claim)) => {
                self.nodes.retain(|it| it.id != node || it.disk != disk || claim.number != number);
            }
            (Change::Initialized, _) => self.initialized = true,
        }
        Ok(())
    }

    fn add_node(&mut self, id: String, disk: &str, claims: &[Claim]) -> Result<(), String> {
        let owner = |node: &Publication| claims.iter().find(|it| it.disk == node.disk);
        match self.nodes.iter().find(|it| it.id == id).map(owner) {
            Some(Some(other)) if other.disk != disk => {
                return Err(format!(
                    "is held for the node {id:?} by the agent {} ({})",
                    other.hostname, other.agent
                ));
            }
            Some(_) => {}
            None => self.nodes.push(Publication { id, disk: disk.to_owned() }),
        }
        // A release comes after the unpublishing, so their agents were removed.
        for node in self.nodes.iter_mut().filter(|it| owner(it).is_none()) {
            disk.clone_into(&mut node.disk);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `claims` is a disk whose claim has the number 7.
    fn apply(state: &mut State, change: Change, disk: &str, claims: &str) -> Option<String> {
        let claim = |it: char| Claim { disk: it.into(), number: 7, ..Claim::default() };
        let claims = Vec::from_iter(claims.chars().map(claim));
        state.apply(change, disk, &Volume::default(), &claims).ok()?;
        Some(Vec::from_iter(state.nodes.iter().map(|it| format!("{}{}", it.id, it.disk))).join(" "))
    }

    #[test]
    fn one_agent_at_a_time_answers_for_a_node() {
        let on = |node: &str| Change::Publishing(node.into());
        let off = |node: &str, claim| Change::Unpublished(node.into(), claim);
        let mut state = State::default();
        for (change, disk, claims, expected) in [
            (on("1"), "a", "b", None),
            (on("1"), "a", "ab", Some("1a")),
            (on("2"), "b", "ab", Some("1a 2b")),
            (off("1", 7), "b", "ab", Some("1a 2b")),
            // The agent a was removed, and comes back while c unpublishes its node.
            (on("3"), "c", "bc", Some("1c 2b 3c")),
            (on("1"), "a", "abc", None),
            (off("1", 6), "c", "abc", Some("1c 2b 3c")),
            (off("1", 7), "c", "abc", Some("2b 3c")),
            (on("1"), "a", "abc", Some("2b 3c 1a")),
        ] {
            let nodes = apply(&mut state, change.clone(), disk, claims);
            assert_eq!(nodes.as_deref(), expected, "{change:?} of {disk}");
        }
    }
}
