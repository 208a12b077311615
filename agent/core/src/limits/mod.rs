//! Ends tasks that use more than they may, or than their host has.
//!
//! The shell measures. [`disk`] and [`processes`] choose whom to end, and `end` does that and tells the framework why.
//! [`forecast`] warns of a disk long before that.

pub mod disk;
pub mod forecast;
pub mod processes;

mod end;

pub use end::{Eviction, Exhausted};
