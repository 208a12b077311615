//! The latest events that matter to people, for the web pages. A new leader starts without any.

use std::collections::VecDeque;
use std::sync::Mutex;

use meros_marathon_core::events::{Event, EventKind};
use meros_marathon_core::path_id::PathId;
use meros_proto::ids::TaskId;
use meros_proto::time::Timestamp;
use meros_runtime::sync::lock;
use meros_web::show;

const KEPT: usize = 2_000;
const MESSAGE_BYTES_MAX: usize = 500;

#[derive(Clone)]
pub(crate) struct RecentEvent {
    pub(crate) at: Timestamp,
    pub(crate) app: PathId,
    /// What happened to the task, or else to the app.
    pub(crate) what: String,
    pub(crate) task: Option<TaskId>,
    pub(crate) message: String,
}

#[derive(Default)]
pub(crate) struct RecentEvents(Mutex<VecDeque<RecentEvent>>);

impl RecentEvents {
    pub(crate) fn add(&self, event: &Event) {
        let add = |app: &PathId, what: &str, task: Option<&TaskId>, message: &str| {
            let message = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned();
            let mut kept = lock(&self.0);
            kept.truncate(KEPT - 1);
            kept.push_front(RecentEvent {
                at: event.at,
                app: app.clone(),
                what: what.to_owned(),
                task: task.cloned(),
                message,
            });
        };
        let (plan, what, message) = match &event.kind {
            EventKind::StatusUpdate { app, task, state, message, .. } => {
                return add(app, &show::task_state(*state), Some(task), message);
            }
            EventKind::UnhealthyInstanceKill { app, task, reason, .. } => {
                return add(app, "unhealthy", Some(task), reason);
            }
            EventKind::HealthStatusChanged { app, alive: true, .. } => {
                return add(app, "healthy", None, "An instance passed a health check");
            }
            EventKind::HealthStatusChanged { app, .. } => {
                return add(app, "unhealthy", None, "An instance failed a health check");
            }
            EventKind::DeploymentInfo { plan, step: 0 } => {
                (plan, "deploying", "Deployment began".to_owned())
            }
            EventKind::DeploymentSuccess { plan, .. } => {
                (plan, "succeeded", "Deployment ended".to_owned())
            }
            EventKind::DeploymentFailed { plan, reason, .. } => {
                (plan, "failed", format!("Deployment ended: {reason}"))
            }
            _ => return,
        };
        plan.affected.keys().take(KEPT).for_each(|app| add(app, what, None, &message));
    }

    pub(crate) fn newest_first(&self) -> VecDeque<RecentEvent> {
        lock(&self.0).clone()
    }
}
