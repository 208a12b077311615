//! How a request is refused: the status and the body of each kind of mistake.
//!
//! Clients tell kinds apart by status *and* by the shape of `details`, and retry every 5xx on the
//! next host for ever. So a client's mistake is never a 5xx, and 503 is kept for a full inbox.

use http::StatusCode;
use meros_proto::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::json::Faults;

/// An error response.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ApiError {
    /// 400: the body isn't JSON. Holds the parser's text.
    #[error("Invalid JSON")]
    NotJson(String),
    /// 422: JSON of the wrong shape: types, missing fields, bounds of the schema.
    #[error("Invalid JSON")]
    WrongShape(Faults),
    /// 422: of the right shape, but it breaks a rule.
    #[error("Object is not valid")]
    NotValid(Faults),
    /// A body of the framework's own form.
    #[error("{1}")]
    Body(StatusCode, Value),
    /// Any other: a status and a message.
    #[error("{1}")]
    Message(StatusCode, String),
    /// The same, of a kind that clients treat specially.
    #[error("{2}")]
    Named(StatusCode, ErrorCode, String),
}

impl ApiError {
    /// 400 with a message.
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::Message(StatusCode::BAD_REQUEST, message.into())
    }

    /// 404 with a message.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::Message(StatusCode::NOT_FOUND, message.into())
    }

    /// 413 with a message.
    pub fn too_large(message: impl Into<String>) -> Self {
        Self::Message(StatusCode::PAYLOAD_TOO_LARGE, message.into())
    }

    /// 422 with a message only.
    pub fn unprocessable(message: impl Into<String>) -> Self {
        Self::Message(StatusCode::UNPROCESSABLE_ENTITY, message.into())
    }

    /// 422 with one message for one path.
    pub fn invalid(path: &str, message: impl Into<String>) -> Self {
        let mut faults = Faults::default();
        faults.add(path, message);
        Self::NotValid(faults)
    }

    /// 503: more is asked than is taken in.
    pub fn overloaded() -> Self {
        Self::Message(
            StatusCode::SERVICE_UNAVAILABLE,
            "Too many requests are waiting. Try again later.".to_owned(),
        )
    }

    /// The status to answer with.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::NotJson(_) => StatusCode::BAD_REQUEST,
            Self::WrongShape(_) | Self::NotValid(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Body(status, _) | Self::Message(status, _) | Self::Named(status, ..) => *status,
        }
    }

    /// The code to answer with.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Named(_, code, _) => Some(*code),
            _ => None,
        }
    }

    /// The body to answer with.
    pub fn body(&self) -> Value {
        let message = self.to_string();
        match self {
            Self::NotJson(details) => json!({"message": message, "details": details}),
            Self::WrongShape(faults) | Self::NotValid(faults) => {
                json!({"message": message, "details": details(faults)})
            }
            Self::Body(_, body) => body.clone(),
            Self::Message(..) | Self::Named(..) => json!({"message": message}),
        }
    }
}

fn details(faults: &Faults) -> Vec<Value> {
    faults
        .iter()
        .map(|(path, errors)| {
            let mut detail = json!({"path": path, "errors": errors.collect::<Vec<_>>()});
            if let Some(hint) = faults.hint(path) {
                detail["hint"] = json!(hint);
            }
            detail
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_the_status_and_body_of_the_contract() {
        let mut faults = Faults::default();
        faults.add("/mem", "error.min");
        faults.add("/cpus", "error.expected.jsnumber");
        for (error, status, body) in [
            (
                ApiError::NotJson("expected value at line 1 column 1".into()),
                400,
                json!({"message": "Invalid JSON", "details": "expected value at line 1 column 1"}),
            ),
            (
                ApiError::WrongShape(faults.clone()),
                422,
                json!({"message": "Invalid JSON", "details": [
                    {"path": "/cpus", "errors": ["error.expected.jsnumber"]},
                    {"path": "/mem", "errors": ["error.min"]},
                ]}),
            ),
            (
                ApiError::NotValid(faults),
                422,
                json!({"message": "Object is not valid", "details": [
                    {"path": "/cpus", "errors": ["error.expected.jsnumber"]},
                    {"path": "/mem", "errors": ["error.min"]},
                ]}),
            ),
            (ApiError::not_found("no"), 404, json!({"message": "no"})),
        ] {
            assert_eq!((error.status().as_u16(), error.body()), (status, body));
        }
    }
}
