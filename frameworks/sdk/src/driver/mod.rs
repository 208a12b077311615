//! Keeps a framework subscribed to the masters.
//!
//! Start at [`Driver::start`]. The driver finds the leader, follows redirects, and subscribes again
//! with the same framework ID when the stream breaks. The framework receives [`Event`]s and sends
//! [`Calls`]. All decisions are in [`machine`], which uses no sockets or clocks, so that
//! simulations can run it, too.
//!
//! Doesn't evaluate offers or acknowledge updates: that is done by the modules that use it.

mod event;
mod options;

mod address;
#[doc(hidden)]
pub mod answer;
mod discovery;
mod interpret;
mod leader_search;
pub mod machine;

mod call_sender;
mod calls;
mod runtime;
mod subscription;
mod succession;

pub use address::{Address, AddressError};
pub use calls::{Calls, Link, SendError, launch_operation};
pub use discovery::DiscoveredMasters;
pub use event::{
    Ack, CallFailed, CallFailure, Event, OperationAck, OperationUpdate, Subscribed, Update,
};
pub use options::{Credential, Options};
pub use runtime::{Driver, Events};
