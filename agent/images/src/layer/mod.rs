//! Layers: from a tar stream to a directory, and what a stack of such directories shows. Blocks.
//!
//! `entries` reads the stream, with `header` for its blocks and `sparse` for files with holes. `unpack` writes
//! the entries, and `merged` finds a path in a stack of layers without mounting it.
//!
//! Unlike with Docker, device nodes are left out, and of the extended attributes only file
//! capabilities and `user.*` are kept. A name that leaves the root with `..` fails the pull.

mod entries;
mod header;
mod lower;
mod merged;
mod sparse;
mod unpack;

#[cfg(test)]
mod tests;

pub(crate) use lower::Lower;
pub(crate) use merged::{LastLink, Merged};
pub(crate) use unpack::Unpacker;
pub use unpack::{LayerFormat, unpack_layer};
