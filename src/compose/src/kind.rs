//! Whether a service becomes an app or a job.

/// What a service becomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    App,
    /// A job that is known to end: by its mode, or because another service waits for that.
    Job,
    /// A job because it is never restarted, and nothing refers to it. It may be a worker that doesn't end.
    LikelyJob,
}

pub(crate) const COMPLETED: &str = "service_completed_successfully";
