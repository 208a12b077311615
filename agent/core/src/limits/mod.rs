//! Ends tasks that use more than they may, or than their host has.
//!
//! The shell measures. [`disk`] and [`processes`] choose whom to end, and `end` does that and tells the framework why.

pub mod disk;
pub mod processes;

mod end;

pub use end::{Eviction, Exhausted};
