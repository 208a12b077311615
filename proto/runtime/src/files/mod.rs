//! Files that a role exposes at `/files/browse`, `/files/read` and `/files/download`, and in the
//! operator API's LIST_FILES and READ_FILE.
//!
//! [`Files`] reads them. [`requests`] converts queries and responses.

mod beneath;
mod browse;
pub mod growth;
pub mod owner;
pub mod requests;

pub use browse::{Chunk, Download, Entry, Files, FilesError, normal};
