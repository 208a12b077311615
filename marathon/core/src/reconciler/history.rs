//! The revisions of an app, as they follow from its stored versions.
//!
//! A revision is superseded if it was once stable, abandoned if it was replaced before its update
//! finished, and untried if no instance has been up with it because the app had none. A rollback
//! chooses an untried one only if there is no other.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Revisions;
use crate::apps::RunSpec;
use crate::version::Version;

/// A configuration that an app has had.
#[derive(Debug, Clone, PartialEq)]
pub struct Revision {
    /// Counted from 1.
    pub number: u32,
    /// Its last version.
    pub spec: Arc<RunSpec>,
    /// What became of it.
    pub state: RevisionState,
}

/// What became of a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevisionState {
    /// It is the target, and its update is unfinished.
    Updating,
    /// It is the last one whose update finished.
    Stable,
    /// It was stable before another.
    Superseded,
    /// It was replaced before its update finished.
    Abandoned,
    /// It was set while the app had no instances, and none has been up with it.
    Untried,
}

impl RevisionState {
    /// As the API writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updating => "updating",
            Self::Stable => "stable",
            Self::Superseded => "superseded",
            Self::Abandoned => "abandoned",
            Self::Untried => "untried",
        }
    }
}

/// The revisions of which one of `versions` is kept, the oldest first. The last one is the target.
pub(crate) fn list(
    versions: &BTreeMap<Version, Arc<RunSpec>>,
    revisions: &Revisions,
) -> Vec<Revision> {
    let Some(target) = versions.values().next_back() else { return Vec::new() };
    let mut all: Vec<Revision> = Vec::new();
    for spec in versions.values().cloned() {
        let same = all.pop_if(|last| last.spec.revision() == spec.revision());
        let was_never_started = spec.is_suspended()
            && same
                .as_ref()
                .map_or(spec.version == spec.revision(), |it| it.state == RevisionState::Untried);
        let state = match revisions.has_finished(&spec, target) {
            true if was_never_started || revisions.is_untried(&spec) => RevisionState::Untried,
            true => RevisionState::Superseded,
            false if spec.revision() == target.revision() => RevisionState::Updating,
            false => RevisionState::Abandoned,
        };
        let next = all.last().map_or(1, |last| last.number.saturating_add(1));
        let number = same.map_or(next, |it| it.number).max(spec.version_info.revision);
        all.push(Revision { number, spec, state });
    }
    if let Some(last) = all.iter_mut().rfind(|it| it.state == RevisionState::Superseded) {
        last.state = RevisionState::Stable;
    }
    all
}

/// The revision that a rollback returns to by default: the stable one during an update, otherwise
/// the last one that was stable with another configuration. An untried one is the last resort.
pub fn rollback_target(all: &[Revision]) -> Option<&Revision> {
    let (target, earlier) = all.split_last()?;
    let differs = |it: &Revision| it.spec.config_differs(&target.spec);
    let tried = earlier.iter().rfind(|it| match it.state {
        RevisionState::Stable => true,
        RevisionState::Superseded => differs(it),
        RevisionState::Updating | RevisionState::Abandoned | RevisionState::Untried => false,
    });
    tried.or_else(|| earlier.iter().rfind(|it| it.state == RevisionState::Untried && differs(it)))
}
