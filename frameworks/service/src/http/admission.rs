//! Decides whether a request is handled at all: by its credential, and by the current load.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use meros_access::{Guard, GuardError, GuardFlags, Member, Refusal};
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_proto::caller::Caller;
use meros_sdk::driver::Credential;
use subtle::ConstantTimeEq;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::errors::ApiError;

/// The only path that needs no credential.
pub(crate) const PUBLIC_PATH: &str = "/ping";

/// Flags for access to the REST API.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct HttpFlags {
    /// Require this user and password by HTTP basic authentication, except for /ping.
    #[arg(long, env = "MEROS_HTTP_CREDENTIALS", value_name = "USER:PASSWORD", hide_env_values = true, value_parser = credential)]
    pub http_credentials: Option<Credential>,

    /// Who is admitted, and the audit log.
    #[command(flatten)]
    pub guard: GuardFlags,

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

/// The guard of a framework's API.
pub(crate) fn guard(
    flags: &HttpFlags,
    mut plugins: Plugins,
    member: Member,
) -> Result<Guard, GuardError> {
    if let Some(credential) = flags.http_credentials.clone() {
        plugins.authenticator = Arc::new(OnePassword { credential, others: plugins.authenticator });
    }
    Guard::open(&plugins, &flags.guard, member)
}

/// Admits `--http-credentials`, and the principals of another authenticator.
struct OnePassword {
    credential: Credential,
    others: Arc<dyn Authenticator>,
}

impl Authenticator for OnePassword {
    fn authenticate(&self, realm: Realm, authorization: Option<&str>) -> Authenticated {
        let Credential { principal, secret } = &self.credential;
        let given = authorization.and_then(basic).unwrap_or_default();
        if given.ct_eq(format!("{principal}:{secret}").as_bytes()).into() {
            return Authenticated::Principal(principal.clone());
        }
        match self.others.authenticate(realm, authorization) {
            Authenticated::Anonymous => Authenticated::Refused { challenge: String::new() },
            other => other,
        }
    }
}

pub(crate) struct Admission {
    pub(crate) guard: Guard,
    in_progress: Semaphore,
}

impl Admission {
    pub(crate) fn new(flags: &HttpFlags, guard: Guard) -> Self {
        let most =
            flags.http_max_concurrent_requests.map_or(Semaphore::MAX_PERMITS, |n| n as usize);
        Self { guard, in_progress: Semaphore::new(most) }
    }

    /// Whether requests need no credentials.
    pub(crate) fn is_open(&self) -> bool {
        self.guard.authenticate(Realm::MasterReadWrite, None, None).is_ok()
    }

    /// Returns the caller, and a permit to keep until the request is answered.
    ///
    /// # Errors
    /// The guard's refusal, or 503.
    pub(crate) fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
        peer: Option<SocketAddr>,
    ) -> Result<(Caller, SemaphorePermit<'_>), ApiError> {
        let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let caller = match path {
            PUBLIC_PATH => Ok(Caller::anonymous(peer)),
            _ => self.guard.authenticate(Realm::MasterReadWrite, given, peer),
        };
        let caller = caller.map_err(|refusal| match refusal {
            Refusal::NoPrincipal => {
                ApiError::Message(StatusCode::UNAUTHORIZED, "Missing or wrong credentials".into())
            }
            refusal => match refusal.code() {
                Some(code) => ApiError::Named(refusal.status(), code, refusal.to_string()),
                None => ApiError::Message(refusal.status(), refusal.to_string()),
            },
        })?;
        Ok((caller, self.in_progress.try_acquire().map_err(|_| ApiError::overloaded())?))
    }
}

/// The `USER:PASSWORD` of a header.
fn basic(authorization: &str) -> Option<Vec<u8>> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_need_the_credential_and_a_free_place() {
        let flags = HttpFlags {
            http_credentials: credential("a:b:c").ok(),
            http_max_concurrent_requests: Some(1),
            ..HttpFlags::default()
        };
        let identities = tokio::sync::watch::channel(None).1;
        let member = Member { audience: meros_access::Audience::Batch, identities, tokens: None };
        let admission = Admission::new(&flags, guard(&flags, Plugins::default(), member).unwrap());
        let admit = |path, pair: &str| {
            let value = format!("Basic {}", STANDARD.encode(pair)).parse().unwrap();
            admission
                .admit(path, &HeaderMap::from_iter([(AUTHORIZATION, value)]), None)
                .map_err(|error| error.status().as_u16())
        };
        assert_eq!(admit("/v2/apps", "a:b").err(), Some(401));
        assert_eq!(admit("/ping", "").err(), None);
        let (caller, _permit) = admit("/v2/apps", "a:b:c").unwrap();
        assert_eq!(caller.principal.as_deref(), Some("a"));
        assert_eq!(admit("/v2/apps", "a:b:c").err(), Some(503));
    }
}
