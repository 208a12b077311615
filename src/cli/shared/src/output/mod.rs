//! What commands print and ask. Text from the cluster passes [`terminal::escape`].

#[macro_use]
pub mod print;

pub mod confirmation;
pub mod facts;
pub mod format;
pub mod listing;
pub mod numbers;
pub mod raw;
pub mod table;
pub mod terminal;
pub mod warnings;
pub mod watch;
