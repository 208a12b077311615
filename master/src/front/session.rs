//! Sessions of browsers, with `--access cluster`.
//!
//! A browser sends a host's cookies to all its ports, also to those of tasks. So a session has two halves: the
//! cookie is the user's credential, encrypted, and its key is the *proof*. Our scripts keep that in the origin's
//! storage and send it as a header, which no link, form, `<script>` or `EventSource` can. A navigation gets a
//! page without data, whose script fetches the real one.
//!
//! Masters store nothing of this, so a session is valid on each of them, and exactly as long as its credential.
//! With single sign-on that is a token of its own, which signing out removes: see [`crate::sso`].

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use meros_master_term::request::is_read;
use meros_runtime::http::browser::SEC_FETCH_SITE;
use meros_runtime::revocation::Revocation;
use meros_runtime::server::{Answer, Connection};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::paths::Route;

/// POST with a credential signs in, DELETE signs out.
pub(crate) const PATH: &str = "/session";
pub(super) const PROOF_HEADER: &str = "meros-proof";

const LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// Browsers keep cookies of up to 4 KiB.
const SESSION_CREDENTIAL_BYTES_MAX: usize = 2 << 10;

/// Answers what needs no credential, and gives other requests that of their session.
pub(crate) async fn around<T, F>(
    mut request: Request<T>,
    next: impl FnOnce(Request<T>) -> F,
) -> Result<Answer, Infallible>
where
    F: Future<Output = Result<Answer, Infallible>>,
{
    if let Some(response) = public(&request) {
        return Ok(response.map(|body| Full::new(body).map_err(Into::into).boxed_unsync()));
    }
    if !request.headers().contains_key(PROOF_HEADER) {
        return next(request).await;
    }
    // A session can't begin another one, which would outlast it. Nor may its end interrupt signing out or in.
    let below = request.uri().path().strip_prefix(PATH);
    let needs_none = below.is_some_and(|it| it.is_empty() || it.starts_with('/'));
    let credential = credential_of(&request).filter(|_| !needs_none);
    let mut derived = HeaderMap::new();
    derived.extend(credential.map(|it| (header::AUTHORIZATION, it)));
    let revocation = Revocation::of(&derived);
    request.headers_mut().extend(derived);
    let mut answer = revocation.guard(next(request)).await?;
    // The browser would show its own dialog.
    answer.headers_mut().remove(header::WWW_AUTHENTICATE);
    Ok(answer)
}

/// Begins a session with `credential`, a header `Authorization` that has been accepted.
pub(crate) fn begin<T>(request: &Request<T>, credential: &[u8]) -> Response<Bytes> {
    if credential.len() > SESSION_CREDENTIAL_BYTES_MAX {
        let mut response = Response::new("The credential is too long for a session".into());
        *response.status_mut() = StatusCode::BAD_REQUEST;
        return response;
    }
    let (sealed, proof) = seal(credential, now() + LIFETIME.as_secs());
    Response::builder()
        .header(header::SET_COOKIE, cookie(request, &sealed, LIFETIME))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::CACHE_CONTROL, "no-store")
        .body(format!(r#"{{"proof":"{proof}"}}"#).into())
        .expect("the headers are valid")
}

/// Makes `response` delete the session's cookie.
pub(crate) fn without_cookie<T>(
    request: &Request<T>,
    mut response: Response<Bytes>,
) -> Response<Bytes> {
    response.headers_mut().insert(header::SET_COOKIE, cookie(request, "", Duration::ZERO));
    response
}

fn public<T>(request: &Request<T>) -> Option<Response<Bytes>> {
    let (path, headers) = (request.uri().path(), request.headers());
    if !is_read(request.method()) {
        return None;
    }
    if let Some(name) = path.strip_prefix("/ui/assets/") {
        return meros_web::asset(name);
    }
    let is_navigation =
        headers.get(header::ACCEPT).is_some_and(|it| it.as_bytes().starts_with(b"text/html"))
            && !headers.contains_key(header::AUTHORIZATION)
            && !headers.contains_key(PROOF_HEADER);
    let is_page = matches!(Route::of(path), Some(Route::Ui | Route::SignIn))
        || path.starts_with("/ui/sign-in/");
    (is_navigation && is_page).then(meros_web::sign_in_page)
}

fn cookie<T>(request: &Request<T>, value: &str, age: Duration) -> HeaderValue {
    let (name, secure) = (cookie_name(request), if is_tls(request) { "; Secure" } else { "" });
    let age = age.as_secs();
    let cookie =
        format!("{name}={value}; Path=/; Max-Age={age}; HttpOnly; SameSite=Strict{secure}");
    cookie.try_into().expect("the cookie has only letters, digits and punctuation")
}

/// It has the port, so that clusters on one host don't sign each other out.
fn cookie_name<T>(request: &Request<T>) -> String {
    let host = request.headers().get(header::HOST).and_then(|it| it.to_str().ok());
    // HTTP/2 has no such header.
    let host = host.or(request.uri().authority().map(|it| it.as_str()));
    let port: Option<u16> = host.and_then(|it| it.rsplit_once(':')?.1.parse().ok());
    format!("{}meros-{}", if is_tls(request) { "__Host-" } else { "" }, port.unwrap_or(0))
}

fn is_tls<T>(request: &Request<T>) -> bool {
    request.extensions().get::<Connection>().is_some_and(|it| it.is_tls)
}

/// The header `Authorization` that the session of `request` stands for.
pub(crate) fn credential_of<T>(request: &Request<T>) -> Option<HeaderValue> {
    let (headers, name) = (request.headers(), cookie_name(request));
    if headers.get(SEC_FETCH_SITE).is_some_and(|site| site != "same-origin") {
        return None;
    }
    let proof = headers.get(PROOF_HEADER)?.to_str().ok()?;
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
    let pairs = cookies.flat_map(|it| it.split(';')).filter_map(|it| it.trim().split_once('='));
    pairs.filter(|it| it.0 == name).find_map(|(_, sealed)| open(sealed, proof, now()))
}

/// Returns the cookie's value and the proof.
fn seal(credential: &[u8], expires: u64) -> (String, String) {
    let proof = meros_access::random::<32>();
    let mut sealed = [&expires.to_be_bytes(), credential].concat();
    let (key, nonce) = key(&proof).expect("it has the length of a key");
    key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).expect("it is short");
    (URL_SAFE_NO_PAD.encode(sealed), URL_SAFE_NO_PAD.encode(proof))
}

fn open(sealed: &str, proof: &str, now: u64) -> Option<HeaderValue> {
    let (key, nonce) = key(&URL_SAFE_NO_PAD.decode(proof).ok()?)?;
    let mut sealed = URL_SAFE_NO_PAD.decode(sealed).ok()?;
    let opened = key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?;
    let (expires, credential) = opened.split_first_chunk()?;
    HeaderValue::from_bytes(credential).ok().filter(|_| now < u64::from_be_bytes(*expires))
}

/// A key seals one message, so the nonce can be constant.
fn key(proof: &[u8]) -> Option<(LessSafeKey, Nonce)> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, proof).ok()?);
    Some((key, Nonce::assume_unique_for_key([0; 12])))
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_opens_only_with_its_proof_and_until_it_expires() {
        let ((cookie, proof), (_, other)) = (seal(b"Bearer a", 100), seal(b"Bearer a", 100));
        assert_eq!(open(&cookie, &proof, 99), Some(HeaderValue::from_static("Bearer a")));
        for (cookie, proof, now) in
            [(&*cookie, &*proof, 100), (&cookie, &other, 0), (&cookie, "", 0), ("", &proof, 0)]
        {
            assert_eq!(open(cookie, proof, now), None);
        }
    }

    #[tokio::test]
    async fn the_end_of_a_former_session_does_not_interrupt_signing_in() {
        const FORMER: &str = "Bearer former";
        let (cookie, proof) = seal(FORMER.as_bytes(), u64::MAX);
        for (path, status) in
            [("/api/v1", 401), ("/session/authorize", 200), ("/session/token", 200)]
        {
            let request = Request::post(path)
                .header(header::COOKIE, format!("meros-0={cookie}"))
                .header(PROOF_HEADER, &proof);
            let answer = around(request.body(()).unwrap(), |_| async {
                meros_runtime::revocation::revoke(|it| it == FORMER);
                tokio::task::yield_now().await;
                Ok(Answer::default())
            });
            assert_eq!(answer.await.unwrap().status(), status, "{path}");
        }
    }
}
