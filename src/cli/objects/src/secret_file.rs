//! Reads a password, a key or a URL that shouldn't be on a command line.

use std::io;
use std::path::Path;

use meros_cli_shared::failure::Failure;
use meros_runtime::text_file;

/// Without the white space around it, as restic reads a password. `-` is standard input.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    let text = if path == "-" { io::read_to_string(io::stdin()) } else { text_file::read(path) };
    let text = text.map_err(|error| Failure::new(format!("read {}: {error}", path.display())))?;
    Ok(text.trim().to_owned())
}
