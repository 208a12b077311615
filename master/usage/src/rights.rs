//! Who may see what an app uses. Policies go by its namespace, ACLs by its tasks' users.

use meros_access::{Guard, Subject};
use meros_master_usage_core::{App, Owner, Series};
use meros_objects::DEFAULT_NAMESPACE;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;

pub struct Rights {
    guard: Guard,
    caller: Caller,
    has_policies: bool,
}

impl Rights {
    pub fn new(guard: &Guard, caller: &Caller) -> Self {
        let has_policies = Subject::of(caller).is_some();
        Self { guard: guard.clone(), caller: caller.clone(), has_policies }
    }

    /// For a user, who must be allowed to view each task that has gone into the series.
    pub(super) fn may_read(&self, app: &App, series: Option<&Series>) -> bool {
        match series.and_then(Series::owners).filter(|_| !self.has_policies) {
            Some(owners) => owners.into_iter().all(|owner| self.sees_tasks_of(owner)),
            None => self.sees_all_in(&app.namespace),
        }
    }

    /// For a scheduler, which ACLs needn't allow to view its own tasks. `principal` is that of the app's framework.
    pub(super) fn may_watch(&self, app: &App, principal: Option<&str>) -> bool {
        let is_own = match self.caller.principal.as_deref() {
            Some(own) => principal == Some(own),
            // Schedulers aren't authenticated, so each may act as any principal.
            None => !self.guard.is_cluster(),
        };
        is_own && !self.has_policies || self.sees_all_in(&app.namespace)
    }

    pub fn sees_all_in(&self, namespace: &str) -> bool {
        if !self.has_policies {
            return self.may(Action::ViewFramework, Object::Any)
                && self.may(Action::ViewTask, Object::Any);
        }
        let role = if namespace == DEFAULT_NAMESPACE { "*" } else { namespace };
        self.may(Action::ViewTask, Object::Role(role))
    }

    fn sees_tasks_of(&self, owner: &Owner) -> bool {
        let (id, principal) = (owner.framework_id.as_str(), owner.principal.as_deref());
        [(Action::ViewFramework, &owner.framework_user), (Action::ViewTask, &owner.user)]
            .into_iter()
            .all(|(action, user)| self.may(action, Object::Framework { id, user, principal }))
    }

    fn may(&self, action: Action, object: Object<'_>) -> bool {
        self.guard.permits(&self.caller, action, object)
    }
}
