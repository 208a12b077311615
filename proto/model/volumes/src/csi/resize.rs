//! The expansion of a CSI volume: first its storage, then its file system on each node that has it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::state::State;
use crate::{Claim, Volume};

/// An expansion that hasn't succeeded yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resize {
    /// The wanted capacity.
    pub bytes: u64,
    /// What comes next.
    pub step: ResizeStep,
    /// Why the driver has refused that step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The numbers of the claims whose agents have grown the file system.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub grown: BTreeSet<u64>,
}

/// A step of a [`Resize`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ResizeStep {
    /// `ControllerExpandVolume`.
    #[default]
    Controller,
    /// The same, once no node has the volume.
    Offline,
    /// `NodeExpandVolume`, while a node has it.
    Node,
}

impl Resize {
    pub(super) fn to(bytes: u64) -> Self {
        Self { bytes, ..Self::default() }
    }

    pub(super) fn is_at(&self, other: &Self) -> bool {
        (self.bytes, self.step) == (other.bytes, other.step)
    }
}

impl State {
    /// Follows a user's change of the spec. The same size again repeats a step that has failed.
    ///
    /// # Errors
    /// It would shrink, as the end of a sentence about the volume.
    pub fn follow_size(&mut self, old: &Volume, new: &Volume) -> Result<(), String> {
        let Some(volume) = &self.volume else { return Ok(()) };
        if old.size == new.size {
            self.resize.iter_mut().for_each(|it| it.error = None);
            return Ok(());
        }
        let pending = self.resize.as_ref().filter(|it| it.error.is_none());
        let least = volume.bytes.max(pending.map_or(1, |it| it.bytes));
        if new.bytes() < least {
            return Err(format!("can't shrink below {} MiB", least.div_ceil(1 << 20)));
        }
        self.resize = match new.bytes() == volume.bytes {
            true => self
                .resize
                .take()
                .filter(|it| it.step == ResizeStep::Node)
                .map(|it| Resize { step: it.step, ..Resize::to(new.bytes()) }),
            false => Some(Resize::to(new.bytes())),
        };
        Ok(())
    }

    /// Its resize, if an agent can take the next step now.
    pub fn due_resize(&self, claims: &[Claim]) -> Option<&Resize> {
        self.resize.as_ref().filter(|it| it.error.is_none()).filter(|it| match it.step {
            ResizeStep::Controller => true,
            ResizeStep::Offline => self.nodes.is_empty(),
            ResizeStep::Node => !claims.is_empty(),
        })
    }

    pub(super) fn advance_resize(&mut self, to: Option<Resize>, disk: &str, claims: &[Claim]) {
        let on_nodes = self.resize.take().filter(|it| it.step == ResizeStep::Node);
        self.resize = to.or_else(|| {
            let mut resize = on_nodes?;
            resize.grown.extend(claims.iter().find(|it| it.disk == disk).map(|it| it.number));
            claims.iter().any(|it| !resize.grown.contains(&it.number)).then_some(resize)
        });
    }
}
