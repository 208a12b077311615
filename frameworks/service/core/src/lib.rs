//! What the pure core of a framework exchanges with its shell, `meros-service`.
//!
//! The core gets [`MasterEvent`]s and requests that carry a [`ReplyTo`]. It asks for [`Call`]s.

mod agent_feed;
mod call;
mod claims;
mod clip;
mod csi_needs;
mod demand;
mod event;
mod extension;
mod mirror;
mod stable_hash;
mod timers;
mod update;
mod volume_facts;
mod volumes;

pub use agent_feed::{AgentChanges, AgentFeed, AgentState, KnownAgent};
pub use call::{Call, tasks_of};
pub use claims::{AwaitedClaims, ClaimWrite, Claims, Needed, missing_secret};
pub use clip::clip;
pub use csi_needs::{CsiNeeds, VolumeUse};
pub use demand::{DemandReporter, DemandSource, Qualifying, Waiting};
pub use event::{MasterEvent, ReplyTo};
pub use extension::{
    BadEvent, Eviction, EvictionReason, ExtensionEvent, WANTED_FEATURES, eviction_answers,
};
pub use mirror::{Mirror, ObjectEvent};
pub use stable_hash::stable_hash;
pub use timers::Timers;
pub use update::{CheckResult, IpAddress, TaskUpdate};
pub use volume_facts::{RememberedVolumes, VolumeFacts, VolumeUsers};
pub use volumes::{VolumeHome, VolumePlace, VolumePlaces};
