//! The header `Authorization` of a framework's requests.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use meros_proto::task_context::TaskContext;
use tracing::debug;

use crate::driver::Credential;
use crate::http::trust_authorities;

/// Who calls. Cheap to clone, and never printed.
#[derive(Clone, Default)]
pub(crate) enum Authorization {
    #[default]
    None,
    Fixed(Arc<str>),
    /// The file of a task's identity, and what it last had.
    OfTask(Arc<(PathBuf, Mutex<TaskContext>)>),
}

impl Authorization {
    pub(crate) fn of(credential: Option<&Credential>) -> Self {
        credential.map_or(Self::None, |it| Self::Fixed(it.basic().into()))
    }

    /// For the next request.
    pub(crate) fn header(&self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Fixed(header) => Some(header.to_string()),
            Self::OfTask(file) => {
                let mut known = file.1.lock().unwrap_or_else(PoisonError::into_inner);
                // The file is in memory. While the agent writes it, the last token is still valid.
                match read_task_context(&file.0) {
                    Ok(current) => {
                        if current.authority != known.authority {
                            let _ = trust_authorities(current.authority.as_bytes());
                        }
                        *known = current;
                    }
                    Err(why) => debug!(why, "keeping the last token"),
                }
                Some(format!("Bearer {}", known.token))
            }
        }
    }

    /// Whether a refusal may pass: a task's token expires while no master leads, and is renewed soon after.
    pub(crate) fn is_renewed(&self) -> bool {
        matches!(self, Self::OfTask(_))
    }

    /// The status by which the driver treats an answer.
    pub(crate) fn status_of(&self, status: http::StatusCode) -> u16 {
        let may_pass = status == http::StatusCode::UNAUTHORIZED && self.is_renewed();
        if may_pass { http::StatusCode::SERVICE_UNAVAILABLE } else { status }.as_u16()
    }
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authorization")
    }
}

pub(crate) fn read_task_context(path: &Path) -> Result<TaskContext, String> {
    let content = std::fs::read(path).map_err(|error| error.to_string());
    let parsed = content.and_then(|it| serde_json::from_slice(&it).map_err(|it| it.to_string()));
    parsed.map_err(|why| format!("{}: {why}", path.display()))
}
