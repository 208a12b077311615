//! What commands print and ask. Text from the cluster passes [`terminal::escape`].

#[macro_use]
pub(crate) mod print;

pub(crate) mod confirmation;
pub(crate) mod facts;
pub(crate) mod format;
pub(crate) mod listing;
pub(crate) mod numbers;
pub(crate) mod raw;
pub(crate) mod table;
pub(crate) mod terminal;
pub(crate) mod watch;
