//! The file from which a task with an identity learns where its cluster is, and what its token is.

use serde::{Deserialize, Serialize};

/// The variable with the file's path. A relative one is in `MESOS_SANDBOX`.
pub const VARIABLE: &str = "MEROS_TASK_CONTEXT";

/// The file's contents. The agent replaces them in place, so read it for each request.
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TaskContext {
    /// The URLs of the masters, separated by commas. The leader is the first.
    pub master: String,
    /// The certificates of the cluster's authority, in PEM.
    pub authority: String,
    /// The task's namespace.
    pub namespace: String,
    /// An API token that lasts for a few minutes.
    pub token: String,
}

impl TaskContext {
    /// One with these fields.
    pub fn new(master: String, authority: String, namespace: String, token: String) -> Self {
        Self { master, authority, namespace, token }
    }
}
