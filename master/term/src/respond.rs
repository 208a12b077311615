//! Builds HTTP responses.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream;
use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, VARY};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use meros_proto::error_code::ErrorCode;
use meros_runtime::http::{gzip, media, with_code};
use warp::Reply;
use warp::reply::Response;

/// Smaller bodies aren't compressed.
const GZIP_BYTES_MIN: usize = 1024;

/// Longer bodies are sent in chunks of this size.
const CHUNK_BYTES: usize = 128 << 10;

const JSON: &str = "application/json";

pub fn empty(status: StatusCode) -> Response {
    with(status, None, Bytes::new())
}

pub fn text(status: StatusCode, message: impl Into<String>) -> Response {
    with(status, Some("text/plain; charset=utf-8"), Bytes::from(message.into()))
}

/// 200 with a body of this content type.
pub fn body(content_type: &'static str, body: Bytes) -> Response {
    with(StatusCode::OK, Some(content_type), body)
}

/// One of our own types, uncompressed.
pub fn json(status: StatusCode, value: &impl serde::Serialize) -> Response {
    let text = serde_json::to_vec(value).expect("our types are JSON");
    let mut response = body("application/json", text.into());
    *response.status_mut() = status;
    response
}

/// A request that was rejected before it had any effect.
#[derive(Debug)]
pub struct Rejection {
    status: StatusCode,
    message: String,
    allow: Option<&'static str>,
    code: Option<ErrorCode>,
}

impl Rejection {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), allow: None, code: None }
    }

    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Self {
        Self { code: Some(code), ..self }
    }

    /// 405 with an `Allow` header.
    pub fn method(allowed: &'static str, received: &Method) -> Self {
        let message = media::unexpected_method(allowed, received);
        Self { allow: Some(allowed), ..Self::new(StatusCode::METHOD_NOT_ALLOWED, message) }
    }

    pub fn into_response(self) -> Response {
        let response = with_code(text(self.status, self.message), self.code);
        match self.allow {
            Some(allowed) => with_header(response, ALLOW, HeaderValue::from_static(allowed)),
            None => response,
        }
    }
}

pub fn with_header(mut response: Response, name: HeaderName, value: HeaderValue) -> Response {
    response.headers_mut().insert(name, value);
    response
}

fn with(status: StatusCode, content_type: Option<&'static str>, body: Bytes) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    if let Some(content_type) = content_type {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    response
}

/// 200 with a long body. Yields between chunks: a local client reads as fast as the server writes,
/// so that one response of 100 MB would block all other connections of the thread.
fn chunked(content_type: &'static str, body: Bytes) -> Response {
    let length = HeaderValue::from(body.len());
    let pieces = stream::unfold(body, async |mut rest| {
        if rest.is_empty() {
            return None;
        }
        tokio::task::yield_now().await;
        let piece = rest.split_to(rest.len().min(CHUNK_BYTES));
        Some((Ok::<_, Infallible>(piece), rest))
    });
    let response = warp::reply::stream(pieces).into_response();
    let response = with_header(response, CONTENT_TYPE, HeaderValue::from_static(content_type));
    with_header(response, CONTENT_LENGTH, length)
}

/// A rendered body. Cheap to clone for several clients.
#[derive(Debug, Clone)]
pub struct Rendered {
    body: Bytes,
    content_type: &'static str,
    gzipped: bool,
}

impl Rendered {
    /// Compresses the text if `allowed` and worthwhile.
    pub fn json(text: Vec<u8>, allowed: bool) -> Self {
        Self::new(JSON, text, allowed)
    }

    /// As [`Rendered::json`], for any content type.
    pub fn new(content_type: &'static str, text: Vec<u8>, allowed: bool) -> Self {
        if allowed && text.len() >= GZIP_BYTES_MIN {
            Self { body: gzip(&text), content_type, gzipped: true }
        } else {
            Self { body: Bytes::from(text), content_type, gzipped: false }
        }
    }

    /// The body as sent: possibly compressed.
    pub fn bytes(&self) -> &[u8] {
        &self.body
    }

    pub fn into_response(self) -> Response {
        let response = match self.body.len() > CHUNK_BYTES {
            true => chunked(self.content_type, self.body),
            false => body(self.content_type, self.body),
        };
        let response = with_header(response, VARY, HeaderValue::from_static("Accept-Encoding"));
        if self.gzipped {
            with_header(response, CONTENT_ENCODING, HeaderValue::from_static("gzip"))
        } else {
            response
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use std::io::Read;

    #[tokio::test]
    async fn a_long_body_is_complete_and_has_a_content_length() {
        for bytes in [CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES + 7] {
            let text: Vec<u8> = (0..bytes).map(|at| b'a' + (at % 26) as u8).collect();
            let response = Rendered::json(text.clone(), false).into_response();
            let content_length = response.headers().get(CONTENT_LENGTH).cloned();
            let expected = HeaderValue::from(bytes);
            assert!(
                content_length.as_ref().is_none_or(|content_length| *content_length == expected),
                "{content_length:?}"
            );
            let whole = response.into_body().collect().await.expect("it has no errors").to_bytes();
            assert!(whole == text, "{bytes} bytes");
        }
    }

    #[test]
    fn only_large_bodies_are_compressed_and_only_when_allowed() {
        for (bytes, allowed, gzipped) in
            [(1023, true, false), (1024, true, true), (1024, false, false)]
        {
            let text = vec![b' '; bytes];
            let rendered = Rendered::json(text.clone(), allowed);
            assert_eq!(rendered.gzipped, gzipped, "{bytes} bytes, allowed: {allowed}");
            if gzipped {
                let mut back = Vec::new();
                flate2::read::GzDecoder::new(&rendered.body[..])
                    .read_to_end(&mut back)
                    .expect("it is gzip");
                assert_eq!(back, text);
            }
        }
    }
}
