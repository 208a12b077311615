//! Tells from a path which other role a request is for.

use meros_master_term::directory::{BATCH, MARATHON};
use meros_runtime::http::percent_decoded;
use meros_web::Changes;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Destination {
    /// By its name.
    Framework(String),
    /// By its id.
    Agent(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) destination: Destination,
    /// The path there.
    pub(crate) path: String,
    /// Whether it is one of the cluster's web pages.
    pub(crate) is_page: bool,
}

impl Target {
    /// `None`: the path is the master's own.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let (first, rest) = first_segment(path)?;
        let (second, below) = first_segment(rest).unwrap_or_default();
        let framework = |name: &str| Destination::Framework(percent_decoded(name));
        let (destination, path) = match (first, second) {
            ("v2", _) | ("ping", "") => (framework(MARATHON), path),
            ("v0" | "v1" | "scheduler", _) | ("info" | "leader", "") => (framework(BATCH), path),
            ("ui", "apps" | "app" | "deployments" | "versions") => (framework(MARATHON), path),
            ("ui", "jobs" | "job" | "runs" | "run") => (framework(BATCH), path),
            ("service" | "agent", "") => return None,
            // The links and buttons of its pages would lead to the frameworks with the default names.
            ("service", _) if is_page(below) => return None,
            ("service", "chronos" | "metronome") => (framework(BATCH), below),
            ("service", name) => (framework(name), below),
            ("agent", id) => (Destination::Agent(percent_decoded(id)), below),
            _ => return None,
        };
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        Some(Self { destination, path, is_page: first == "ui" })
    }
}

/// Whether `path` is a framework's health check, which needs no credential.
pub(crate) fn is_ping(path: &str) -> bool {
    path.ends_with("/ping")
        && Target::of(path).is_some_and(|it| {
            it.path == "/ping" && matches!(it.destination, Destination::Framework(_))
        })
}

fn first_segment(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('/')?;
    Some(path.split_at(path.find('/').unwrap_or(path.len())))
}

/// As a framework reads its paths.
fn is_page(path: &str) -> bool {
    path != Changes::PATH
        && percent_decoded(path)
            .split('/')
            .find(|it| !it.is_empty())
            .is_none_or(|first| first == "ui")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_its_role() {
        for (path, wanted) in [
            ("/v2/apps/a", "marathon /v2/apps/a"),
            ("/service/marathon/v2/apps", "marathon /v2/apps"),
            ("/service/team%20a/ping", "team a /ping"),
            ("/service/metronome/v1/jobs", "batch /v1/jobs"),
            ("/scheduler/jobs", "batch /scheduler/jobs"),
            ("/ui/run", "batch /ui/run"),
            ("/agent/S1/files/read", "S1 /files/read"),
            ("/agent/S1", "S1 /"),
            ("/leader/term", ""),
            ("/agents/drain", ""),
            ("/services", ""),
            ("/service/other", ""),
            ("/service/other//%75i/app", ""),
            ("/ui/tasks", ""),
            ("*", ""),
        ] {
            let found = Target::of(path).map(|it| {
                let (Destination::Framework(name) | Destination::Agent(name)) = it.destination;
                format!("{name} {}", it.path)
            });
            assert_eq!(found.unwrap_or_default(), wanted, "{path}");
        }
        let open = ["/ping", "/service/batch/ping", "/agent/S1/ping", "/v2/apps/ping"].map(is_ping);
        assert_eq!(open, [true, true, false, false]);
    }
}
