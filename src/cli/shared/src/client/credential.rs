//! What commands authenticate with.
//!
//! There are variables and files for it, but no flags, since all users of a host can read command lines.

use std::env;
use std::path::Path;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_access::{Assertions, Audience, Subject, api_token};
use meros_objects::DEFAULT_NAMESPACE;
use meros_runtime::tls::identity::Identity;
use meros_sdk::context::Context;

use crate::failure::Failure;

/// `PRINCIPAL:SECRET` of a role's file.
pub(crate) const PASSWORD_VARIABLE: &str = "MEROS_CREDENTIAL";
pub(crate) const TOKEN_VARIABLE: &str = "MEROS_TOKEN";

static CHOSEN: OnceLock<Option<Credential>> = OnceLock::new();
/// The only namespace in which the chosen session had rights when it began.
pub static SESSION_NAMESPACE: OnceLock<String> = OnceLock::new();
/// That of this task's identity, if the chosen token is its. The agent renews that.
pub static TASK_CONTEXT: OnceLock<Context> = OnceLock::new();

pub enum Credential {
    /// `PRINCIPAL:SECRET`.
    Password(String),
    Token(String),
    /// A master's key.
    Key(Assertions),
}

/// Has all later requests of this process act as the cluster's admin, with a master's `identity.pem`.
pub fn act_as_key_holder(identity: &Path) -> Result<(), Failure> {
    Credential::of_identity(identity).map(Credential::choose)
}

impl Credential {
    /// Uses this one instead of the variables. Only the first choice counts, and only before the verb runs.
    pub fn choose(self) {
        CHOSEN.get_or_init(|| Some(self));
    }

    pub fn chosen() -> Option<&'static Self> {
        CHOSEN.get_or_init(Self::of_variables).as_ref()
    }

    pub fn token() -> Option<&'static str> {
        match Self::chosen()? {
            Self::Token(token) => Some(token),
            Self::Password(_) | Self::Key(_) => None,
        }
    }

    /// The namespace of a member's token or session, which can use no other.
    pub fn namespace() -> Option<&'static str> {
        let own = api_token::namespace(Self::token()?).filter(|it| *it != DEFAULT_NAMESPACE);
        own.or(SESSION_NAMESPACE.get().map(String::as_str))
    }

    pub fn of_variables() -> Option<Self> {
        let variable = |name| env::var(name).ok().filter(|it| !it.is_empty());
        let token = variable(TOKEN_VARIABLE).map(|it| Self::Token(it.trim().to_owned()));
        token.or_else(|| variable(PASSWORD_VARIABLE).map(Self::Password))
    }

    /// Reads a master's `identity.pem`, and trusts its authority.
    pub fn of_identity(path: &Path) -> Result<Self, Failure> {
        let hint = "--identity takes the file identity.pem in a master's work directory, which only its user can read";
        let failed = |why: String| Failure::new(why).hint(hint);
        let identity = Identity::load(path).map_err(|error| failed(error.to_string()))?;
        let identity =
            identity.ok_or_else(|| failed(format!("{} doesn't exist", path.display())))?;
        // A copy of the file may lack its neighbour. Then TLS fails, and says what to do.
        if let Ok(authority) = std::fs::read(path.with_file_name("authority.pem")) {
            meros_sdk::http::trust_authorities(&authority).map_err(failed)?;
        }
        Ok(Self::Key(Assertions::of(identity)))
    }

    /// The header `Authorization` for a server. `audience` is `None` for an agent that is known only by name.
    pub fn header(&self, audience: Option<Audience>) -> Option<String> {
        match (self, audience) {
            (Self::Password(pair), _) => Some(format!("Basic {}", STANDARD.encode(pair))),
            // Whoever has root on one agent must not learn tokens.
            (Self::Token(_), None | Some(Audience::Agent(_))) => None,
            (Self::Token(token), _) => TASK_CONTEXT
                .get()
                .map_or_else(|| Some(format!("Bearer {token}")), Context::authorization),
            (Self::Key(assertions), _) => assertions.header(audience?, Subject::key_holder()),
        }
    }
}
