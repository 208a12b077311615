//! Container images for the agent: pulls them, verifies them, and keeps their layers unpacked.
//!
//! Start at [`Store`]. `pull` reads a `manifest` and its layers from a `registry` or an `archive`, and
//! `unpack` turns each layer into a directory. Nothing here mounts anything or starts a process.
//!
//! Images are untrusted. Invariants: a layer has its final name only after it was verified and synced,
//! and no link of an image is followed out of its layer.

mod settings;
mod store;

mod image;
mod pull;

mod archive;
mod credentials;
mod manifest;
mod name;
mod registry;
mod registry_auth;

mod budget;
mod decompress;
mod digest;
pub mod owner;
pub mod small_file;
pub mod tree;
mod unpack;

pub use credentials::{Credentials, RegistryAuth};
pub use digest::Digest;
pub use image::{Image, ImageUser};
pub use manifest::ProcessConfig;
pub use name::ImageName;
pub use settings::{Settings, Source};
pub use store::{PullRequest, Store};
pub use unpack::LayerFormat;
