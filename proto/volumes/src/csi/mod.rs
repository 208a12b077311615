//! Volumes of CSI drivers: their [`Options`], what the masters keep of them ([`State`]), and which agents can have
//! them ([`Need`]).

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
