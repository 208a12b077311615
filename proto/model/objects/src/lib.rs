//! Cluster objects, which the masters keep in their store and serve below `/objects`.
//!
//! All kinds share one envelope, [`Object`]. A kind adds a [`Spec`] with its validation, in [`kinds`]. Masters
//! and their subscribers keep objects in a [`Table`], which follows [`Event`]s.

mod grant;
mod kind;
pub mod kinds;
mod object;
pub mod problem;
pub mod subnets;
mod table;

pub use grant::{Grant, Policy};
pub use kind::{Kind, Spec, check_label_name, check_name};
pub use object::{Key, Object};
pub use table::{Event, Table, Total};

/// The namespace of everything that names no other. It always exists, and has no object.
pub const DEFAULT_NAMESPACE: &str = "default";
