//! Names an error for programs.

use http::{HeaderValue, Response};
use meros_proto::error_code::{ERROR_HEADER, ErrorCode};

/// Adds the header with the code, if there is one.
pub fn with_code<B>(mut response: Response<B>, code: impl Into<Option<ErrorCode>>) -> Response<B> {
    if let Some(code) = code.into() {
        response.headers_mut().insert(ERROR_HEADER, HeaderValue::from_static(code.name()));
    }
    response
}
