//! `/version`, which clients use to detect features.

use meros_proto::versions::MESOS_VERSION;
use serde::Serialize;

/// pymesos compares the parts of `version` as integers.
#[derive(Debug, Serialize)]
pub(super) struct Build {
    version: &'static str,
    build_date: String,
    build_time: f64,
    build_user: &'static str,
    git_sha: &'static str,
    git_branch: &'static str,
    git_tag: &'static str,
}

impl Build {
    pub(super) fn new() -> Self {
        let built = meros_runtime::clock::build_time();
        Self {
            version: MESOS_VERSION,
            build_date: built.to_string(),
            build_time: built.as_secs_f64(),
            build_user: "meros",
            git_sha: "",
            git_branch: "",
            git_tag: "",
        }
    }
}

pub(crate) fn render() -> Vec<u8> {
    serde_json::to_vec(&Build::new()).expect("texts and finite numbers are JSON")
}
