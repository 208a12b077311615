//! What a container asks for, in one form for the types MESOS and DOCKER. Pure.
//!
//! Start at [`Request`]. `options` reads Docker's parameters and the labels that stand for them.

mod info;
mod options;
mod types;
mod volumes;

pub(super) use info::images_of;
pub use info::wish_of;
pub(super) use types::{IoLimit, Network, PortMapping, Request, Volume, VolumeSource};
pub(super) use volumes::shared_directories;
