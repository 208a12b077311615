//! Delivers the core's notifications by webhook and mail.
//!
//! Authors of jobs choose URLs, so every connection goes to an address that is among the `allowed_hosts`,
//! and nothing of a response but its status is read. Start at [`Notifier`].

mod message;
mod send;
mod smtp;

pub(crate) use send::Notifier;
