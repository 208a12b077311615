//! Why a request about objects fails.

use http::StatusCode;
use meros_objects::Key;
use meros_proto::error_code::ErrorCode;
use tonic::{Code, Status};

use crate::respond::Rejection;

#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("there is no {0}")]
    Missing(Key),
    /// The request is valid, but not with the objects that exist.
    #[error("{0}")]
    Conflict(String),
    /// The same, of a kind that clients treat specially.
    #[error("{1}")]
    NamedConflict(ErrorCode, String),
    /// No leader can decide it yet, so the request can be repeated.
    #[error("{0}")]
    NoLeader(String),
    /// A change may have been committed nevertheless.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Status> for ObjectError {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::InvalidArgument => Self::Invalid(message),
            Code::ResourceExhausted => Self::Conflict(message),
            _ => Self::Unavailable(message),
        }
    }
}

impl From<ObjectError> for Rejection {
    fn from(error: ObjectError) -> Self {
        let status = match error {
            ObjectError::Invalid(_) => StatusCode::BAD_REQUEST,
            ObjectError::Forbidden(_) => StatusCode::FORBIDDEN,
            ObjectError::Missing(_) => StatusCode::NOT_FOUND,
            ObjectError::Conflict(_) => StatusCode::CONFLICT,
            ObjectError::NamedConflict(code, message) => {
                return Self::new(StatusCode::CONFLICT, message).with_code(code);
            }
            ObjectError::NoLeader(message) => {
                return Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
                    .with_code(ErrorCode::NoLeader);
            }
            ObjectError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}
