//! Reads a file of a sandbox from its agent, in any order.

use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;

/// So much is read at a time in search of a line's beginning.
const STEP_BYTES: u64 = 32 << 10;

#[derive(Clone)]
pub(super) struct SandboxFile {
    pub(super) agent: Rc<Api>,
    pub(super) path: String,
}

#[derive(Default)]
pub(super) struct Piece {
    /// That of the whole file.
    pub(super) size: u64,
    pub(super) data: Vec<u8>,
    /// It then counts as one without more data: a container's files are created when it writes something.
    pub(super) is_missing: bool,
}

impl SandboxFile {
    /// Uses READ_FILE, since `/files/read` would convert binary output to text.
    pub(super) async fn read(&self, offset: u64, length: Option<u64>) -> Result<Piece, Failure> {
        let read = json!({ "path": self.path, "offset": offset, "length": length });
        let call = json!({ "type": "READ_FILE", "read_file": read });
        let answer = match self.agent.call(Method::POST, "/api/v1", Some(&call)).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
                return Ok(Piece { size: offset, data: Vec::new(), is_missing: true });
            }
            answer => answer?,
        };
        let data = STANDARD.decode(answer["read_file"]["data"].as_str().unwrap_or_default());
        let data = data.map_err(|error| Failure::new(format!("decode the output: {error}")))?;
        Ok(Piece {
            size: answer["read_file"]["size"].as_u64().unwrap_or(offset),
            data,
            is_missing: false,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Another file of the sandbox.
    pub(super) fn beside(&self, name: &str) -> Self {
        let (sandbox, _) = self.path.rsplit_once('/').unwrap_or_default();
        Self { agent: self.agent.clone(), path: format!("{sandbox}/{name}") }
    }

    /// Goes back from `end` over `count` line ends, which is at least 1, and returns the offset after the last. `None`:
    /// the file has fewer, and `count` says how many are missing.
    pub(super) async fn after_line_ends(
        &self,
        mut end: u64,
        count: &mut u64,
    ) -> Result<Option<u64>, Failure> {
        while end > 0 {
            let start = end.saturating_sub(STEP_BYTES);
            let piece = self.read(start, Some(end - start)).await?;
            for (index, _) in piece.data.iter().enumerate().rev().filter(|(_, it)| **it == b'\n') {
                *count -= 1;
                if *count == 0 {
                    return Ok(Some(start + index as u64 + 1));
                }
            }
            end = start;
        }
        Ok(None)
    }
}
