//! Sandboxes: where tasks run and what is readable of it from outside.
//!
//! [`paths`] says where a sandbox lies and makes it; [`place`] finds the one that a path of the `/files`
//! endpoints leads into, which [`meros_runtime::files`] lists and reads. [`volumes`] are the directories
//! that outlive sandboxes, [`sizes`] is how much sandboxes hold, [`quota`] has the flags that limit it, [`gc`] deletes old ones.
//! [`logs`] rotates their output, and [`access`] closes them to other users. What the agent
//! makes in a sandbox it makes through [`directory`], since a task may have put links there.

pub mod gc;
pub mod logs;
pub mod paths;
pub mod place;
pub mod quota;
pub mod removed_volumes;
pub mod role;
pub mod sizes;
pub mod volumes;

pub mod access;
pub mod directory;
pub mod look;
pub mod walk;
