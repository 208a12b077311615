//! Container images for the agent: pulls them, verifies them, and keeps their layers unpacked.
//!
//! Start at [`Store`]. `pull` reads a `manifest` and its layers from a `registry` or an `archive`, and
//! `unpacking` has `layer` turn each of them into a directory while it arrives. Other agents, its [`peers`], are asked
//! before a registry. An [`Exporter`] pulls for a runtime that has its own store.
//! Nothing here mounts anything or starts a process.
//!
//! Images are untrusted. Invariants: a layer has its final name only after it was verified and synced,
//! and no link of an image is followed out of it.
//!
//! Images are looked for at each mirror and then at their registry, and unpacked into a directory
//! for each layer. Paths in layers are resolved by our own code within the image, so the kernel follows none of its
//! links. Each runtime keeps the progress of its pulls in memory (`plugins/api/src/pulls.rs`), and clients read it
//! from the agent: no core, log or master is involved.

mod settings;
mod store;

mod export;
mod image;
mod pull;
mod unpacking;

mod archive;
mod credentials;
mod documents;
mod manifest;
pub mod peers;
mod platform;
mod proofs;
mod registry;
mod saved;

mod budget;
mod decompress;
mod digest;
mod download;
mod layer;
pub mod owner;
mod pipe;
mod request;
mod seed;
pub mod small_file;
pub mod tree;
mod volume_folder;

#[cfg(test)]
mod test_images;

pub use credentials::{Credentials, Keychain, Login, RegistryAuth};
pub use digest::Digest;
pub use export::{Contents, Export, Exporter};
pub use image::{Image, ImageUser, find_user};
pub use layer::{LayerFormat, unpack_layer};
pub use manifest::{Healthcheck, ProcessConfig};
pub use meros_proto::image_name::ImageName;
pub use platform::Platform;
pub use registry::{
    ClusterRegistry, InsecureRegistries, Mirror, Proxies, download_from_cluster, look_up,
};
pub use request::PullRequest;
pub use saved::SavedImage;
pub use seed::Seed;
pub use settings::{Settings, Source};
pub use store::Store;
pub use volume_folder::{KEPT_VOLUMES_MAX, KeptFiles, VolumeFolder};
