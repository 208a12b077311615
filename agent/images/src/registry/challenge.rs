//! A registry's `WWW-Authenticate`, and the request for a bearer token that it leads to.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::WWW_AUTHENTICATE;
use reqwest::{Response, Url};
use serde_json::Value;

use crate::credentials::RegistryAuth;

pub(super) enum Challenge {
    Basic,
    Bearer { realm: Option<Url>, service: Option<String>, scopes: Vec<String> },
}

/// A request to a token service.
pub(super) struct TokenRequest {
    pub(super) url: Url,
    pub(super) authorization: Option<String>,
    /// The body of a POST.
    pub(super) form: Option<String>,
}

impl Challenge {
    /// Prefers a token, if the answer offers both.
    pub(super) fn of(response: &Response) -> Option<Self> {
        let all = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let all = all.filter_map(|it| it.to_str().ok()).map(Self::parse);
        all.max_by_key(|it| matches!(it, Self::Bearer { .. }))
    }

    fn parse(text: &str) -> Self {
        let (scheme, parameters) = text.trim().split_once(' ').unwrap_or((text, ""));
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Self::Basic;
        }
        let scopes = parameter(parameters, "scope").unwrap_or_default().split_whitespace();
        Self::Bearer {
            realm: parameter(parameters, "realm").and_then(|it| Url::parse(it).ok()),
            service: parameter(parameters, "service").map(str::to_owned),
            scopes: scopes.map(str::to_owned).collect(),
        }
    }
}

impl TokenRequest {
    pub(super) fn new(
        mut url: Url,
        service: Option<&str>,
        scopes: &[String],
        auth: Option<&RegistryAuth>,
    ) -> Self {
        let service = service.map(|it| ("service", it));
        let Some(auth) = auth.filter(|it| !it.identity_token.is_empty()) else {
            let scopes = scopes.iter().map(|it| ("scope", it));
            url.query_pairs_mut().extend_pairs(service).extend_pairs(scopes);
            return Self { url, authorization: auth.map(basic), form: None };
        };
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(service)
            .append_pair("scope", &scopes.join(" "))
            .append_pair("grant_type", "refresh_token")
            .append_pair("refresh_token", &auth.identity_token)
            .append_pair("client_id", "meros")
            .finish();
        Self { url, authorization: None, form: Some(form) }
    }
}

pub(super) fn basic(auth: &RegistryAuth) -> String {
    format!("Basic {}", STANDARD.encode(format!("{}:{}", auth.user, auth.password)))
}

/// The header's value for a token service's answer.
pub(super) fn bearer(body: &[u8]) -> io::Result<String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let token = |key: &str| body[key].as_str().filter(|it| !it.is_empty());
    token("token")
        .or(token("access_token"))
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
