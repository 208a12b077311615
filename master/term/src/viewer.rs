//! Filters views by the caller's permissions.

use std::borrow::Cow;

use meros_access::Guard;
use meros_master_core::{Explanation, FrameworkSpec, Task};
use meros_plugin_api::authz::{Action, Object, hide_roles};
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_proto::resources::{Resource, Resources};
use meros_proto::v1;

/// `None`: everything is permitted, so nothing has to be checked.
pub struct Viewer<'a>(Option<(&'a Caller, &'a Guard)>);

impl Viewer<'static> {
    /// For what is rendered once for many viewers.
    pub const ANY: Self = Self(None);
}

impl<'a> Viewer<'a> {
    pub fn new(caller: &'a Caller, guard: &'a Guard) -> Self {
        Self((!guard.permits_all(caller)).then_some((caller, guard)))
    }

    pub fn sees_everything(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the viewer is only a member of namespaces.
    pub fn is_confined(&self) -> bool {
        self.0.is_some_and(|(caller, guard)| guard.is_confined(caller))
    }

    /// Whether a framework that the viewer sees may be shown with this role, and with its offers and demand.
    pub fn knows_role(&self, role: &str) -> bool {
        !self.is_confined() || self.sees_role(role)
    }

    /// A framework's own description, without the roles of other namespaces.
    pub fn framework_info(&self, framework: &FrameworkSpec) -> v1::FrameworkInfo {
        let mut info: v1::FrameworkInfo = crate::convert::kept(&framework.raw);
        info.roles.retain(|role| self.knows_role(role));
        info
    }

    /// The offer constraints of a framework, without those of other namespaces.
    pub fn constraints(&self, framework: &FrameworkSpec) -> v1::scheduler::OfferConstraints {
        let mut constraints = framework.constraints.message().clone();
        constraints.role_constraints.retain(|role, _| self.knows_role(role));
        constraints
    }

    /// Removes what concerns other namespaces. Preemptions always do, or may.
    pub fn narrow(&self, why: &mut Explanation) {
        if self.is_confined() {
            why.roles.retain(|it| self.sees_role(it.role.as_str()));
            why.demands.retain(|it| self.sees_role(it.demand.role.as_str()));
            let is_own = |id: &str| why.demands.iter().any(|it| *it.id == *id);
            why.holds.retain(|it| it.demand.as_deref().is_some_and(is_own));
            why.preemptions.clear();
        }
    }

    pub fn sees_framework(&self, id: &FrameworkId, spec: &FrameworkSpec) -> bool {
        let has_own_role = || spec.roles.iter().any(|role| self.sees_role(role.as_str()));
        self.sees_everything()
            || self.sees(Action::ViewFramework, id, spec, None, None)
                && (!self.is_confined() || has_own_role())
    }

    /// Whether the viewer sees a task of a framework that it sees.
    pub fn sees_task(&self, framework: &FrameworkSpec, task: &Task) -> bool {
        self.may_on_task(Action::ViewTask, framework, task)
    }

    pub fn may_on_task(&self, action: Action, framework: &FrameworkSpec, task: &Task) -> bool {
        self.sees_everything()
            || self.sees(action, &task.framework, framework, task.info.user(), Some(task))
    }

    /// Whether the viewer sees the executor that a task specifies.
    pub fn sees_executor(&self, framework: &FrameworkSpec, task: &Task) -> bool {
        let user = task.info.executor_user();
        self.sees(Action::ViewExecutor, &task.framework, framework, user, Some(task))
    }

    pub fn sees_flags(&self) -> bool {
        self.may(Action::ViewFlags, Object::Any)
    }

    pub fn sees_quota(&self, role: &str) -> bool {
        self.may(Action::GetQuota, Object::Role(role))
    }

    pub fn sees_role(&self, role: &str) -> bool {
        self.may(Action::ViewRole, Object::Role(role))
    }

    /// Omits resources that are reserved for or allocated to roles which the viewer may not see.
    pub fn seen_of<'r>(&self, resources: &'r Resources) -> Cow<'r, Resources> {
        match self.sees_all_of(resources) {
            true => Cow::Borrowed(resources),
            false => Cow::Owned(
                resources.iter().filter(|one| self.sees_resource(one)).cloned().collect(),
            ),
        }
    }

    pub fn sees_all_of(&self, resources: &Resources) -> bool {
        self.sees_everything() || resources.iter().all(|one| self.sees_resource(one))
    }

    /// Leaves only the amounts of what [`Viewer::seen_of`] would omit.
    pub fn hide_roles(&self, resources: &mut [v1::Resource]) {
        if !self.sees_everything() {
            hide_roles(resources, |role| self.sees_role(role));
        }
    }

    /// The same for the limit that a task has exceeded, which may be that of a volume.
    pub fn hide_roles_in_status(&self, status: &mut v1::TaskStatus) {
        if let Some(limitation) = &mut status.limitation {
            self.hide_roles(&mut limitation.resources);
        }
    }

    fn sees_resource(&self, resource: &Resource) -> bool {
        let reserved = resource.reservations().iter().map(|reservation| &reservation.role);
        reserved.chain(resource.allocation_role()).all(|role| self.sees_role(role.as_str()))
    }

    /// As [`Viewer::seen_of`] for one resource message, in either reservation format.
    pub fn sees_message(&self, resource: &v1::Resource) -> bool {
        let reserved = resource.reservations.iter().map(|reservation| reservation.role());
        let allocated = resource.allocation_info.as_ref().map(|info| info.role());
        let roles = reserved.chain(allocated).chain(resource.role.as_deref());
        self.sees_everything() || roles.filter(|role| *role != "*").all(|role| self.sees_role(role))
    }

    fn sees(
        &self,
        action: Action,
        id: &FrameworkId,
        framework: &FrameworkSpec,
        user: Option<&str>,
        task: Option<&Task>,
    ) -> bool {
        let (user, principal) = (user.unwrap_or(&framework.user), framework.principal.as_deref());
        let (object, role) = (
            Object::Framework { id: id.as_str(), user, principal },
            task.map(|it| it.role.as_str()),
        );
        self.0.is_none_or(|(caller, guard)| guard.permits_in_role(caller, action, object, role))
    }

    fn may(&self, action: Action, object: Object<'_>) -> bool {
        self.0.is_none_or(|(caller, rules)| rules.permits(caller, action, object))
    }
}
