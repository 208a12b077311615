//! Delivers the core's notifications by webhook and mail.
//!
//! Start at [`Notifier`]. [`meros_notify`] makes the connections, and only to the hosts of `--notify-hosts`.

mod message;
mod send;

pub(crate) use send::Notifier;
