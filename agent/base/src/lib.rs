//! What the agent's features build on.
//!
//! A feature tells the core through the [`mailbox`], and follows the leader with the link's [`registration`]. Its
//! files have a name in the [`work_dir`], and those of tasks are in their [`sandbox`].

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

pub mod executor_id;
pub mod flag_value;
pub mod host;
pub mod kernel_text;
pub mod mailbox;
pub mod random;
pub mod registration;
pub mod sandbox;
pub mod tree_walk;
pub mod work_dir;
