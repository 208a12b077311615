//! Keeps a change from giving access that its request didn't ask for.
//!
//! It sees each definition that a change would store, whichever route of the API it came by. [`logins`] keeps the
//! logins of an app's domains, and [`ports`] keeps visitors from going around them. A definition that returns
//! gets the current values of its secrets, since the earlier ones may have been revoked.

mod logins;
mod ports;
mod user_routes;

use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::view::View;
use meros_service::http::ApiError;

use self::user_routes::UserRoutes;
use super::context::Api;

/// Completes the definitions of `change`.
///
/// # Errors
/// One of them would open a way around a login.
pub(super) fn preserve(api: &Api, view: &View, change: &mut RootChange) -> Result<(), ApiError> {
    let specs = match change {
        RootChange::PutApps(puts) | RootChange::PreviewApps(puts) => {
            Vec::from_iter(puts.iter_mut().map(|put| &mut put.spec))
        }
        RootChange::RestoreApp(put) => {
            if let Some(stored) = view.root.apps.get(&put.spec.id) {
                logins::check_return(&put.spec, stored)?;
            }
            vec![&mut put.spec]
        }
        RootChange::PutGroup(put) => put.apps.values_mut().collect(),
        _ => return Ok(()),
    };
    for spec in specs {
        let stored = view.root.apps.get(&spec.id);
        if stored.is_some_and(|stored| Arc::ptr_eq(stored, spec)) {
            continue;
        }
        let stored = stored.map(Arc::as_ref);
        let framework = &api.config.core.framework_name;
        let of_users =
            api.term.objects.read(|mirror| UserRoutes::to(spec, framework, mirror.table()));
        logins::keep(spec, stored, &of_users)?;
        ports::close(spec, stored, &of_users)?;
        if stored.is_none_or(|stored| stored.version != spec.version) {
            *spec = with_current_secrets(api, spec);
        }
    }
    Ok(())
}

/// An earlier definition with the current values of its secrets.
pub(super) fn with_current_secrets(api: &Api, spec: &Arc<RunSpec>) -> Arc<RunSpec> {
    if spec.secrets.versions.is_empty() {
        return Arc::clone(spec);
    }
    Arc::new(api.term.objects.read(|mirror| spec.with_current_secrets(mirror.table())))
}
