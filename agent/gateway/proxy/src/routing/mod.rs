//! What the leader has sent, arranged for requests.
//!
//! `table` applies updates. `domains` finds a request's `rule`, whose `route` chooses an `app`, which chooses a
//! `target`. Locks are taken in this order, and never held while waiting.

mod table;

mod app;
mod domains;
mod route;
mod rule;
mod target;

pub(crate) mod certificates;
mod files;
pub(crate) mod guard;
mod md5_crypt;
mod open_requests;
pub(crate) mod passwords;
pub(crate) mod path;
mod tally;
mod traffic;

pub(crate) use app::{App, Lease, Wish};
pub(crate) use route::{Backend, Route};
pub(crate) use rule::Rule;
pub use table::Summary;
pub(crate) use table::{Routing, Table};
pub(crate) use target::Target;
pub(crate) use traffic::Waiting;
