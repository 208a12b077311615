//! What users see of gateways, routes, domains and certificates: the answer to `GET /gateways`.

mod certificates;
mod routes;

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_api::gateways::{DomainView, GatewayView, Trouble, View};
use meros_link::usage::AppKey;
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::route::Route;
use meros_objects::{Key, Spec};
use meros_proto::time::Timestamp;
use meros_services::Entry;

use crate::Snapshot;
use crate::followers::Gateway;
use routes::CheckedRoute;

/// What a view is made for.
pub struct Viewer<'a> {
    /// Whether the caller may view an object.
    pub sees: &'a dyn Fn(&Key) -> bool,
    /// Only the routes to this app, with their certificates.
    pub app: Option<&'a str>,
    pub tasks_of: &'a dyn Fn(&AppKey) -> Vec<Arc<Entry>>,
}

impl Snapshot {
    pub fn view(&self, viewer: &Viewer<'_>) -> View {
        // A gateway's own words may name any namespace's certificates.
        let sees_all = (viewer.sees)(&Key::of::<Domain>("", "*"));
        let gateways = self.gateways.iter().map(|it| gateway_view(&it.0, it.1, sees_all));
        let mut gateways = Vec::from_iter(gateways);
        let mut certificates = self.certificate_views();
        let routes = self.route_views(viewer, &gateways, &certificates);
        gateways.sort_by(|one, other| one.hostname.cmp(&other.hostname));
        let used = routes.iter().flat_map(|it| &it.certificates);
        let used = BTreeSet::from_iter(used);
        certificates.retain(|key, it| {
            (viewer.app.is_none() || used.contains(key))
                && (viewer.sees)(&certificates::key_for_rights(it))
        });
        let grants = self.objects.list(Domain::KIND.name, None).filter_map(|it| {
            let Domain { namespace } = it.spec().filter(|_| viewer.app.is_none())?;
            ((viewer.sees)(&it.key) || (viewer.sees)(&Key::of::<Route>(&namespace, &it.key.name)))
                .then(|| DomainView { name: it.key.name.clone(), namespace })
        });
        let certificates = Vec::from_iter(certificates.into_values());
        let attention = (gateways.iter().filter_map(trouble))
            .chain(routes.iter().filter_map(CheckedRoute::trouble))
            .chain(certificates.iter().filter_map(certificates::trouble));
        View {
            attention: attention.collect(),
            domains: grants.collect(),
            gateways,
            routes: routes.into_iter().map(|it| it.view).collect(),
            certificates,
        }
    }

    /// The keys and values of `/metrics/snapshot`.
    pub fn put_metrics(&self, put: &mut dyn FnMut(&str, f64)) {
        let gateways = || self.gateways.iter().map(|it| &it.0.state).filter(|it| !it.draining);
        let mut used = self.certificate_views();
        used.retain(|_, it| it.state != "unused");
        for (name, count) in [
            ("connected", gateways().count()),
            ("with_problems", gateways().filter(|it| !it.problems.is_empty()).count()),
            ("routes", self.routes.len()),
            ("certificates_failing", used.values().filter(|it| it.failures > 0).count()),
            (
                "certificates_expiring",
                used.values().filter(|it| certificates::is_near_its_end(it)).count(),
            ),
        ] {
            put(&format!("gateways/{name}"), count as f64);
        }
        for it in used.values() {
            let prefix = format!("certificates/{}/{}/{}", it.source, it.namespace, it.name);
            put(&format!("{prefix}/failures"), it.failures.into());
            if let Some(end) = it.expires.as_deref().and_then(Timestamp::parse) {
                put(
                    &format!("{prefix}/expires_in_secs"),
                    end.as_secs_f64() - self.now.as_secs_f64(),
                );
            }
        }
    }
}

fn gateway_view(gateway: &Gateway, current: bool, shows_problems: bool) -> GatewayView {
    let Gateway { hello, state } = gateway.clone();
    GatewayView {
        state: match (gateway.is_open(), state.problems.is_empty()) {
            _ if state.draining => "draining",
            (true, true) => "active",
            (true, false) => "degraded",
            (false, true) => "idle",
            (false, false) => "failed",
        }
        .to_owned(),
        hostname: hello.hostname,
        version: hello.version,
        groups: hello.groups,
        http_address: state.http_address,
        https_address: state.https_address,
        current,
        problems: if shows_problems { state.problems } else { Vec::new() },
    }
}

fn trouble(gateway: &GatewayView) -> Option<Trouble> {
    let detail = gateway.problems.first().filter(|_| gateway.state != "draining")?.clone();
    Some(Trouble {
        kind: "gateway".to_owned(),
        name: gateway.hostname.clone(),
        state: gateway.state.clone(),
        detail,
    })
}
