//! What is known of an executor: its name, its kind, what it occupies.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::{ContainerId, ExecutorId, FrameworkId};
use meros_proto::resources::Resources;

/// Names one executor on this agent: executor ids are unique within a framework only.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExecutorKey {
    /// Whose executor it is.
    pub framework: FrameworkId,
    /// Which of its executors.
    pub executor: ExecutorId,
}

impl ExecutorKey {
    /// What a token of this executor says, while it runs in `container`: the names are Mesos's.
    pub fn claims(&self, container: &ContainerId) -> BTreeMap<String, String> {
        let claims = [
            ("fid", self.framework.as_str()),
            ("eid", self.executor.as_str()),
            ("cid", container.as_str()),
        ];
        claims.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }
}

impl fmt::Display for ExecutorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of framework {}", self.executor, self.framework)
    }
}

/// What runs the tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A program of the framework's, which speaks the executor API (Mesos: CUSTOM).
    Custom,
    /// The agent itself: each task has a container inside the executor's (Mesos: DEFAULT).
    Default,
}

/// What was asked for: the parts of a `mesos.v1.ExecutorInfo` that the core decides on.
#[derive(Debug, Clone, PartialEq)]
pub struct ExecutorSpec {
    /// Its name.
    pub key: ExecutorKey,
    /// Custom or default.
    pub kind: Kind,
    /// The container runtime that starts it.
    pub runtime: RuntimeKind,
    /// What it occupies beside its tasks.
    pub resources: Resources,
    /// Its container has to be prepared before it is started.
    pub needs_preparation: bool,
    /// It is a custom one, of a namespace without the privilege `host`.
    pub is_confined: bool,
    /// How long it has to shut down; `None`: the agent's setting.
    pub shutdown_grace: Option<Duration>,
    /// The ExecutorInfo, encoded.
    pub encoded: Bytes,
}
