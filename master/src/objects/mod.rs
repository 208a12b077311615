//! Cluster objects: rows in the part of the store that only masters use.
//!
//! Every master keeps all objects in memory ([`cache`]) and serves them ([`routes`]), whichever master leads.
//! A change is decided on that cache and commits only if no other came in between ([`transaction`]), so rules
//! that span objects need no locks of their own. What a kind does beyond its validation is in [`controllers`].

mod allowance;
mod cache;
mod controllers;
mod error;
mod handle;
mod restored;
pub(crate) mod routes;
mod rows;
mod space;
mod system;
mod transaction;

pub(crate) use controllers::volume::{create as create_volume, delete_copy, delete_on};
pub(crate) use error::ObjectError;
pub(crate) use handle::Objects;
pub(crate) use restored::{PauseCause, pause_if_restored, until_resumed};
pub(crate) use rows::is_token;
pub(crate) use system::system_user;
pub(crate) use transaction::{Transaction, put as put_row};
