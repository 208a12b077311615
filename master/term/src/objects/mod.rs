//! Cluster objects: rows in the part of the store that only masters use.
//!
//! Every master keeps all objects in memory ([`cache`]), whichever master leads.
//! A change is decided on that cache and commits only if no other came in between ([`transaction`]), so rules
//! that span objects need no locks of their own.
//!
//! Objects never pass through the thread that makes offers. Changes go to the store's leader, one commit at a time.
//!
//! An object is stored as the JSON that the API shows, so a kind has one representation.

mod allowance;
mod cache;
mod error;
mod handle;
mod restored;
mod rows;
mod space;
mod system;
mod transaction;

pub use error::ObjectError;
pub use handle::Objects;
pub use restored::{PauseCause, pause_if_restored, until_resumed};
pub use rows::{SEAL_BYTES_MAX, VALUES, is_token, row_of};
pub use system::{check_removal, system_host, system_user};
pub use transaction::{Transaction, put as put_row};
