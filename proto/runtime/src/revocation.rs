//! Ends the requests in progress of a credential that is no longer valid.
//!
//! A request is authenticated once, but event streams and sessions in containers last for days. The
//! [`server`](crate::server) guards each request that has an `Authorization` header, and [`revoke`] ends it.
//! Global, because a process has one set of credentials.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame};
use tokio::sync::broadcast;

use crate::server::{Answer, BoxError};

const REVOKED: &str = "The credential is no longer valid";
const INTERRUPTED: &str = "The credential has to be checked again";

/// A request that has missed more revocations than this is ended too.
const MISSED_MAX: usize = 256;

type IsRevoked = Arc<dyn Fn(&str) -> bool + Send + Sync>;

static REVOCATIONS: LazyLock<broadcast::Sender<(IsRevoked, StatusCode)>> =
    LazyLock::new(|| broadcast::Sender::new(MISSED_MAX));

/// Ends the requests in progress whose `Authorization` header `is_revoked`. New requests must already be refused.
pub fn revoke(is_revoked: impl Fn(&str) -> bool + Send + Sync + 'static) {
    // It fails if no request is in progress.
    let _ = REVOCATIONS.send((Arc::new(is_revoked), StatusCode::UNAUTHORIZED));
}

/// The same with 503, for credentials that may still be valid: clients try again.
pub fn interrupt(is_affected: impl Fn(&str) -> bool + Send + Sync + 'static) {
    let _ = REVOCATIONS.send((Arc::new(is_affected), StatusCode::SERVICE_UNAVAILABLE));
}

/// Completes when a request's credential is revoked. `None`: it has none.
pub struct Revocation(Option<BoxFuture<'static, StatusCode>>);

impl Revocation {
    /// Must be called before the request is authenticated, so that no revocation falls in between.
    pub fn of(headers: &HeaderMap) -> Self {
        Self(headers.get(AUTHORIZATION).cloned().map(|header| {
            let mut revocations = REVOCATIONS.subscribe();
            async move {
                let header = header.to_str().unwrap_or_default();
                while let Ok((is_revoked, status)) = revocations.recv().await {
                    if is_revoked(header) {
                        return status;
                    }
                }
                StatusCode::SERVICE_UNAVAILABLE
            }
            .boxed()
        }))
    }

    /// Answers 401 or 503 if the revocation comes before the response, and breaks a streamed body off if it comes later.
    pub async fn guard(
        self,
        response: impl Future<Output = Result<Answer, Infallible>>,
    ) -> Result<Answer, Infallible> {
        let Some(mut revoked) = self.0 else { return response.await };
        let response = tokio::select! {
            biased;
            response = response => response?,
            status = &mut revoked => {
                let text = if status == StatusCode::UNAUTHORIZED { REVOKED } else { INTERRUPTED };
                let mut refusal = Answer::new(Full::from(text).map_err(Into::into).boxed_unsync());
                *refusal.status_mut() = status;
                return Ok(refusal);
            }
        };
        if response.body().is_end_stream() || response.body().size_hint().exact().is_some() {
            return Ok(response);
        }
        Ok(response.map(|body| GuardedBody { body, revoked: Some(revoked) }.boxed_unsync()))
    }
}

struct GuardedBody {
    body: UnsyncBoxBody<Bytes, BoxError>,
    /// `None` once it has completed.
    revoked: Option<BoxFuture<'static, StatusCode>>,
}

impl Body for GuardedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.revoked.as_mut().is_some_and(|revoked| revoked.poll_unpin(cx).is_pending()) {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        self.revoked = None;
        Poll::Ready(Some(Err(REVOKED.into())))
    }
}
