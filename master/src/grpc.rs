//! Tells gRPC from HTTP, which share the master's port.

use http::Request;
use http::header::CONTENT_TYPE;

/// Begins the paths of the endpoint table.
pub(crate) const ENDPOINTS: &str = "/meros.services.v1.";

pub(crate) const STATE_STORE: &str = "/meros.state.v1.";

pub(crate) fn is_grpc<T>(request: &Request<T>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
