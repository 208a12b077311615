//! Talks to one identity provider: discovery, keys, and the endpoints of both flows.
//!
//! The masters prove that they are the client with its secret, or with PKCE alone. Their requests obey
//! `HTTPS_PROXY`, unless the issuer is on loopback.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meros_api::sessions::DeviceCodes;
use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_runtime::client::outside;
use meros_runtime::clock::Clock;
use meros_runtime::tls::connect::root_cause;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, RequestBuilder, StatusCode, Url};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::SignInError;
use super::id_token::{self, Expected, Fault};
use super::user::Claims;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 256 << 10;
const KEYS_MAX: usize = 100;
/// How long metadata and keys are used, so also a key that the provider has withdrawn.
const CACHED: Duration = Duration::from_secs(600);
/// The least time between two fetches of them.
const FETCH_PAUSE: Duration = Duration::from_secs(1);
/// Before `VERIFIER:CODE` in the device code that a user gets, so that any master can redeem it.
const WITH_VERIFIER: &str = "meros-pkce:";

pub(super) struct Provider {
    pub(super) spec: IdentityProvider,
    client: Client,
    /// The last fetch, with the time of its end.
    fetched: Mutex<Option<(Instant, Fetched)>>,
}

type Fetched = Result<Arc<Published>, String>;

/// What a provider publishes about itself.
struct Published {
    authorization: Url,
    token: Url,
    userinfo: Option<Url>,
    device: Option<Url>,
    takes_secret_in_form: bool,
    takes_secret_in_header: bool,
    keys: Vec<Value>,
}

/// The cluster as one of the provider's clients.
#[derive(Clone, Copy)]
struct Credential<'a> {
    id: &'a str,
    secret: Option<&'a str>,
}

/// Where a request has a client's secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SecretIn {
    Form,
    Header,
    HeaderWithIdInForm,
}

/// What a user brings back from the provider.
pub(super) enum Grant<'a> {
    Code { code: &'a str, verifier: &'a str, redirect_uri: &'a str },
    Device(&'a str),
}

pub(super) enum Redeemed {
    Claims(Claims),
    /// The user hasn't confirmed the device's code yet.
    Pending {
        slow_down: bool,
    },
}

/// Whether a provider answers as its spec says.
pub(crate) async fn check(spec: &IdentityProvider) -> Result<(), String> {
    Provider::new(spec.clone()).await?.fetch().await.map(drop).map_err(|it| format!("issuer: {it}"))
}

impl Provider {
    /// `spec` has the client secret, if there is one.
    pub(super) async fn new(spec: IdentityProvider) -> Result<Self, String> {
        let issuer = parse_url(&spec.issuer, true).map_err(|why| format!("issuer: {why}"))?;
        let client = outside::trusting(spec.authority.as_deref())
            .await?
            .user_agent("Meros")
            // A code can't be sent twice, so it must not meet a connection that the provider has closed.
            .pool_max_idle_per_host(0)
            .timeout(ANSWER_TIMEOUT);
        let client = if is_local(&issuer) { client.no_proxy() } else { client };
        let client = client.build().map_err(|it| root_cause(&it))?;
        Ok(Self { spec, client, fetched: Mutex::default() })
    }

    /// Where a browser signs in.
    pub(super) async fn authorization_url(
        &self,
        redirect_uri: &str,
        state: &str,
        verifier: &str,
    ) -> Result<String, SignInError> {
        let mut url = self.published(None).await?.authorization.clone();
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.spec.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &self.scope()),
            ("state", state),
            ("nonce", &nonce_of(verifier)),
            ("code_challenge", &hashed(verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Begins the device flow (RFC 8628), and returns what its user needs.
    ///
    /// Providers don't publish what this request needs, so the next variant follows a refusal. The form is first,
    /// since Dex ignores the header and fails only after the user has confirmed.
    pub(super) async fn device_code(&self, verifier: &str) -> Result<Value, SignInError> {
        let published = self.published(None).await?;
        let none = || SignInError::Invalid("The identity provider has no device flow".to_owned());
        let (url, scope) = (published.device.as_ref().ok_or_else(none)?, self.scope());
        let (client, challenge) = (self.device_credential(), hashed(verifier));
        let places: &[SecretIn] = match client.secret {
            None => &[SecretIn::Form],
            Some(_) if published.takes_secret_in_form => {
                &[SecretIn::Form, SecretIn::HeaderWithIdInForm, SecretIn::Header]
            }
            Some(_) => &[SecretIn::HeaderWithIdInForm, SecretIn::Header],
        };
        let mut refused = Value::Null;
        for has_challenge in [false, true] {
            let mut form = vec![("scope", &*scope)];
            if has_challenge {
                form.extend([("code_challenge", &*challenge), ("code_challenge_method", "S256")]);
            }
            for place in places {
                let answer = self.post(url, client, *place, form.clone()).await?;
                if let Some(codes) = device_codes(&answer, has_challenge.then_some(verifier)) {
                    return Ok(json!(codes));
                }
                if refused.is_null() || refused["error"] == "invalid_client" {
                    refused = answer;
                }
            }
        }
        Err(refusal(&refused))
    }

    pub(super) async fn redeem(&self, grant: Grant<'_>) -> Result<Redeemed, SignInError> {
        let (client, form, nonce) = match grant {
            Grant::Code { code, verifier, redirect_uri } => {
                let form = vec![
                    ("grant_type", "authorization_code"),
                    ("code", code),
                    ("code_verifier", verifier),
                    ("redirect_uri", redirect_uri),
                ];
                (self.credential(), form, Some(nonce_of(verifier)))
            }
            Grant::Device(code) => {
                let kind = "urn:ietf:params:oauth:grant-type:device_code";
                let mut form = vec![("grant_type", kind)];
                match code.strip_prefix(WITH_VERIFIER).and_then(|it| it.split_once(':')) {
                    Some((verifier, code)) => {
                        form.extend([("device_code", code), ("code_verifier", verifier)]);
                    }
                    None => form.push(("device_code", code)),
                }
                (self.device_credential(), form, None)
            }
        };
        let published = self.published(None).await?;
        let takes_only_form = published.takes_secret_in_form && !published.takes_secret_in_header;
        let place = if takes_only_form { SecretIn::Form } else { SecretIn::Header };
        let answer = self.post(&published.token, client, place, form).await?;
        let token = match (answer["id_token"].as_str(), answer["error"].as_str()) {
            (Some(token), None) => token,
            (_, Some(error @ ("authorization_pending" | "slow_down"))) if nonce.is_none() => {
                return Ok(Redeemed::Pending { slow_down: error == "slow_down" });
            }
            _ => return Err(refusal(&answer)),
        };
        let mut claims =
            Claims(vec![self.verify(token, client.id, nonce.as_deref(), &published).await?]);
        if !claims.are_complete(&self.spec)
            && let Some((url, access)) =
                published.userinfo.as_ref().zip(answer["access_token"].as_str())
        {
            match read(self.client.get(url.clone()).bearer_auth(access), url).await {
                Ok((StatusCode::OK, more)) if more["sub"] == claims.0[0]["sub"] => {
                    claims.0.push(more);
                }
                // Claims only add rights.
                other => warn!(%url, answer = ?other.map(|it| it.0), "no claims about this user"),
            }
        }
        Ok(Redeemed::Claims(claims))
    }

    async fn verify(
        &self,
        token: &str,
        client_id: &str,
        nonce: Option<&str>,
        known: &Published,
    ) -> Result<Value, SignInError> {
        let now = Clock::start().now().wall.as_secs_f64();
        let expected = Expected { issuer: &self.spec.issuer, client_id, nonce, now };
        let mut verified = id_token::verify(token, &known.keys, &expected);
        if verified == Err(Fault::Signature) {
            let current = self.published(Some(Instant::now())).await?;
            verified = id_token::verify(token, &current.keys, &expected);
        }
        verified.map_err(|fault| SignInError::Unproven(format!("the ID token {fault}")))
    }

    /// From the cache, unless that is older than `since`. Callers share one fetch, and also its failure.
    async fn published(&self, since: Option<Instant>) -> Result<Arc<Published>, SignInError> {
        let asked = Instant::now();
        let mut fetched = self.fetched.lock().await;
        if let Some((at, last)) = &*fetched {
            let is_usable = last.is_ok() && since.is_none() && at.elapsed() < CACHED;
            if is_usable || *at >= since.unwrap_or(asked) {
                return last.clone().map_err(SignInError::Provider);
            }
            sleep_until(*at + FETCH_PAUSE).await;
        }
        let new = self.fetch().await.map(Arc::new);
        fetched.insert((Instant::now(), new)).1.clone().map_err(SignInError::Provider)
    }

    async fn fetch(&self) -> Result<Published, String> {
        let issuer = &self.spec.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let url = parse_url(&url, true)?;
        let metadata = self.get(&url).await?;
        if metadata["issuer"] != *issuer {
            return Err(format!("it calls itself {:.200}", metadata["issuer"].to_string()));
        }
        let optional = |name: &str| {
            let found = metadata[name].as_str().map(|it| parse_url(it, url.scheme() == "http"));
            found.transpose().map_err(|why| format!("its {name}: {why}"))
        };
        let required = |name: &str| optional(name)?.ok_or_else(|| format!("it has no {name}"));
        let methods = metadata["token_endpoint_auth_methods_supported"].as_array();
        let takes = |method: &str| methods.is_some_and(|all| all.iter().any(|it| it == method));
        let keys = self.get(&required("jwks_uri")?).await?;
        let keys = keys["keys"].as_array().filter(|it| it.len() <= KEYS_MAX);
        Ok(Published {
            authorization: required("authorization_endpoint")?,
            token: required("token_endpoint")?,
            userinfo: optional("userinfo_endpoint")?,
            device: optional("device_authorization_endpoint")?,
            takes_secret_in_form: takes("client_secret_post"),
            takes_secret_in_header: takes("client_secret_basic"),
            keys: keys.ok_or(format!("it has no list of up to {KEYS_MAX} keys"))?.clone(),
        })
    }

    async fn get(&self, url: &Url) -> Result<Value, String> {
        match read(self.client.get(url.clone()), url).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(format!("{url} answers {status}")),
        }
    }

    /// Sends a form as the client. The answer may be a refusal.
    async fn post<'a>(
        &self,
        url: &Url,
        Credential { id, secret }: Credential<'a>,
        place: SecretIn,
        mut form: Vec<(&'a str, &'a str)>,
    ) -> Result<Value, SignInError> {
        let mut request = self.client.post(url.clone());
        match secret {
            Some(secret) if place != SecretIn::Form => {
                // RFC 6749 2.3.1.
                let encoded =
                    |it: &str| String::from_iter(form_urlencoded::byte_serialize(it.as_bytes()));
                request = request.basic_auth(encoded(id), Some(encoded(secret)));
                form.extend((place == SecretIn::HeaderWithIdInForm).then_some(("client_id", id)));
            }
            secret => {
                form.push(("client_id", id));
                form.extend(secret.map(|it| ("client_secret", it)));
            }
        }
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(body);
        match read(request, url).await.map_err(SignInError::Provider)? {
            (status, _) if status.is_server_error() => {
                Err(SignInError::Provider(format!("{url} answers {status}")))
            }
            (_, body) => Ok(body),
        }
    }

    fn credential(&self) -> Credential<'_> {
        Credential { id: &self.spec.client_id, secret: self.spec.client_secret.as_deref() }
    }

    fn device_credential(&self) -> Credential<'_> {
        match &self.spec.device_client_id {
            Some(id) => Credential { id, secret: self.spec.device_client_secret.as_deref() },
            None => self.credential(),
        }
    }

    fn scope(&self) -> String {
        let others = self.spec.scopes.iter().map(String::as_str).filter(|it| *it != "openid");
        Vec::from_iter(["openid"].into_iter().chain(others)).join(" ")
    }
}

/// The status and the JSON object of an answer.
async fn read(request: RequestBuilder, url: &Url) -> Result<(StatusCode, Value), String> {
    let failed = |error: reqwest::Error| format!("{url} doesn't answer: {}", root_cause(&error));
    let mut response = request.header(ACCEPT, "application/json").send().await.map_err(failed)?;
    let (status, mut body) = (response.status(), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend_from_slice(&chunk);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(format!("{url} answers more than {} KiB", ANSWER_BYTES_MAX >> 10));
        }
    }
    let body = serde_json::from_slice(&body).ok().filter(Value::is_object);
    Ok((status, body.ok_or_else(|| format!("{url} answers {status} without JSON"))?))
}

fn device_codes(answer: &Value, verifier: Option<&str>) -> Option<DeviceCodes> {
    let urls = ["verification_uri_complete", "verification_uri", "verification_url"];
    let prefix = verifier.map(|it| format!("{WITH_VERIFIER}{it}:")).unwrap_or_default();
    Some(DeviceCodes {
        url: urls.iter().find_map(|name| answer[name].as_str())?.to_owned(),
        user_code: answer["user_code"].as_str()?.to_owned(),
        device_code: prefix + answer["device_code"].as_str()?,
        interval_seconds: answer["interval"].as_u64().unwrap_or(5),
    })
}

fn refusal(answer: &Value) -> SignInError {
    let reason = ["error", "error_description"].into_iter().filter_map(|it| answer[it].as_str());
    SignInError::Unproven(match Vec::from_iter(reason).join(": ") {
        reason if reason.is_empty() => "the provider's answer is incomplete".to_owned(),
        reason => format!("the provider answers {reason:.300}"),
    })
}

fn parse_url(text: &str, may_be_plain: bool) -> Result<Url, String> {
    let is_safe = |url: &Url| match url.scheme() {
        "http" => may_be_plain && is_local(url),
        scheme => scheme == "https",
    };
    let url = Url::parse(text).ok().filter(|it| is_safe(it) && !it.authority().contains('@'));
    url.ok_or_else(|| {
        "it must be an https:// URL without a user; http is only for 127.0.0.1".into()
    })
}

fn is_local(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn hashed(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

/// So a stolen code is useless without the verifier, also at a provider that ignores PKCE.
fn nonce_of(verifier: &str) -> String {
    hashed(&format!("nonce {verifier}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_secrets_cross_the_network_only_with_tls() {
        for (url, may_be_plain, is_valid) in [
            ("https://id.example/realms/a", false, true),
            ("http://127.0.0.1:9000", true, true),
            ("http://127.0.0.1:9000", false, false),
            ("http://id.example", true, false),
            ("https://:password@id.example", true, false),
            ("javascript:alert(1)", true, false),
            ("id.example", true, false),
        ] {
            assert_eq!(parse_url(url, may_be_plain).is_ok(), is_valid, "{url}");
        }
    }
}
