//! The context of all request handlers: configuration, core client, event hub, authorisation.

use std::sync::Arc;

use http::StatusCode;
use meros_marathon_core::deployment::DeploymentId;
use meros_marathon_core::input::{Input, KillMode, KillTargets, PutGroup, ReplyTo, RootChange};
use meros_marathon_core::offers::relocation::Relocation;
use meros_marathon_core::output::{Answer, ChangeDone, ChangeError, KillDone, Space};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_marathon_core::volumes::Adoption;
use meros_plugin_api::authz::Action;
use meros_proto::caller::Caller;
use meros_proto::error_code::ErrorCode;
use meros_proto::ids::AgentId;
use meros_runtime::inbox::{Inbox, Refused};
use meros_service::http::ApiError;
use meros_service::json::Faults;
use meros_service::{PendingReplies, Term};
use serde_json::json;

use super::metrics::DeploymentCounts;
use super::secrets;
use crate::config::Config;
use crate::recent_events::RecentEvents;

/// Shared by all handlers.
pub(crate) struct Api {
    /// Sends requests to the core.
    pub(crate) inbox: Inbox<Input>,
    pub(crate) replies: PendingReplies<Answer>,
    pub(crate) term: Arc<Term>,
    pub(crate) recent_events: Arc<RecentEvents>,
    pub(crate) deployments: Arc<DeploymentCounts>,
    /// How this Marathon was started.
    pub(crate) config: Arc<Config>,
}

impl Api {
    /// Checks that `caller` may create `id`, or update it if it `exists`.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_put(
        &self,
        caller: &Caller,
        id: &str,
        exists: bool,
    ) -> Result<(), ApiError> {
        self.term.gate.check(
            caller,
            if exists { Action::UpdateRunSpec } else { Action::CreateRunSpec },
            id,
        )
    }
    /// A snapshot of everything.
    ///
    /// # Errors
    /// 503 when the core is overloaded or stopping.
    pub(crate) async fn view(&self) -> Result<Arc<View>, ApiError> {
        match self.ask(|reply| Input::View { reply }).await? {
            Answer::View(view) => Ok(view),
            _ => Err(unexpected_answer()),
        }
    }

    /// A snapshot without the instances of other apps than `id`.
    ///
    /// # Errors
    /// As [`app_id`], and 503 when the core is overloaded or stopping.
    pub(crate) async fn view_of_app(&self, id: &str) -> Result<Arc<View>, ApiError> {
        let app = app_id(id)?;
        match self.ask(|reply| Input::ViewOfApp { reply, app }).await? {
            Answer::View(view) => Ok(view),
            _ => Err(unexpected_answer()),
        }
    }

    /// What a namespace uses of the store, if it exists.
    ///
    /// # Errors
    /// 503 when the core is overloaded or stopping.
    pub(crate) async fn space(&self, namespace: &str) -> Result<Option<Space>, ApiError> {
        let namespace = namespace.to_owned();
        match self.ask(|reply| Input::Space { reply, namespace }).await? {
            Answer::Space(space) => Ok(space),
            _ => Err(unexpected_answer()),
        }
    }

    /// Has the root changed. The outer error is the way there, the inner the core's refusal.
    ///
    /// # Errors
    /// 503 when the core is overloaded or stopping.
    pub(crate) async fn change(
        &self,
        caller: &Caller,
        force: bool,
        change: RootChange,
    ) -> Result<Result<ChangeDone, ChangeError>, ApiError> {
        let is_real = !matches!(
            &change,
            RootChange::PutGroup(PutGroup { dry_run: true, .. }) | RootChange::PreviewApps(_)
        );
        secrets::catch_up(self, &change).await?;
        let mut tries = 1..secrets::CLAIM_TRIES_MAX;
        let result = loop {
            let (caller, change) = (caller.clone(), change.clone());
            let asked = self.ask(|reply| Input::Change { caller, reply, force, change }).await?;
            match asked {
                Answer::Changed(Err(ChangeError::Unclaimed(claims))) if tries.next().is_some() => {
                    self.term.objects.until_claimed(&claims).await;
                }
                Answer::Changed(result) => break result,
                _ => return Err(unexpected_answer()),
            }
        };
        match &result {
            Ok(_) => self.deployments.started.add(is_real.into()),
            Err(ChangeError::Locked(_) | ChangeError::TooManyDeployments(_)) => {
                self.deployments.dismissed.add(1);
            }
            Err(_) => {}
        }
        Ok(result)
    }

    /// Has tasks killed.
    ///
    /// # Errors
    /// As [`refused`], and 503 when the core is overloaded or stopping.
    pub(crate) async fn kill(
        &self,
        caller: &Caller,
        targets: KillTargets,
        mode: KillMode,
    ) -> Result<KillDone, ApiError> {
        let caller = caller.clone();
        match self.ask(|reply| Input::Kill { caller, reply, targets, mode }).await? {
            Answer::Killed(result) => result.map_err(refused),
            _ => Err(unexpected_answer()),
        }
    }

    /// Has a deployment reverted, or with `force` only stopped.
    ///
    /// # Errors
    /// As [`refused`], and 503 when the core is overloaded or stopping.
    pub(crate) async fn cancel_deployment(
        &self,
        caller: &Caller,
        id: DeploymentId,
        force: bool,
    ) -> Result<ChangeDone, ApiError> {
        let caller = caller.clone();
        match self.ask(|reply| Input::CancelDeployment { caller, reply, id, force }).await? {
            Answer::Changed(result) => result.map_err(refused),
            _ => Err(unexpected_answer()),
        }
    }

    /// Has a paused deployment go on.
    ///
    /// # Errors
    /// As [`Self::cancel_deployment`].
    pub(crate) async fn resume_deployment(&self, id: DeploymentId) -> Result<ChangeDone, ApiError> {
        match self.ask(|reply| Input::ResumeDeployment { reply, id }).await? {
            Answer::Changed(result) => result.map_err(refused),
            _ => Err(unexpected_answer()),
        }
    }

    /// Has an app's launches go on at once.
    ///
    /// # Errors
    /// As [`refused`], and 503 when the core is overloaded or stopping.
    pub(crate) async fn reset_delay(&self, caller: &Caller, app: PathId) -> Result<(), ApiError> {
        let caller = caller.clone();
        match self.ask(|reply| Input::ResetDelay { caller, reply, app }).await? {
            Answer::DelayReset(result) => result.map_err(refused),
            _ => Err(unexpected_answer()),
        }
    }

    /// Has a forgotten instance stored again.
    ///
    /// # Errors
    /// As [`Self::reset_delay`].
    pub(crate) async fn adopt(&self, wish: Adoption) -> Result<(), ApiError> {
        match self.ask(|reply| Input::Adopt { reply, wish }).await? {
            Answer::Adopted(result) => result.map_err(refused),
            _ => Err(unexpected_answer()),
        }
    }

    pub(crate) async fn relocations(&self, agent: AgentId) -> Result<Vec<Relocation>, ApiError> {
        match self.ask(|reply| Input::Relocations { reply, agent }).await? {
            Answer::Relocations(all) => Ok(all),
            _ => Err(unexpected_answer()),
        }
    }

    async fn ask(&self, input: impl FnOnce(ReplyTo) -> Input) -> Result<Answer, ApiError> {
        let send = |to| match input(to) {
            // Kills have a lane that changes and reads can't fill.
            kill @ Input::Kill { .. } => self.inbox.send_urgent(kill),
            other => self.inbox.try_send(other),
        };
        self.replies.ask(send).await.map_err(|refused| match refused {
            Refused::Full => ApiError::overloaded(),
            Refused::Stopped => ApiError::Message(
                StatusCode::SERVICE_UNAVAILABLE,
                "Marathon is shutting down.".to_owned(),
            ),
        })
    }
}

/// Reads an absolute id that a path names. One that breaks the rules names nothing.
///
/// # Errors
/// 404.
pub(crate) fn app_id(absolute: &str) -> Result<PathId, ApiError> {
    PathId::parse(absolute).map_err(|_| no_app(absolute))
}

/// 404: there is no app `id`.
pub(crate) fn no_app(id: &str) -> ApiError {
    ApiError::not_found(format!("App '{id}' does not exist"))
}

/// The error response for a change that the core refused.
pub(crate) fn refused(error: ChangeError) -> ApiError {
    let message = error.to_string();
    match error {
        ChangeError::AppNotFound(_)
        | ChangeError::DeploymentNotFound(_)
        | ChangeError::NotQueued(_) => ApiError::not_found(message),
        ChangeError::AppExists(_) | ChangeError::Raced(_) | ChangeError::NotPaused(_) => {
            ApiError::Message(StatusCode::CONFLICT, message)
        }
        ChangeError::Locked(deployments) => {
            let ids: Vec<_> = deployments.iter().map(|id| json!({"id": id.as_str()})).collect();
            ApiError::Body(StatusCode::CONFLICT, json!({"message": message, "deployments": ids}))
        }
        ChangeError::Unclaimed(_) => ApiError::Message(StatusCode::SERVICE_UNAVAILABLE, message),
        ChangeError::TooManyDeployments(_) => {
            ApiError::Named(StatusCode::FORBIDDEN, ErrorCode::TooManyDeployments, message)
        }
        ChangeError::Invalid(violations) => {
            let mut faults = Faults::default();
            for violation in violations {
                faults.add(&violation.path, violation.message);
            }
            ApiError::NotValid(faults)
        }
    }
}

/// The core's answer doesn't fit the request: a bug of ours, reported without a panic.
fn unexpected_answer() -> ApiError {
    ApiError::Message(StatusCode::INTERNAL_SERVER_ERROR, "unexpected answer".to_owned())
}
