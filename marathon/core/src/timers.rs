//! What is to happen at a later time.
//!
//! A timer has one time: setting it again moves it. Its handler checks again whether there is still
//! something to do.

use meros_proto::ids::{AgentId, TaskId};

use crate::instances::InstanceId;
use crate::path_id::PathId;
use crate::reconciler::Reason;
use crate::version::Version;

/// An action that is due at a later time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// An app's launches need wait no longer.
    DelayOver(PathId, Version),
    /// An app's new instances may be placed beside its old ones.
    ShareHosts(PathId),
    /// An app has run for so long that its delay is forgotten.
    DelayForgotten(PathId, Version),
    /// A launch takes too long.
    LaunchOverdue(InstanceId),
    /// An unreachable instance is replaced.
    Inactive(InstanceId),
    /// An unreachable instance is given up.
    Expunge(InstanceId),
    /// A health check of an instance is to be asked, by its place among those of its definition.
    HealthCheck(InstanceId, u32),
    /// A readiness check of an instance is to be asked, likewise.
    Readiness(InstanceId, u32),
    /// A kill was not answered.
    KillRetry(TaskId),
    /// A delay or the deadline of an app's rollout is over.
    Review(PathId),
    /// The successor of an instance that leaves for this reason has waited long enough for room.
    NoRoom(PathId, Reason),
    /// The master has had the time to report the tasks that a past drain has killed.
    EndedDrains,
    /// An ordered app repeats a hook's request, or stops waiting for an instance that is down.
    Ordered(PathId),
    /// An app's pause after a useless move is over.
    Rebalance(PathId),
    /// An agent is asked again to fetch what an app's update needs.
    Fetch(PathId, AgentId),
    /// What was claimed for a change of an app is released, if that never came.
    Claim(PathId),
    /// A revision whose task lacked a secret is tried again.
    MissingSecret(PathId, Version),
    /// A global app stops waiting for an agent.
    Vacancy(PathId),
    /// The instances of a revision of an app stop waiting for better agents.
    Survey(PathId, Version),
    /// An instance stops waiting for the agent with the volumes of its image.
    Home(InstanceId),
    /// A new reservation should have been offered by now.
    ReservationOverdue(InstanceId),
    /// All tasks are compared with what the master knows.
    Reconcile,
    /// All apps are compared with their goals.
    ScaleCheck,
    /// The successor of an evicted instance has lasted long enough.
    Successor(PathId),
    /// Launch tokens are filled up.
    RefillTokens,
    /// The launch tokens that have come back are used, however few they are.
    TokensBack,
    /// A role may be revived again.
    Revive(String),
    /// A role was revived a while ago and still has no offers that fit.
    ReviveAgain(String),
}

pub(crate) type Timers = meros_service_core::Timers<Timer>;
