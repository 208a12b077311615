//! Answers a registry's `WWW-Authenticate` with basic authentication or a request for a bearer token.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;

use crate::credentials::RegistryAuth;

pub(crate) enum Authorization {
    /// The value of the header.
    Ready(String),
    /// Its answer is for [`bearer`].
    TokenRequest(Box<RequestBuilder>),
}

pub(crate) fn answer(
    client: &Client,
    registry: &Url,
    repository: &str,
    challenge: &str,
    auth: Option<&RegistryAuth>,
) -> io::Result<Authorization> {
    let (scheme, parameters) = challenge.split_once(' ').unwrap_or((challenge, ""));
    if let Some(auth) = auth.filter(|it| !it.registry_token.is_empty()) {
        return Ok(Authorization::Ready(format!("Bearer {}", auth.registry_token)));
    }
    if !scheme.eq_ignore_ascii_case("bearer") {
        let auth = auth.ok_or_else(|| io::Error::other("the registry needs credentials"))?;
        let pair = STANDARD.encode(format!("{}:{}", auth.user, auth.password));
        return Ok(Authorization::Ready(format!("Basic {pair}")));
    }
    // The credentials are this registry's own, so it may name another host, as Docker Hub and GitLab do.
    let is_safe = |realm: &Url| {
        realm.scheme() == "https"
            || (realm.scheme() == registry.scheme() && realm.host() == registry.host())
    };
    let realm = parameter(parameters, "realm").and_then(|it| Url::parse(it).ok()).filter(is_safe);
    let mut realm =
        realm.ok_or_else(|| io::Error::other("the registry names no token service with HTTPS"))?;
    let scope = format!("repository:{repository}:pull");
    let fields =
        [("service", parameter(parameters, "service").unwrap_or_default()), ("scope", &scope)];
    let request = match auth {
        Some(auth) if !auth.identity_token.is_empty() => {
            let grant = [
                ("grant_type", "refresh_token"),
                ("refresh_token", &auth.identity_token),
                ("client_id", "meros"),
            ];
            let form = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(fields)
                .extend_pairs(grant)
                .finish();
            client.post(realm).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form)
        }
        _ => {
            realm.query_pairs_mut().extend_pairs(fields);
            auth.iter().fold(client.get(realm), |request, it| {
                request.basic_auth(&it.user, Some(&it.password))
            })
        }
    };
    Ok(Authorization::TokenRequest(Box::new(request)))
}

pub(crate) fn bearer(body: &[u8]) -> io::Result<String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let token = body["token"].as_str().or(body["access_token"].as_str());
    token
        .map(|token| format!("Bearer {token}"))
        .ok_or_else(|| io::Error::other("the token service sent no token"))
}

fn parameter<'a>(parameters: &'a str, name: &str) -> Option<&'a str> {
    let mut is_quoted = false;
    let mut pairs = parameters.split(move |c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    pairs.find_map(|pair| {
        let (key, value) = pair.split_once('=')?;
        key.trim().eq_ignore_ascii_case(name).then(|| value.trim().trim_matches('"'))
    })
}
