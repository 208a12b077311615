//! Why a request about blobs fails, with the codes of the OCI distribution specification.

use std::io;

use http::StatusCode;
use meros_master_term::objects::ObjectError;
use meros_master_term::respond;
use serde_json::json;
use warp::reply::Response;

#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    UnknownBlob(String),
    #[error("{0}")]
    UnknownManifest(String),
    #[error("this server has no such upload: begin it again")]
    UnknownUpload,
    #[error("{0}")]
    WrongDigest(String),
    #[error("{0}")]
    InvalidManifest(String),
    #[error("the upload has {0} bytes, and goes on there")]
    WrongOffset(u64),
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    TooMany(String),
    #[error("the registry doesn't support this request")]
    Unsupported,
    /// The request may be repeated.
    #[error("{0}")]
    Unavailable(String),
    #[error("the server's disk: {0}")]
    Disk(#[from] io::Error),
}

impl From<ObjectError> for BlobError {
    fn from(error: ObjectError) -> Self {
        let message = error.to_string();
        match error {
            ObjectError::NoLeader(_) | ObjectError::Unavailable(_) => Self::Unavailable(message),
            ObjectError::Invalid(_) => Self::Invalid(message),
            _ => Self::Denied(message),
        }
    }
}

impl From<tokio::task::JoinError> for BlobError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl BlobError {
    pub fn into_response(self) -> Response {
        let (status, code) = match &self {
            Self::Invalid(_) => (StatusCode::BAD_REQUEST, "NAME_INVALID"),
            Self::Denied(_) => (StatusCode::FORBIDDEN, "DENIED"),
            Self::UnknownBlob(_) => (StatusCode::NOT_FOUND, "BLOB_UNKNOWN"),
            Self::UnknownManifest(_) => (StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN"),
            Self::UnknownUpload => (StatusCode::NOT_FOUND, "BLOB_UPLOAD_UNKNOWN"),
            Self::WrongDigest(_) => (StatusCode::BAD_REQUEST, "DIGEST_INVALID"),
            Self::InvalidManifest(_) => (StatusCode::BAD_REQUEST, "MANIFEST_INVALID"),
            Self::WrongOffset(_) => (StatusCode::RANGE_NOT_SATISFIABLE, "BLOB_UPLOAD_INVALID"),
            Self::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID"),
            Self::TooMany(_) => (StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS"),
            Self::Unsupported => (StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED"),
            Self::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
            Self::Disk(error) if error.kind() == io::ErrorKind::StorageFull => {
                (StatusCode::INSUFFICIENT_STORAGE, "DENIED")
            }
            Self::Disk(_) => (StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN"),
        };
        // Our commands read the outer message.
        let message = self.to_string();
        let body = json!({"message": message, "errors": [{"code": code, "message": message}]});
        let mut response = respond::body("application/json", body.to_string().into());
        *response.status_mut() = status;
        response
    }
}
