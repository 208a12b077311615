//! Queries of the `/files` endpoints, and their responses in Mesos's format.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::Stream;
use http::StatusCode;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use serde_json::{Value, json};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf, Take};

use super::browse::{Chunk, Download, Entry, Files, FilesError, mode_text};
use crate::http::Query;

/// The chunk size of downloads.
const CHUNK: usize = 64 << 10;

/// The query of `/files/read` and the other endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileQuery {
    pub path: String,
    /// See [`Files::read`].
    pub offset: Option<i64>,
    /// See [`Files::read`].
    pub length: Option<i64>,
}

impl FileQuery {
    /// Parses a query.
    ///
    /// # Errors
    /// The text for a 400, in Mesos's words.
    pub fn of(query: &Query) -> Result<Self, String> {
        let number = |name: &str| {
            let text = query.filled(name);
            text.map(|text| text.parse().map_err(|_| format!("Failed to parse {name}: '{text}'")))
                .transpose()
        };
        let path = query.filled("path");
        Ok(Self {
            path: path.ok_or("Expecting 'path=value' in query.")?.to_owned(),
            offset: number("offset")?,
            length: number("length")?,
        })
    }
}

/// The response of `/files/browse`.
pub fn listing(entries: &[Entry]) -> Value {
    let entry = |entry: &Entry| {
        json!({
            "path": entry.path,
            "mode": mode_text(entry.mode),
            "nlink": entry.nlink,
            "uid": entry.uid,
            "gid": entry.gid,
            "size": entry.size,
            "mtime": entry.mtime,
        })
    };
    entries.iter().map(entry).collect()
}

/// The response of `/files/read`.
pub fn piece(chunk: &Chunk) -> Value {
    let data = String::from_utf8_lossy(whole_characters(&chunk.data));
    json!({ "data": data, "offset": chunk.offset })
}

/// The same with the `next` offset, which the text doesn't tell if it had invalid bytes.
pub fn followed_piece(chunk: &Chunk) -> Value {
    let mut piece = piece(chunk);
    piece["next"] = json!(chunk.offset + whole_characters(&chunk.data).len() as u64);
    piece
}

/// Cuts off an incomplete UTF-8 character at the end. It comes with the next chunk, because clients
/// continue after the bytes that they received.
fn whole_characters(bytes: &[u8]) -> &[u8] {
    match std::str::from_utf8(bytes) {
        Err(error) if error.error_len().is_none() && error.valid_up_to() > 0 => {
            &bytes[..error.valid_up_to()]
        }
        Ok(_) | Err(_) => bytes,
    }
}

impl Files {
    /// Returns the file's size and its content from `offset` on, for READ_FILE.
    ///
    /// # Errors
    /// See [`FilesError`].
    pub fn read_file(
        &self,
        path: &str,
        offset: u64,
        length: Option<u64>,
    ) -> Result<(u64, Bytes), FilesError> {
        let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let size = self.read(path, None, None)?.offset;
        let chunk = self.read(path, Some(number(offset)), length.map(number))?;
        Ok((size, chunk.data.into()))
    }
}

impl Entry {
    /// Converts the entry for LIST_FILES.
    pub fn into_proto(self) -> v1::FileInfo {
        let changed = Timestamp::from_millis(u64::try_from(self.mtime).unwrap_or_default() * 1_000);
        v1::FileInfo {
            path: Some(self.path),
            nlink: i32::try_from(self.nlink).ok(),
            size: Some(self.size),
            mtime: Some(v1::TimeInfo { nanoseconds: i64::try_from(changed.as_nanos()).ok() }),
            mode: Some(self.mode),
            uid: Some(self.uid),
            gid: Some(self.gid),
        }
    }
}

impl FilesError {
    /// The HTTP status and text for this error.
    pub fn answer(&self) -> (StatusCode, String) {
        let status = match self {
            Self::NotFound(_) => return (StatusCode::NOT_FOUND, String::new()),
            Self::ReadDirectory
            | Self::DownloadDirectory
            | Self::Special(_)
            | Self::NegativeOffset(_)
            | Self::NegativeLength(_) => StatusCode::BAD_REQUEST,
            Self::Io { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        };
        // Mesos's messages are capitalised.
        let mut text = self.to_string();
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        (status, format!("{text}.\n"))
    }
}

impl Download {
    /// The response headers that make a browser save the file.
    pub fn headers(&self) -> [(&'static str, String); 4] {
        // Removes characters that would end the quoted name or the header.
        let name: String =
            self.name.chars().filter(|c| !c.is_control() && !matches!(c, '"' | '\\')).collect();
        [
            ("content-type", mime_guess::from_path(&name).first_or_octet_stream().to_string()),
            // A task's file must never run as a page of the agent.
            ("content-security-policy", "sandbox".to_owned()),
            ("content-disposition", format!("attachment; filename=\"{name}\"")),
            ("content-length", self.size.to_string()),
        ]
    }

    /// Streams the file up to its size when it was opened, since a log may still grow.
    pub fn into_chunks(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        let file = File::from_std(self.file).take(self.size);
        Chunks { file, buffer: vec![0; CHUNK] }
    }
}

struct Chunks {
    file: Take<File>,
    buffer: Vec<u8>,
}

impl Stream for Chunks {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { file, buffer } = &mut *self;
        let mut chunk = ReadBuf::new(buffer);
        Pin::new(file).poll_read(cx, &mut chunk).map(|read| match read {
            Ok(()) if chunk.filled().is_empty() => None,
            Ok(()) => Some(Ok(Bytes::copy_from_slice(chunk.filled()))),
            Err(error) => Some(Err(error)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_character_is_left_for_the_next_chunk() {
        let cut = "aé".as_bytes();
        for (bytes, whole) in [
            (cut, cut),
            (&cut[..2], &cut[..1]),
            (&cut[1..2], &cut[1..2]),
            (b"\xffa", b"\xffa"),
            (b"", b""),
        ] {
            assert_eq!(whole_characters(bytes), whole, "{bytes:?}");
        }
    }
}
