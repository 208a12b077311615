//! Reads the rest of a refused upload.
//!
//! Most clients send a whole body before they read the answer. If the connection were closed, they would report
//! that, and not the refusal's cause.

use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use http::header::CONTENT_LENGTH;
use meros_master_term::request::Request;
use meros_runtime::spawn::spawn;
use tokio::time::timeout;

use crate::BlobError;
use crate::partial::{Body, body_of, check_size};

const DISCARDING_MAX: Duration = Duration::from_secs(30);

struct Rest(Option<Body>);

impl Drop for Rest {
    fn drop(&mut self) {
        if let Some(body) = self.0.take() {
            let rest = body.take_while(|piece| ready(piece.is_ok())).count();
            spawn(async move { timeout(DISCARDING_MAX, rest).await });
        }
    }
}

/// The request's body. What isn't read of it is discarded. One that declares too many bytes is refused at once.
pub(super) fn upload_of(request: &mut Request) -> Result<Body, BlobError> {
    let declared =
        request.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    let rest = Rest(Some(body_of(request.take_pieces())));
    check_size(declared.unwrap_or(0))?;
    let next = async |mut rest: Rest| {
        let piece = rest.0.as_mut()?.next().await;
        if piece.is_none() {
            rest.0 = None;
        }
        Some((piece?, rest))
    };
    Ok(stream::unfold(rest, next).fuse().boxed())
}
