//! What the caller of a read endpoint may see.
//!
//! What runs as another user than its framework is judged by that user, as in Mesos.

use meros_agent_core::executors::ExecutorSpec;
use meros_agent_core::task::{FrameworkSpec, TaskSpec};
use meros_plugin_api::authz::{Action, Authorizer, Decision, Object, hide_roles};
use meros_proto::caller::Caller;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

/// Decides what is shown to one caller.
pub(super) struct Viewer<'a> {
    caller: &'a Caller,
    /// `None`: there is nothing to ask.
    rules: Option<&'a dyn Authorizer>,
}

impl<'a> Viewer<'a> {
    /// The rights of `caller` under these rules.
    pub(super) fn new(caller: &'a Caller, rules: &'a dyn Authorizer) -> Self {
        Self { caller, rules: Some(rules).filter(|rules| !rules.permits_all()) }
    }

    /// Whether nothing at all is left out.
    pub(super) fn sees_everything(&self) -> bool {
        self.rules.is_none()
    }

    pub(super) fn may(&self, action: Action, object: &Object<'_>) -> bool {
        let permits = |rules: &dyn Authorizer| rules.authorize(self.caller, action, object);
        self.rules.is_none_or(|rules| permits(rules) == Decision::Permit)
    }

    pub(super) fn sees_framework(&self, framework: &FrameworkSpec) -> bool {
        self.sees_as(Action::ViewFramework, framework, || None)
    }

    /// Whether a task of a visible framework is visible.
    pub(super) fn sees_task(&self, framework: &FrameworkSpec, task: &TaskSpec) -> bool {
        self.sees_as(Action::ViewTask, framework, || user_of_task(task))
    }

    /// The same for its executor.
    pub(super) fn sees_executor(&self, framework: &FrameworkSpec, executor: &ExecutorSpec) -> bool {
        self.sees_as(Action::ViewExecutor, framework, || user_of_executor(executor))
    }

    pub(super) fn sees_role(&self, role: &str) -> bool {
        self.may(Action::ViewRole, &Object::Role(role))
    }

    /// Leaves only the amounts of resources whose roles aren't visible.
    pub(super) fn with_roles_hidden(&self, mut resources: Vec<v1::Resource>) -> Vec<v1::Resource> {
        hide_roles(&mut resources, |role| self.sees_role(role));
        resources
    }

    /// Whether the action is allowed on what runs as `user`; without one, as the framework's.
    pub(super) fn sees_as(
        &self,
        action: Action,
        framework: &FrameworkSpec,
        user: impl FnOnce() -> Option<String>,
    ) -> bool {
        if self.sees_everything() {
            return true;
        }
        let info: v1::FrameworkInfo =
            wire::decode(Encoding::Protobuf, &framework.encoded).unwrap_or_default();
        let (id, own, principal) = (framework.id.as_str(), user(), info.principal.as_deref());
        let user = own.as_deref().unwrap_or(info.user());
        self.may(action, &Object::Framework { id, user, principal })
    }
}

/// Who a task runs as, where that isn't who its framework does.
pub(super) fn user_of_task(task: &TaskSpec) -> Option<String> {
    let info: v1::TaskInfo = wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
    let of_executor = || info.executor.and_then(|executor| executor.command);
    info.command.or_else(of_executor).and_then(|command| command.user)
}

/// The same of an executor.
pub(super) fn user_of_executor(executor: &ExecutorSpec) -> Option<String> {
    let info: v1::ExecutorInfo =
        wire::decode(Encoding::Protobuf, &executor.encoded).unwrap_or_default();
    info.command.and_then(|command| command.user)
}
