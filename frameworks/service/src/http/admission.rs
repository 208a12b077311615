//! Decides whether a request is handled at all: by its credential, and by the current load.

use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_sdk::driver::Credential;
use subtle::ConstantTimeEq;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::errors::ApiError;

/// The only path that needs no credential.
pub(super) const PUBLIC_PATH: &str = "/ping";

/// Flags for access to the REST API.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct HttpFlags {
    /// Require this user and password by HTTP basic authentication, except for /ping.
    #[arg(long, env = "MEROS_HTTP_CREDENTIALS", value_name = "USER:PASSWORD", hide_env_values = true, value_parser = credential)]
    pub http_credentials: Option<Credential>,

    /// Append a line of JSON to this file for each change and each denied request.
    #[arg(long, env = "MEROS_AUDIT_LOG", value_name = "FILE")]
    pub audit_log: Option<PathBuf>,

    /// Origins whose web pages may use the API, separated by commas; * allows all.
    #[arg(
        long,
        env = "MEROS_ACCESS_CONTROL_ALLOW_ORIGIN",
        value_name = "ORIGIN,...",
        value_delimiter = ','
    )]
    pub access_control_allow_origin: Vec<String>,

    /// Answer 503 while this many requests are in progress.
    #[arg(long, env = "MEROS_HTTP_MAX_CONCURRENT_REQUESTS", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub http_max_concurrent_requests: Option<u32>,

    /// The link to this framework that the master shows. Default: the leader's address.
    #[arg(long, env = "MEROS_WEBUI_URL", value_name = "URL")]
    pub webui_url: Option<String>,
}

fn credential(text: &str) -> Result<Credential, &'static str> {
    let (user, password) = text.split_once(':').ok_or("write it as USER:PASSWORD")?;
    if password.trim().is_empty() {
        return Err("the password is empty");
    }
    Ok(Credential { principal: user.to_owned(), secret: password.to_owned() })
}

pub(super) struct Admission {
    credential: Option<Credential>,
    authenticator: Arc<dyn Authenticator>,
    in_progress: Semaphore,
}

impl Admission {
    pub(super) fn new(flags: &HttpFlags, authenticator: Arc<dyn Authenticator>) -> Self {
        let most =
            flags.http_max_concurrent_requests.map_or(Semaphore::MAX_PERMITS, |n| n as usize);
        Self {
            credential: flags.http_credentials.clone(),
            authenticator,
            in_progress: Semaphore::new(most),
        }
    }

    /// Whether requests need no credentials.
    pub(super) fn is_open(&self) -> bool {
        self.principal(&HeaderMap::new()).is_ok()
    }

    /// Returns the caller's principal, and a permit to keep until the request is answered.
    ///
    /// # Errors
    /// 401 or 503.
    pub(super) fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
    ) -> Result<(Option<String>, SemaphorePermit<'_>), ApiError> {
        let principal = if path == PUBLIC_PATH { None } else { self.principal(headers)? };
        Ok((principal, self.in_progress.try_acquire().map_err(|_| ApiError::overloaded())?))
    }

    fn principal(&self, headers: &HeaderMap) -> Result<Option<String>, ApiError> {
        if let Some(Credential { principal, secret }) = &self.credential
            && bool::from(
                basic(headers)
                    .unwrap_or_default()
                    .ct_eq(format!("{principal}:{secret}").as_bytes()),
            )
        {
            return Ok(Some(principal.clone()));
        }
        let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        match self.authenticator.authenticate(Realm::MasterReadWrite, given) {
            Authenticated::Principal(principal) => Ok(Some(principal)),
            Authenticated::Anonymous if self.credential.is_none() => Ok(None),
            _ => Err(ApiError::Message(
                StatusCode::UNAUTHORIZED,
                "Missing or wrong credentials".to_owned(),
            )),
        }
    }
}

/// The `USER:PASSWORD` of a request.
fn basic(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_need_the_credential_and_a_free_place() {
        let admission = Admission::new(
            &HttpFlags {
                http_credentials: credential("a:b:c").ok(),
                http_max_concurrent_requests: Some(1),
                ..HttpFlags::default()
            },
            Arc::new(meros_plugin_api::authn::AdmitAll),
        );
        let admit = |path, pair: &str| {
            let value = format!("Basic {}", STANDARD.encode(pair)).parse().unwrap();
            admission
                .admit(path, &HeaderMap::from_iter([(AUTHORIZATION, value)]))
                .map_err(|error| error.status().as_u16())
        };
        assert_eq!(admit("/v2/apps", "a:b").err(), Some(401));
        assert_eq!(admit("/ping", "").err(), None);
        let (principal, _permit) = admit("/v2/apps", "a:b:c").unwrap();
        assert_eq!(principal.as_deref(), Some("a"));
        assert_eq!(admit("/v2/apps", "a:b:c").err(), Some(503));
    }
}
