//! Single sign-on by OpenID Connect, with `--access cluster`.
//!
//! The masters are the provider's client, for browsers and for the command line alike ([`routes`]). They exchange a
//! code at the [`provider`], verify the [`id_token`], and read the [`user`] from its claims. The user gets one of
//! the [`sessions`], which is an API token: no other request involves the provider.
//!
//! No master remembers a sign-in in progress, so each step may go to another one. The caller keeps PKCE's verifier,
//! from which the nonce follows.
//!
//! A session names its provider's *epoch*, so one write ends all of them.
//!
//! Invariant: an ID token counts only if a master has just received it from the provider's token endpoint.

mod routes;

mod id_token;
mod provider;
mod sessions;
mod user;

pub(crate) use provider::check as check_provider;
pub(crate) use routes::{Route, SignOn};
pub(crate) use sessions::remove_ended;

/// Why somebody gets no session. The texts are for that user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum SignInError {
    #[error("{0}")]
    Invalid(String),
    /// The provider has refused, or its answer proves nothing.
    #[error("The sign-in failed: {0}")]
    Unproven(String),
    /// The provider knows the user, who has no access here.
    #[error("{principal} can't sign in: {why}")]
    Denied { principal: String, why: String },
    #[error("The identity provider can't be used: {0}")]
    Provider(String),
    #[error("{0}")]
    Unavailable(String),
    #[error("{}", meros_access::Refusal::TooManyFailures)]
    TooManyFailures,
}

impl From<meros_master_term::objects::ObjectError> for SignInError {
    fn from(error: meros_master_term::objects::ObjectError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
