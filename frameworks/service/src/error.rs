//! Why a framework could not start, or failed.

use std::io;

use meros_access::api_token;
use meros_proto::phrase::{FAILED_OVER, UNAUTHENTICATED};
use meros_runtime::server::ListenError;
use meros_sdk::driver::{AddressError, Credential};
use meros_sdk::state::StateError;

use crate::store::{self, SchemaError};

/// Why a process could not start, or failed.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The API can't be guarded as the flags say.
    #[error(transparent)]
    Guard(#[from] meros_access::GuardError),
    /// It can't listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The flags of TLS don't fit, or their files can't be used.
    #[error("{0}")]
    Tls(String),
    /// It gets no certificate.
    #[error("cannot join: {0}")]
    Join(#[from] meros_runtime::tls::enrol::JoinError),
    /// The state can't be had.
    #[error(transparent)]
    State(#[from] StateError),
    /// The state that the masters keep can't be taken up.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The state makes no sense to this release.
    #[error("recover the state: {}", chain(.0.as_ref()))]
    Recover(Box<dyn std::error::Error + Send + Sync>),
    /// A master's name isn't an address.
    #[error(transparent)]
    Master(#[from] AddressError),
    /// The operating system gave no thread.
    #[error("start a thread: {0}")]
    Thread(io::Error),
    /// Something could not be made durable. What was promised before is.
    #[error("write the state: {0}")]
    Persist(io::Error),
    /// The master doesn't want this framework any more.
    #[error(transparent)]
    Scheduler(#[from] SchedulerError),
    /// The masters don't accept the API token that the framework has as its secret.
    #[error(
        "{0}. The masters don't accept this framework's token, so it was removed or has expired: \
         `sudo meros init` on this server creates another, or else `meros token create`"
    )]
    TokenRefused(Box<Self>),
}

impl RunError {
    /// Names the remedy if the masters have refused `credential`, and that is an API token.
    pub(crate) fn with_remedy_for(self, credential: Option<&Credential>) -> Self {
        // The SDK's errors have only the masters' words.
        let is_unauthenticated = match &self {
            Self::State(StateError::Refused(why))
            | Self::Schema(SchemaError::State(StateError::Refused(why)))
            | Self::Scheduler(SchedulerError::SentAway(why)) => UNAUTHENTICATED.is_in(why),
            _ => false,
        };
        let has_token = credential.is_some_and(|it| api_token::in_header(&it.basic()).is_some());
        if is_unauthenticated && has_token { Self::TokenRefused(Box::new(self)) } else { self }
    }
}

/// An error and its causes in one line.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Whether leading again would fail the same way. It wouldn't after unreachable masters, a change of the leader,
/// or "failed over": a former leader may have subscribed as the same framework for a moment.
pub(crate) fn is_permanent(error: &RunError) -> bool {
    let passes = |error: &StateError| {
        matches!(error, StateError::LeaseEnded(_) | StateError::Unreachable { .. })
    };
    match error {
        RunError::State(error) | RunError::Schema(SchemaError::State(error)) => !passes(error),
        // A full store refuses one change. The next term continues without it.
        RunError::Persist(error) => !store::cause(error)
            .is_some_and(|cause| passes(cause) || matches!(cause, StateError::Refused(_))),
        RunError::Scheduler(SchedulerError::SentAway(why)) => !FAILED_OVER.is_in(why),
        _ => true,
    }
}

/// Why the connection to the master ended for good.
#[derive(Debug, thiserror::Error)]
pub enum SchedulerError {
    /// The master refuses this framework, or another process took over.
    #[error("the master sent this framework away: {0}")]
    SentAway(String),
    /// The framework was torn down, or was away for too long.
    #[error("the master has removed this framework and ended its tasks: {0}")]
    Removed(String),
}
