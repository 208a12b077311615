//! Waits for the authority: until it has validated an order, and until it has issued the certificate.

use std::time::Duration;

use instant_acme::{Error, Order, OrderStatus, RetryPolicy};
use tokio::time::{Instant, sleep, sleep_until};

use super::client::is_problem;

/// For each of the two steps.
const WAIT_MAX: Duration = Duration::from_mins(4);
/// After each round, the challenge is asked for its error.
const ROUND: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(15));
const PAUSE: Duration = Duration::from_secs(5);

/// An authority that can't connect may leave the order pending, and note that only in the challenge (RFC 8555, 8.2).
pub(super) async fn until_ready(order: &mut Order) -> Result<(), Error> {
    let latest = Instant::now() + WAIT_MAX;
    loop {
        let retry_at = match order.poll_ready(&ROUND).await {
            Ok(OrderStatus::Ready) => return Ok(()),
            Ok(_) => {
                let refusal = Error::Str("the authority has refused the order");
                return Err(error_of_challenge(order).await.unwrap_or(refusal));
            }
            Err(Error::Timeout(retry_at)) => retry_at,
            Err(error) => return Err(error),
        };
        if let Some(error) = error_of_challenge(order).await {
            return Err(error);
        }
        pause(Error::Timeout(retry_at), latest).await?;
    }
}

/// Returns the chain. Once the authority may have the request, a failed call doesn't end the order: the certificate
/// may exist, and count against a rate limit.
pub(super) async fn finalize(order: &mut Order, request: &[u8]) -> Result<String, Error> {
    let latest = Instant::now() + WAIT_MAX;
    loop {
        let attempt = async {
            if order.state().status == OrderStatus::Ready {
                order.finalize_csr(request).await?;
            }
            order.poll_certificate(&ROUND).await
        };
        let error = match attempt.await {
            Ok(chain) => return Ok(chain),
            Err(error) => error,
        };
        let may_pass = ["serverInternal", "badNonce", "orderNotReady"];
        let is_final = match order.state().status {
            OrderStatus::Invalid => true,
            OrderStatus::Ready => {
                matches!(error, Error::Api(_)) && !may_pass.iter().any(|it| is_problem(&error, it))
            }
            _ => false,
        };
        if is_final {
            return Err(error);
        }
        pause(error, latest).await?;
        // It tells whether a request without an answer has arrived. If this fails, so does the next attempt.
        let _ = order.refresh().await;
    }
}

/// Waits as long as the authority has asked for. Returns `error` if there is no time for another attempt.
async fn pause(error: Error, latest: Instant) -> Result<(), Error> {
    match error {
        Error::Timeout(Some(retry_at)) if Instant::from(retry_at) < latest => {
            sleep_until(retry_at.into()).await;
        }
        Error::Timeout(Some(_)) => return Err(error),
        _ if Instant::now() + PAUSE < latest => sleep(PAUSE).await,
        _ => return Err(error),
    }
    Ok(())
}

async fn error_of_challenge(order: &mut Order) -> Option<Error> {
    let mut all = order.authorizations();
    let mut first = all.next().await?.ok()?;
    let state = first.refresh().await.ok()?;
    state.challenges.iter().find_map(|it| it.error.clone()).map(Error::Api)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use bytes::Bytes;
    use futures_util::future::BoxFuture;
    use http::{Request, Response};
    use instant_acme::{
        Account, BodyWrapper, BytesResponse, HttpClient, Identifier, NewAccount, NewOrder,
    };
    use meros_runtime::sync::lock;
    use serde_json::json;

    use super::*;

    /// An authority in memory.
    #[derive(Default)]
    struct State {
        status: &'static str,
        /// The paths whose next answer is lost, after the request has had its effect.
        losses: Vec<&'static str>,
        refuses_request: bool,
        finalizations: u32,
    }

    #[derive(Clone)]
    struct Authority(Arc<Mutex<State>>);

    impl Authority {
        fn answer(&self, path: &str) -> Result<BytesResponse, Error> {
            let (mut state, url) = (lock(&self.0), |path| format!("https://acme.test/{path}"));
            let problem = |kind, detail| json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail});
            if path == "/finalize" {
                state.finalizations += 1;
                state.status = if state.refuses_request { "ready" } else { "valid" };
            }
            if let Some(index) = state.losses.iter().position(|it| *it == path) {
                state.losses.remove(index);
                return Err(Error::Other("no answer".into()));
            }
            let (code, body) = match path {
                "/directory" => (
                    200,
                    json!({"newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new")}),
                ),
                "/finalize" if state.refuses_request => (400, problem("badCSR", "a weak key")),
                "/authorization" => {
                    let error = problem("connection", "no route to the host");
                    let challenge = json!({"type": "http-01", "url": url("challenge"), "token": "t", "status": "pending", "error": error});
                    let name = json!({"type": "dns", "value": "shop.test"});
                    (
                        200,
                        json!({"identifier": name, "status": "pending", "challenges": [challenge]}),
                    )
                }
                "/certificate" => (200, json!("chain")),
                _ => (
                    200,
                    json!({
                        "status": state.status, "authorizations": [url("authorization")],
                        "finalize": url("finalize"), "certificate": url("certificate"),
                    }),
                ),
            };
            let head = Response::builder().status(code).header("replay-nonce", "n");
            let (parts, ()) = head.header("location", url("order")).body(())?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(Bytes::from(body.to_string())) })
        }

        async fn with_order(state: State) -> (Self, Order) {
            let authority = Self(Arc::new(Mutex::new(state)));
            let new = NewAccount {
                contact: &[],
                terms_of_service_agreed: true,
                only_return_existing: false,
            };
            let builder = Account::builder_with_http(Box::new(authority.clone()));
            let created =
                builder.create(&new, "https://acme.test/directory".to_owned(), None).await;
            let (account, names) =
                (created.expect("an account").0, [Identifier::Dns("shop.test".into())]);
            (authority, account.new_order(&NewOrder::new(&names)).await.expect("an order"))
        }
    }

    impl HttpClient for Authority {
        fn request(
            &self,
            request: Request<BodyWrapper<Bytes>>,
        ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
            Box::pin(std::future::ready(self.answer(request.uri().path())))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_challenge_that_stays_pending_reports_its_error_soon() {
        let (_, mut order) =
            Authority::with_order(State { status: "pending", ..State::default() }).await;
        let began = Instant::now();
        let error = until_ready(&mut order).await.expect_err("it stays pending");
        assert!(error.to_string().contains("no route to the host"), "{error}");
        assert!(began.elapsed() < Duration::from_mins(1));
    }

    #[tokio::test(start_paused = true)]
    async fn lost_answers_after_finalizing_keep_the_order_and_a_refusal_ends_it() {
        for (losses, refuses_request, expected) in [
            (vec!["/order", "/order", "/certificate"], false, "chain"),
            (vec!["/finalize"], false, "chain"),
            (vec!["/order"; 999], false, "no answer"),
            (vec![], true, "a weak key"),
        ] {
            let state = State { status: "ready", losses, refuses_request, finalizations: 0 };
            let (authority, mut order) = Authority::with_order(state).await;
            let outcome =
                finalize(&mut order, b"request").await.unwrap_or_else(|it| it.to_string());
            assert!(outcome.contains(expected), "{outcome}");
            assert_eq!(lock(&authority.0).finalizations, 1, "{expected}");
        }
    }
}
