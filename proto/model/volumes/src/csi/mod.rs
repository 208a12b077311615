//! Volumes of CSI drivers: their [`Options`], what the masters keep of them ([`State`]), and which agents can have
//! them ([`Need`]).
//!
//! Agents make all calls, also to the controller (`agent/storage/src/volumes/drivers/csi`). The status records a
//! creation or a node before the call, and a claim is released only after its node is unpublished. So a node
//! without a claim is a removed agent's, and the next claimant unpublishes it. The leader gives each expansion and
//! deletion to one agent with the driver (`master/volumes/src/csi`). Placement reads the entries `csi=` of agents'
//! runtimes.

mod existing;
mod options;
mod resize;
mod state;
mod topology;

pub use existing::Existing;
pub use options::{AccessMode, Options, PREFIX, SecretUse};
pub use resize::{Resize, ResizeStep};
pub use state::{Change, Provisioned, Publication, Request, State};
pub use topology::{Need, Node, Segments};

pub(crate) use existing::GRANT_KEY;
