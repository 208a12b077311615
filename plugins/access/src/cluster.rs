//! Authentication with `--access cluster`: assertions, API tokens, and passwords of files. Nobody is anonymous.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_proto::caller::Caller;
use meros_runtime::sync::lock;
use meros_runtime::tls::identity::Identities;

use crate::api_token::{self, ApiTokens};
use crate::assertion::{self, Audience, Verifier};
use crate::failures::Failures;
use crate::refusal::WRONG_CREDENTIALS;
use crate::{Assertions, Refusal};

/// A role's place in its cluster.
pub struct Member {
    pub audience: Audience,
    /// Its certificate, whose authority also signs those of the masters.
    pub identities: Identities,
    /// Only masters have them.
    pub tokens: Option<Arc<dyn ApiTokens>>,
}

pub(crate) struct ClusterAccess {
    verifier: Verifier,
    pub(crate) assertions: Assertions,
    tokens: Option<Arc<dyn ApiTokens>>,
    failures: Mutex<Failures>,
}

/// The content of a header `Authorization`.
pub(crate) struct Presented {
    /// Empty for `Bearer`.
    user: String,
    pub(crate) secret: String,
}

impl ClusterAccess {
    pub(crate) fn new(Member { audience, identities, tokens }: Member) -> Self {
        let verifier = Verifier::new(audience, identities.clone());
        Self {
            verifier,
            assertions: Assertions::new(identities),
            tokens,
            failures: Mutex::default(),
        }
    }

    /// `by_plugin` judges all but tokens and assertions.
    ///
    /// Those two can't be guessed, so a valid one is taken however often its source has failed. A password can
    /// be, so it isn't looked at then.
    pub(crate) fn authenticate(
        &self,
        authorization: Option<&str>,
        peer: Option<SocketAddr>,
        by_plugin: impl FnOnce() -> Result<Caller, Refusal>,
    ) -> Result<Caller, Refusal> {
        let wrong = || Refusal::unauthenticated(WRONG_CREDENTIALS);
        let unknown = || Presented { user: String::new(), secret: String::new() };
        let Presented { user, secret } =
            presented(authorization.ok_or_else(wrong)?).unwrap_or_else(unknown);
        let failures = || lock(&self.failures);
        let source = peer.map(|peer| peer.ip());
        let is_limited = || failures().is_limited(source, &user, Instant::now());
        let caller = if secret.starts_with(assertion::PREFIX) {
            let subject = self.verifier.verify(&secret).map_err(Refusal::unauthenticated);
            subject.map(|it| it.into_caller(peer))
        } else if secret.starts_with(api_token::PREFIX) {
            let tokens = self.tokens.as_ref();
            let tokens =
                tokens.ok_or_else(|| Refusal::unauthenticated("Only masters take API tokens"));
            tokens.and_then(|it| it.holder(&secret)).map(|it| it.into_caller(peer))
        } else if is_limited() {
            Err(Refusal::TooManyFailures)
        } else {
            let is_known = |it: &Caller| it.principal.is_some() || !it.claims.is_empty();
            by_plugin().and_then(|it| if is_known(&it) { Ok(it) } else { Err(wrong()) })
        };
        match caller {
            Err(Refusal::Unauthenticated { .. }) if is_limited() => Err(Refusal::TooManyFailures),
            Err(refusal @ Refusal::Unauthenticated { .. }) => {
                failures().add(source, &user, Instant::now());
                Err(refusal)
            }
            caller => caller,
        }
    }
}

/// A token or an assertion may be the password of any user, or be sent as clients of DC/OS send theirs.
pub(crate) fn presented(authorization: &str) -> Option<Presented> {
    let alone =
        |secret: &str| Some(Presented { user: String::new(), secret: secret.trim().to_owned() });
    let (scheme, value) = authorization.split_once([' ', '='])?;
    if scheme.eq_ignore_ascii_case("bearer") || scheme.eq_ignore_ascii_case("token") {
        return alone(value);
    }
    let pair =
        STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, secret) = str::from_utf8(&pair).ok()?.split_once(':')?;
    match user.starts_with(api_token::PREFIX) && secret.is_empty() {
        // As from the URL `https://TOKEN@HOST`.
        true => alone(user),
        false => Some(Presented { user: user.to_owned(), secret: secret.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_in_each_form_that_clients_send() {
        let token = format!("{}abc", api_token::PREFIX);
        let basic = |pair: String| format!("Basic {}", STANDARD.encode(pair));
        for header in [
            format!("Bearer {token}"),
            format!("token={token}"),
            format!("Token {token}"),
            basic(format!("anybody:{token}")),
            basic(format!(":{token}")),
            basic(format!("{token}:")),
        ] {
            assert_eq!(api_token::in_header(&header).as_ref(), Some(&token), "{header}");
        }
        assert_eq!(api_token::in_header(&format!("Digest {token}")), None);
    }
}
