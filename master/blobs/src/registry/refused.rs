//! Reads the rest of a refused upload.
//!
//! Most clients send a whole body before they read the answer. If the connection were closed, they would report
//! that, and not the refusal's cause.

use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_master_term::request::Request;
use meros_runtime::spawn::spawn;
use tokio::time::timeout;

use crate::partial::{Body, body_of};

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

/// The request's body. What isn't read of it is discarded.
pub(super) fn upload_of(request: &mut Request) -> Body {
    let next = async |mut rest: Rest| {
        let piece = rest.0.as_mut()?.next().await;
        if piece.is_none() {
            rest.0 = None;
        }
        Some((piece?, rest))
    };
    stream::unfold(Rest(Some(body_of(request.take_pieces()))), next).fuse().boxed()
}
