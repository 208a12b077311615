//! Decides which problems become alerts, and words the messages about them.
//!
//! Pure: time is an argument. A [`Tracker`] compares each [`Observation`] with the alerts in a receiver's status, and
//! a [`Message`] has those that the receiver hasn't taken. It has no rules: what a problem is, the list of what needs
//! attention says.
//!
//! Invariants: a receiver has at most one alert for each subject. A tracker changes no alert before it has watched for
//! a whole delay, so a new leader repeats nothing.

#![allow(missing_docs, reason = "an internal crate")]

mod message;
mod tracker;

pub use message::{Message, Origin};
pub use tracker::{Observation, Tracker, mark_sent};
