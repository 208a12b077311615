//! Filters endpoints by a caller's permission to view frameworks and tasks.

use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;

use crate::api::Authorization;

pub(crate) struct EndpointViewer {
    pub(crate) caller: Caller,
    pub(crate) authorization: Authorization,
}

impl EndpointViewer {
    pub(crate) fn sees(&self, endpoint: &Endpoint) -> bool {
        let principal = Some(&*endpoint.framework_principal).filter(|it| !it.is_empty());
        let may = |action, user| {
            let object = Object::Framework { id: &endpoint.framework_id, user, principal };
            self.authorization.authorize(&self.caller, action, object)
        };
        match endpoint.kind() {
            Kind::Agent | Kind::Master => true,
            Kind::Framework => may(Action::ViewFramework, &endpoint.framework_user),
            Kind::Task => {
                may(Action::ViewFramework, &endpoint.framework_user)
                    && may(Action::ViewTask, &endpoint.user)
            }
        }
    }
}
