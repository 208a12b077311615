//! Filters endpoints by a caller's permission to view frameworks and tasks.

use meros_access::Guard;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;

pub struct EndpointViewer {
    pub caller: Caller,
    pub guard: Guard,
}

impl EndpointViewer {
    pub fn sees(&self, endpoint: &Endpoint) -> bool {
        let principal = Some(&*endpoint.framework_principal).filter(|it| !it.is_empty());
        let may = |action, user, role| {
            let object = Object::Framework { id: &endpoint.framework_id, user, principal };
            self.guard.permits_in_role(&self.caller, action, object, role)
        };
        match endpoint.kind() {
            Kind::Agent | Kind::Master => true,
            Kind::Framework => may(Action::ViewFramework, &endpoint.framework_user, None),
            Kind::Task => {
                may(Action::ViewFramework, &endpoint.framework_user, None)
                    && may(Action::ViewTask, &endpoint.user, Some(&*endpoint.role))
            }
        }
    }
}
