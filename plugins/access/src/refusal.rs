//! The ways in which authentication fails.

use http::StatusCode;
use meros_proto::error_code::ErrorCode;

use crate::failures;

pub(crate) const WRONG_CREDENTIALS: &str = "Missing or wrong credentials";
pub(crate) const CLOCKS_DIFFER: &str = "The assertion has expired, or the hosts' clocks differ";

/// Why a request has no caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{reason}")]
    Unauthenticated {
        /// For the header `WWW-Authenticate`.
        challenge: String,
        reason: &'static str,
    },
    #[error("The request's principal has claims but no value, which a master asks for")]
    NoPrincipal,
    #[error("Too many failed sign-ins from this address: try again in a minute")]
    TooManyFailures,
    #[error("This master has no contact with the others, so it can't check tokens")]
    CutOff,
}

impl Refusal {
    pub fn unauthenticated(reason: &'static str) -> Self {
        Self::Unauthenticated { challenge: r#"Basic realm="meros""#.to_owned(), reason }
    }

    pub fn status(&self) -> StatusCode {
        match self {
            Self::Unauthenticated { .. } => StatusCode::UNAUTHORIZED,
            Self::NoPrincipal => StatusCode::FORBIDDEN,
            Self::TooManyFailures => StatusCode::TOO_MANY_REQUESTS,
            Self::CutOff => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::CutOff => Some(ErrorCode::NoLeader),
            Self::Unauthenticated { reason: CLOCKS_DIFFER, .. } => Some(ErrorCode::ClocksDiffer),
            _ => None,
        }
    }

    /// The header that the response needs.
    pub fn header(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Unauthenticated { challenge, .. } => {
                Some(("www-authenticate", challenge.clone()))
            }
            Self::TooManyFailures => Some(("retry-after", failures::PERIOD.as_secs().to_string())),
            Self::NoPrincipal | Self::CutOff => None,
        }
    }
}
