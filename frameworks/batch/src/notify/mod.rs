//! Delivers the core's notifications by webhook and mail.
//!
//! Authors of jobs choose URLs, so every connection goes to an address that [`hosts`] has allowed,
//! and nothing of a response but its status is read. Start at [`Notifier`].

mod flags;
mod hosts;
mod message;
mod send;
mod smtp;

pub(crate) use flags::NotifyFlags;
pub(crate) use send::Notifier;
