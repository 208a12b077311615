//! What tasks keep on this host, and how much they may use.
//!
//! Start at [`volumes`] for the cluster's named volumes, [`image_volumes`] for the `VOLUME`s of images, and
//! [`limits`] for quotas and eviction.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

pub mod image_volumes;
pub mod limits;
mod trees;
pub mod volumes;
