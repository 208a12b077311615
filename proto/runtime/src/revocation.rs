//! Ends the requests in progress of a credential that is no longer valid.
//!
//! A request is authenticated once, but event streams and sessions in containers last for days. The
//! [`server`](crate::server) guards each request that has an `Authorization` header, and [`revoke`] ends it.
//! Global, because a process has one set of credentials.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame};
use meros_proto::error_code::ErrorCode;
use tokio::sync::broadcast;
use tokio::time::timeout;

use crate::http::with_code;
use crate::server::{Answer, BoxError};

const REVOKED: &str = "The credential is no longer valid";
const INTERRUPTED: &str = "The credential has to be checked again";

/// A request that has missed more revocations than this is ended too.
const MISSED_MAX: usize = 256;

type BoxedBody = UnsyncBoxBody<Bytes, BoxError>;
type IsAffected = Arc<dyn Fn(&str) -> bool + Send + Sync>;

#[derive(Clone, Copy)]
enum Order {
    End(StatusCode),
    /// For at most this long.
    Hold(Duration),
    Resume,
}

static ORDERS: LazyLock<broadcast::Sender<(IsAffected, Order)>> =
    LazyLock::new(|| broadcast::Sender::new(MISSED_MAX));

fn send(is_affected: impl Fn(&str) -> bool + Send + Sync + 'static, order: Order) {
    // It fails if no request is in progress.
    let _ = ORDERS.send((Arc::new(is_affected), order));
}

/// Ends the requests in progress whose `Authorization` header `is_revoked`. New requests must already be refused.
pub fn revoke(is_revoked: impl Fn(&str) -> bool + Send + Sync + 'static) {
    send(is_revoked, Order::End(StatusCode::UNAUTHORIZED));
}

/// The same with 503, for credentials that may still be valid: clients try again.
pub fn interrupt(is_affected: impl Fn(&str) -> bool + Send + Sync + 'static) {
    send(is_affected, Order::End(StatusCode::SERVICE_UNAVAILABLE));
}

/// For credentials that can't be checked just now. Streams are interrupted at once. A request without an answer
/// stands still until [`resume`], and is interrupted after `limit`: its client could not tell whether to repeat it.
pub fn hold(is_affected: impl Fn(&str) -> bool + Send + Sync + 'static, limit: Duration) {
    send(is_affected, Order::Hold(limit));
}

/// Lets held requests go on. Those whose credential has become invalid must have been revoked before.
pub fn resume(is_affected: impl Fn(&str) -> bool + Send + Sync + 'static) {
    send(is_affected, Order::Resume);
}

/// Learns what happens to a request's credential. `None`: it has none.
pub struct Revocation(Option<Orders>);

struct Orders {
    header: HeaderValue,
    all: broadcast::Receiver<(IsAffected, Order)>,
}

impl Orders {
    /// The next one for this request.
    async fn next(&mut self) -> Order {
        while let Ok((is_affected, order)) = self.all.recv().await {
            if is_affected(self.header.to_str().unwrap_or_default()) {
                return order;
            }
        }
        Order::End(StatusCode::SERVICE_UNAVAILABLE)
    }

    /// # Errors
    /// The status with which the held request ends.
    async fn until_resumed(&mut self, limit: Duration) -> Result<(), StatusCode> {
        let decided = timeout(limit, async {
            loop {
                match self.next().await {
                    Order::End(status) => return Err(status),
                    Order::Hold(_) => {}
                    Order::Resume => return Ok(()),
                }
            }
        });
        decided.await.unwrap_or(Err(StatusCode::SERVICE_UNAVAILABLE))
    }
}

impl Revocation {
    /// Must be called before the request is authenticated, so that no revocation falls in between.
    pub fn of(headers: &HeaderMap) -> Self {
        let header = headers.get(AUTHORIZATION).cloned();
        Self(header.map(|header| Orders { header, all: ORDERS.subscribe() }))
    }

    /// Answers 401 or 503 if the revocation comes before the response, and breaks a streamed body off if it comes later.
    pub async fn guard(
        mut self,
        response: impl Future<Output = Result<Answer, Infallible>>,
    ) -> Result<Answer, Infallible> {
        let Some(orders) = &mut self.0 else { return response.await };
        let mut response = pin!(response);
        let response = loop {
            let order = tokio::select! {
                biased;
                response = &mut response => break response?,
                order = orders.next() => order,
            };
            let going_on = match order {
                Order::End(status) => Err(status),
                Order::Hold(limit) => orders.until_resumed(limit).await,
                Order::Resume => Ok(()),
            };
            if let Err(status) = going_on {
                return Ok(refusal(status));
            }
        };
        if response.body().is_end_stream() || response.body().size_hint().exact().is_some() {
            return Ok(response);
        }
        Ok(response.map(|body| self.guard_stream(body)))
    }

    /// Breaks `body` off when the request is ended or held. A request's own body needs that if another task reads it.
    pub fn guard_stream(self, body: BoxedBody) -> BoxedBody {
        let Some(mut orders) = self.0 else { return body };
        let revoked = async move { while matches!(orders.next().await, Order::Resume) {} };
        GuardedBody { body, revoked: Some(revoked.boxed()) }.boxed_unsync()
    }
}

fn refusal(status: StatusCode) -> Answer {
    let (text, code) = match status {
        StatusCode::UNAUTHORIZED => (REVOKED, None),
        _ => (INTERRUPTED, Some(ErrorCode::LeaderSilent)),
    };
    let mut refusal = Answer::new(Full::from(text).map_err(Into::into).boxed_unsync());
    *refusal.status_mut() = status;
    with_code(refusal, code)
}

struct GuardedBody {
    body: BoxedBody,
    /// `None` once it has completed.
    revoked: Option<BoxFuture<'static, ()>>,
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use meros_proto::error_code::ERROR_HEADER;
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    fn revocation_of(credential: &'static str) -> Revocation {
        let header = (AUTHORIZATION, HeaderValue::from_static(credential));
        Revocation::of(&HeaderMap::from_iter([header]))
    }

    #[tokio::test(start_paused = true)]
    async fn a_held_request_does_nothing_until_its_credential_is_confirmed() {
        for (credential, status, code) in [
            ("confirmed", 200, None),
            ("removed meanwhile", 401, None),
            ("never confirmed", 503, Some("leader-silent")),
        ] {
            let has_acted = AtomicBool::new(false);
            let request = revocation_of(credential).guard(async {
                sleep(Duration::from_secs(1)).await;
                has_acted.store(true, Ordering::Relaxed);
                Ok(Answer::default())
            });
            let is_it = move |header: &str| header == credential;
            let (answer, ()) = tokio::join!(request, async {
                hold(is_it, LIMIT);
                sleep(LIMIT / 2).await;
                assert!(!has_acted.load(Ordering::Relaxed), "{credential}");
                if status == 401 {
                    revoke(is_it);
                }
                if status != 503 {
                    resume(is_it);
                }
            });
            let answer = answer.unwrap();
            assert_eq!(answer.status(), status, "{credential}");
            assert_eq!(answer.headers().get(ERROR_HEADER).map(|it| it.to_str().unwrap()), code);
            assert_eq!(has_acted.into_inner(), status == 200, "{credential}");
        }
    }

    #[tokio::test]
    async fn a_stream_is_not_held_but_ends() {
        let body = || Full::from("text").map_err(Into::into).boxed_unsync();
        let [held, other] = ["held", "other"].map(|it| revocation_of(it).guard_stream(body()));
        hold(|header| header == "held", LIMIT);
        resume(|header| ["held", "other"].contains(&header));
        assert!(held.collect().await.is_err());
        assert_eq!(other.collect().await.unwrap().to_bytes(), "text");
    }
}
