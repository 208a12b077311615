//! The one list of what needs attention, and its rules. `meros status`, pages, alerts and metrics all show this list.
//!
//! Start at [`Survey`], which reads the cluster once and then tells each caller the part that it may see. The rules
//! are functions of what was read, in one file for each topic.
//!
//! Invariant: what couldn't be read is named as a [`Gap`], so that nobody takes a short list for good news.

mod survey;

mod frameworks;
mod hosts;
mod images;
mod objects;
mod task_groups;
mod workloads;

mod for_alerts;
mod route;

pub(crate) use for_alerts::AlertSource;
pub(super) use hosts::of_brake;
pub(super) use route::answer;
pub(super) use survey::{Gap, Survey};
