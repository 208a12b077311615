//! The HTTP client for an authority. It bounds answers, and notes the rate limits that instant-acme doesn't show.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use meros_master_routing::orders::Failure;
use meros_objects::kinds::acme::AcmeAccount;
use meros_runtime::client::outside;
use meros_runtime::sync::lock;
use meros_runtime::tls::connect::root_cause;
use serde_json::Value;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_BYTES_MAX: usize = 256 << 10;
/// For a rate limit without `Retry-After`.
const LIMITED_FOR: Duration = Duration::from_hours(1);
const RETRY_AFTER_MAX: Duration = Duration::from_hours(7 * 24);

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct Client {
    http: reqwest::Client,
    /// Of the last refusal.
    retry_after: Arc<Mutex<Option<Duration>>>,
}

impl Client {
    pub(super) async fn new(spec: &AcmeAccount) -> Result<Self, String> {
        let url: Uri = spec.directory.parse().map_err(|_| "directory: it is no valid URL")?;
        let http = outside::trusting(spec.authority.as_deref())
            .await?
            .https_only(true)
            .timeout(ANSWER_TIMEOUT);
        let is_local = matches!(url.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
        let http = if is_local { http.no_proxy() } else { http };
        Ok(Self { http: http.build().map_err(|it| root_cause(&it))?, retry_after: Arc::default() })
    }

    pub(super) fn account(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.clone()))
    }

    pub(super) fn failure(&self, error: &Error) -> Failure {
        let limited = is_problem(error, "rateLimited").then_some(LIMITED_FOR);
        let why = error.to_string().replacen("API error", "the authority says", 1);
        Failure { why, retry_after: lock(&self.retry_after).or(limited) }
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, AnyError> {
        let (head, body) = request.into_parts();
        let (url, is_directory) = (head.uri.to_string(), head.method == http::Method::GET);
        let body = body.collect().await?.to_bytes();
        let answer =
            self.http.request(head.method, &url).headers(head.headers).body(body).send().await;
        let answer = answer.map_err(|it| format!("cannot reach {url}: {}", root_cause(&it)))?;
        let (mut parts, body) = Response::<reqwest::Body>::from(answer).into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes();
        // instant-acme panics at a huge `Retry-After`, and at a `newNonce` that is no URL.
        let wait = parts.headers.remove(RETRY_AFTER).and_then(|it| delay(it.to_str().ok()?));
        parts.headers.extend(wait.map(|it| (RETRY_AFTER, it.as_secs().into())));
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !parts.status.is_success() {
            let is_limited = parts.status == StatusCode::TOO_MANY_REQUESTS;
            *lock(&self.retry_after) = wait.or(is_limited.then_some(LIMITED_FOR));
            if is_directory || !json["type"].is_string() {
                return Err(format!("{url} answers {}", parts.status).into());
            }
        }
        if is_directory && json["newNonce"].as_str().is_none_or(|it| it.parse::<Uri>().is_err()) {
            return Err(format!("{url} is no ACME directory").into());
        }
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let sending = self.clone().send(request);
        Box::pin(async { sending.await.map_err(Error::Other) })
    }
}

/// Whether the authority has refused with this type of RFC 8555, 6.7.
pub(super) fn is_problem(error: &Error, name: &str) -> bool {
    matches!(error, Error::Api(it) if it.r#type.as_ref().is_some_and(|it| it.ends_with(name)))
}

/// Parses `Retry-After`: seconds, or a date.
fn delay(text: &str) -> Option<Duration> {
    let until = || jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok();
    let left = || until()?.duration_since(jiff::Timestamp::now()).try_into().ok();
    text.parse().ok().map(Duration::from_secs).or_else(left).map(|it| it.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_in_both_forms_and_bounded() {
        assert_eq!(delay("120"), Some(Duration::from_secs(120)));
        assert_eq!(delay("18446744073709551615"), Some(RETRY_AFTER_MAX));
        assert_eq!(delay("Fri, 01 Jan 2100 00:00:00 GMT"), Some(RETRY_AFTER_MAX));
        assert_eq!(delay("Sat, 01 Jan 2000 00:00:00 GMT"), None);
    }
}
