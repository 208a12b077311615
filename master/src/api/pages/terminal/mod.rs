//! A terminal in a task's container. `assets/terminal.js` is its other half.
//!
//! ```text
//! POST open  → agent's session → backlog → filter → screen → changed rows, in one long response
//! POST input → agent's session
//! ```
//!
//! Neither is a WebSocket, which couldn't carry a session's proof. The command ends with the long response, and
//! so with its page or its credential.
//!
//! Keys are separate requests, one at a time. After each turn of reading and drawing, a terminal pauses in
//! proportion to its cost and to the number of busy terminals. The browser keeps the scrollback.
//!
//! Invariant: each call of the agent is made in the name of the user whose request caused it.

mod page;
mod routes;
mod sessions;

mod command;
mod output;

mod backlog;
mod filter;
mod screen;

pub(super) use page::{may_open, show};
pub(super) use routes::{input, open};
