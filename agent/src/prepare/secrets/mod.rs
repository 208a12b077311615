//! Delivers secrets and configs as variables, files and credentials for pulls.
//!
//! The [`hook`] gets values through the [`client`], and keeps them in a [`folder`] in memory, where the next agent
//! finds them. [`follow`] replaces files in place.
//!
//! Invariant: no value reaches the core, its log, the work directory or a message.

mod client;
mod folder;
mod follow;
mod hook;

pub(crate) use client::SecretClient;
pub(crate) use folder::Folder;
pub(crate) use hook::Secrets;
