//! The paths of a master's port.
//!
//! Old tools use several aliases of a path: with the prefix `/master`, with `.json` at the end,
//! with a trailing slash. [`canonical`] removes them.

use http::Request;
use http::header::CONTENT_TYPE;
use meros_runtime::http::endpoint_of;

pub(crate) const SCHEDULER: &str = "/api/v1/scheduler";

/// The prefixes of two gRPC services.
pub(crate) const ENDPOINTS: &str = "/meros.services.v1.";
pub(crate) const STATE_STORE: &str = "/meros.state.v1.";

/// The endpoints of Mesos that also answer all paths below them.
pub(crate) const MESOS_ENDPOINTS: &[&str] = &[
    "/api/v1",
    SCHEDULER,
    "/create-volumes",
    "/destroy-volumes",
    "/files/browse",
    "/files/debug",
    "/files/download",
    "/files/read",
    "/flags",
    "/frameworks",
    "/health",
    "/logging/toggle",
    "/machine/down",
    "/machine/up",
    "/maintenance/schedule",
    "/maintenance/status",
    "/metrics/snapshot",
    "/reserve",
    "/roles",
    "/slaves",
    "/state",
    "/state-summary",
    "/system/stats",
    "/tasks",
    "/teardown",
    "/ui",
    "/unreserve",
    "/version",
    "/weights",
];

/// Removes the prefix `/master`, the suffix `.json`, trailing slashes, and what follows an endpoint.
/// Authentication and firewall rules go by the result, too.
pub(crate) fn canonical(path: &str) -> &str {
    // Most requests have this path, and each asks several times.
    if path == SCHEDULER {
        return path;
    }
    let path = path.trim_end_matches('/');
    let path = match path.strip_prefix("/master") {
        Some(rest) if rest.starts_with('/') => rest,
        _ if path.is_empty() => "/ui",
        _ => path,
    };
    endpoint_of(path, MESOS_ENDPOINTS).or(path.strip_suffix(".json")).unwrap_or(path)
}

pub(crate) fn is_grpc<T>(request: &Request<T>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thing_has_many_paths() {
        for path in [
            "/state",
            "/state/",
            "/state.json",
            "/master/state",
            "/master/state.json",
            "/master/state/",
        ] {
            assert_eq!(canonical(path), "/state", "{path}");
        }
        for (path, canonical_path) in [
            ("/master", "/master"),
            ("/masterpiece/state", "/masterpiece/state"),
            ("/", "/ui"),
            ("/ui/tasks", "/ui"),
            ("/master/api/v1/scheduler", "/api/v1/scheduler"),
            ("/metrics/snapshot", "/metrics/snapshot"),
        ] {
            assert_eq!(canonical(path), canonical_path, "{path}");
        }
    }
}
