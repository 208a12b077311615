//! Sends a blob from this master's disk, and notices damage on the way.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};
use http::StatusCode;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderValue, RANGE};
use meros_master_term::request::Request;
use meros_runtime::spawn::spawn_blocking;
use ring::digest::{Context, SHA256};
use warp::Reply;
use warp::reply::Response;

use crate::files::is_damage;
use crate::{BlobError, Blobs, Digest};

const PIECE_BYTES: u64 = 512 << 10;

pub(crate) struct Download {
    blobs: Arc<Blobs>,
    digest: Digest,
    file: File,
    pub(crate) bytes: u64,
    offset: u64,
    /// Only while all of the blob is read.
    hash: Option<Context>,
}

impl Download {
    pub(crate) async fn open(blobs: &Arc<Blobs>, digest: &Digest) -> Result<Self, BlobError> {
        let (blobs, digest) = (Arc::clone(blobs), digest.clone());
        let open = move || {
            let file = File::open(blobs.files.path_of(&digest))?;
            let (bytes, hash) = (file.metadata()?.len(), Some(Context::new(&SHA256)));
            io::Result::Ok(Self { blobs, digest, file, bytes, offset: 0, hash })
        };
        Ok(spawn_blocking(open).await??)
    }

    /// A damaged blob ends with an error in place of its last piece.
    pub(crate) fn pieces(self) -> impl Stream<Item = io::Result<Bytes>> + Send + Sync {
        stream::try_unfold(self, |mut download| async move {
            if download.offset >= download.bytes {
                return Ok(None);
            }
            spawn_blocking(move || download.read().map(|piece| Some((piece, download)))).await?
        })
    }

    /// Honours `Range: bytes=FIRST-`, with which clients resume. Other ranges get the whole blob.
    pub(crate) fn answer(mut self, request: &Request) -> Response {
        let range = request.headers.get(RANGE).and_then(|it| it.to_str().ok());
        let range = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'));
        let reaches_end = |last: &str| {
            last.is_empty() || last.parse().is_ok_and(|it: u64| it.saturating_add(1) >= self.bytes)
        };
        let first = range.filter(|it| reaches_end(it.1)).and_then(|it| it.0.parse().ok());
        let first = first.filter(|it| *it < self.bytes);
        self.offset = first.unwrap_or(0);
        self.hash = self.hash.filter(|_| self.offset == 0);
        let (length, bytes) = (self.bytes - self.offset, self.bytes);
        let mut response = warp::reply::stream(self.pieces()).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        headers.insert(CONTENT_LENGTH, length.into());
        if let Some(first) = first {
            let range = format!("bytes {first}-{}/{bytes}", bytes - 1);
            headers.insert(CONTENT_RANGE, range.try_into().expect("it has only numbers"));
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        response
    }

    fn read(&mut self) -> io::Result<Bytes> {
        let mut piece = vec![0; PIECE_BYTES.min(self.bytes - self.offset) as usize];
        let read = self.file.read_exact_at(&mut piece, self.offset);
        self.offset += piece.len() as u64;
        self.hash.iter_mut().for_each(|hash| hash.update(&piece));
        let differs =
            |hash: &Context| self.offset == self.bytes && Digest::of_hash(hash) != self.digest;
        if read.as_ref().map_or_else(is_damage, |()| self.hash.as_ref().is_some_and(differs)) {
            self.blobs.files.discard(&self.digest);
            self.blobs.is_behind.notify_one();
            return Err(io::Error::other("the blob is damaged"));
        }
        read.map(|()| piece.into())
    }
}
