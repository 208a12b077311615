//! Reads request bodies.
//!
//! Large bodies that are being read share a memory budget, so that many of them can't exhaust the
//! process's memory. Small ones, like almost all calls, are exempt.

use std::fmt::Display;
use std::io::Read;
use std::pin::pin;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CONTENT_ENCODING, HeaderMap};
use tokio::sync::Semaphore;

use super::members;

/// Bytes of each body that don't count.
const SMALL_BYTES: usize = 64 << 10;

/// The budget in KiB for all bodies of the process.
const BUDGET_KIB: usize = 256 << 10;

static BUDGET: Semaphore = Semaphore::const_new(BUDGET_KIB);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It exceeds this number of bytes.
    #[error("the body is larger than {0} bytes")]
    TooLarge(usize),
    /// The budget is exhausted.
    #[error("too many large bodies are being read at once")]
    Busy,
    /// The connection broke, or the compressed data is invalid.
    #[error("{0}")]
    Broken(String),
}

/// Reads a body of at most `bytes_max`, before and after it is decompressed as `headers` say.
///
/// # Errors
/// See [`BodyError`]. [`TooLarge`](BodyError::TooLarge) and [`Busy`](BodyError::Busy) are returned
/// before the rest of the body is read.
pub async fn read_body<B: Buf, E: Display>(
    headers: &HeaderMap,
    chunks: impl Stream<Item = Result<B, E>>,
    bytes_max: usize,
) -> Result<Bytes, BodyError> {
    let body = read_within(&BUDGET, chunks, bytes_max).await?;
    let is_gzip = |(coding, _): (&str, _)| {
        ["gzip", "x-gzip"].iter().any(|it| coding.eq_ignore_ascii_case(it))
    };
    if body.is_empty() || !members(headers, &CONTENT_ENCODING).any(is_gzip) {
        return Ok(body);
    }
    read_within(&BUDGET, decompressed(body), bytes_max).await
}

/// Decompresses in small steps, between which other tasks run.
fn decompressed(body: Bytes) -> impl Stream<Item = Result<Bytes, String>> {
    stream::try_unfold(MultiGzDecoder::new(body.reader()), |mut decoder| async {
        tokio::task::yield_now().await;
        let mut chunk = Vec::new();
        match (&mut decoder).take(SMALL_BYTES as u64).read_to_end(&mut chunk) {
            Ok(0) => Ok(None),
            Ok(_) => Ok(Some((chunk.into(), decoder))),
            Err(error) => Err(format!("the body is not valid gzip: {error}")),
        }
    })
}

async fn read_within<B: Buf, E: Display>(
    budget: &Semaphore,
    chunks: impl Stream<Item = Result<B, E>>,
    bytes_max: usize,
) -> Result<Bytes, BodyError> {
    let mut held = budget.try_acquire_many(0).map_err(|_| BodyError::Busy)?;
    let mut chunks = pin!(chunks);
    let mut whole = BytesMut::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| BodyError::Broken(error.to_string()))?;
        if whole.len() + chunk.remaining() > bytes_max {
            return Err(BodyError::TooLarge(bytes_max));
        }
        let counted =
            (whole.len() + chunk.remaining()).saturating_sub(SMALL_BYTES).div_ceil(1 << 10);
        let more = u32::try_from(counted.saturating_sub(held.num_permits())).unwrap_or(u32::MAX);
        held.merge(budget.try_acquire_many(more).map_err(|_| BodyError::Busy)?);
        whole.put(chunk);
    }
    Ok(whole.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_over_the_limit_is_rejected_while_it_is_read() {
        for (chunks, accepted) in [
            (vec![&b"abcd"[..]], true),
            (vec![&b"ab"[..], b"cd"], true),
            (vec![&b"abcd"[..], b"e"], false),
            (vec![], true),
        ] {
            let chunks: Vec<_> = chunks.into_iter().map(Ok::<_, String>).collect();
            assert_eq!(
                read_body(&HeaderMap::new(), stream::iter(chunks), 4).await.is_ok(),
                accepted
            );
        }
    }

    #[tokio::test]
    async fn large_bodies_share_a_budget_and_small_ones_need_none() {
        let budget = Semaphore::new(100);
        let read = |kib: usize| {
            let chunks = stream::iter((0..kib).map(|_| Ok::<_, String>(&[0_u8; 1 << 10][..])));
            read_within(&budget, chunks, usize::MAX)
        };
        for (kib, is_read) in [(64, true), (164, true), (165, false)] {
            assert_eq!(read(kib).await.is_ok(), is_read, "{kib}");
        }
        let others = budget.try_acquire_many(100).expect("all was given back");
        assert_eq!(read(65).await, Err(BodyError::Busy));
        assert!(read(64).await.is_ok());
        drop(others);
    }

    #[tokio::test]
    async fn an_incomplete_body_is_an_error() {
        let chunks = stream::iter([Ok(&b"ab"[..]), Err("connection reset")]);
        let error = read_body(&HeaderMap::new(), chunks, 4).await.expect_err("it broke off");
        assert_eq!(error, BodyError::Broken("connection reset".to_owned()));
    }

    #[tokio::test]
    async fn a_compressed_body_is_limited_by_its_decompressed_size() {
        let headers = HeaderMap::from_iter([(CONTENT_ENCODING, "gzip".parse().unwrap())]);
        let read =
            |body: Bytes, max| read_body(&headers, stream::iter([Ok::<_, String>(body)]), max);
        let packed = crate::http::gzip(&[7; 200_000]);
        assert_eq!(read(packed.clone(), 200_000).await, Ok(vec![7; 200_000].into()));
        assert_eq!(read(packed.clone(), 199_999).await, Err(BodyError::TooLarge(199_999)));
        assert!(matches!(read(packed.slice(..50), 200_000).await, Err(BodyError::Broken(_))));
    }
}
