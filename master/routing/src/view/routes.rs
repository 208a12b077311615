//! The URLs of each route, and why requests don't reach its apps.

use std::collections::{BTreeMap, BTreeSet};

use meros_api::gateways::{
    AddressView, BackendView, CertificateView, GatewayView, NO_GATEWAY, RouteView, Trouble,
};
use meros_link::gateway::{Instance, Port};
use meros_link::usage::AppKey;
use meros_objects::Key;
use meros_objects::kinds::acme::AcmeCertificate;
use meros_objects::kinds::login_key::LoginKey;
use meros_objects::kinds::route::{Backend, Route, Rule};

use super::Viewer;
use crate::followers::Gateway;
use crate::routes::{Routed, wildcard_over};
use crate::shadows::{Match, Shadows};
use crate::{Snapshot, instances};

/// Of one route.
const PROBLEMS_MAX: usize = 10;

pub(super) struct CheckedRoute {
    pub(super) view: RouteView,
    /// Those of its addresses.
    pub(super) certificates: Vec<Key>,
    /// It has only groups that no gateway serves, as with the labels of an app behind marathon-lb.
    is_for_others: bool,
}

struct Context<'a> {
    snapshot: &'a Snapshot,
    viewer: &'a Viewer<'a>,
    /// Without draining ones.
    gateways: Vec<(&'a Gateway, &'a GatewayView)>,
    certificates: &'a BTreeMap<Key, CertificateView>,
    shadows: Shadows<'a>,
    on_demand: BTreeSet<AppKey>,
}

impl Snapshot {
    /// `gateways` is in the order of the snapshot's.
    pub(super) fn route_views(
        &self,
        viewer: &Viewer<'_>,
        gateways: &[GatewayView],
        certificates: &BTreeMap<Key, CertificateView>,
    ) -> Vec<CheckedRoute> {
        let all = || self.routes.values().map(AsRef::as_ref);
        let shown = Vec::from_iter(all().filter(|it: &&Routed| {
            viewer.app.is_none_or(|app| it.spec.backends.iter().any(|it| it.app == app))
                && (viewer.sees)(&it.key)
        }));
        let gateways = self.gateways.iter().map(|it| &it.0).zip(gateways);
        let gateways = gateways.filter(|it| !it.0.state.draining).collect();
        let shadows = Shadows::new(&shown, all());
        let cx = Context {
            snapshot: self,
            on_demand: self.routes.values().flat_map(|it| it.apps_on_demand()).collect(),
            viewer,
            gateways,
            certificates,
            shadows,
        };
        shown.iter().map(|it| cx.route(it)).collect()
    }
}

impl Context<'_> {
    fn route(&self, route: &Routed) -> CheckedRoute {
        let Routed { key, spec, refused, .. } = route;
        let has_gateway =
            spec.rules.iter().any(|rule| self.gateways.iter().any(|it| it.0.serves(rule)));
        let has_only_groups = spec.rules.iter().all(|it| !it.groups.is_empty());
        let view = RouteView {
            name: key.name.clone(),
            namespace: key.namespace.clone(),
            owner: spec.owner.clone(),
            ..RouteView::default()
        };
        let is_for_others = !has_gateway && has_only_groups && !spec.owner.is_empty();
        let mut checked = CheckedRoute { view, certificates: Vec::new(), is_for_others };
        let grants = &self.snapshot.objects;
        for why in refused.iter().filter_map(|it| grants.check_domain_use(it, &key.namespace).err())
        {
            checked.note(why);
        }
        for rule in spec.rules.iter().filter(|it| route.domains_of(it).next().is_some()) {
            self.add_rule(route, rule, &mut checked);
        }
        self.check_options(route, &mut checked);
        let mut is_reachable = !spec.needs_backends();
        for backend in &spec.backends {
            is_reachable |= self.add_backend(route, backend, &mut checked) && backend.weight > 0;
        }
        if spec.needs_backends() && spec.backends.iter().all(|it| it.weight == 0) {
            checked.note("all its apps have the weight 0".to_owned());
        }
        checked.view.state = match checked.view.problems.is_empty() {
            true => "active",
            false if !has_gateway => "no gateway",
            false if checked.view.addresses.is_empty() || !is_reachable => "failed",
            false => "degraded",
        }
        .to_owned();
        checked
    }

    /// Notes what keeps its logins and pages from working.
    fn check_options(&self, route: &Routed, checked: &mut CheckedRoute) {
        for file in route.spec.files(&route.key.namespace) {
            if let Some(why) = self.snapshot.file_problems.get(&file) {
                checked.note(format!("the {} {} is unusable: {why}", file.kind, file.name));
            }
        }
        if route.spec.rules.iter().any(|it| it.maintenance) {
            checked.note("it is in maintenance, so visitors get 503".to_owned());
        }
        if route.spec.has_cluster_login() && self.snapshot.objects.get(&LoginKey::key()).is_none() {
            checked.note("nobody can sign in: that needs masters with --access cluster".to_owned());
        }
        for key in route.login_apps() {
            let tasks = (self.viewer.tasks_of)(&key);
            let mut ports =
                tasks.iter().filter_map(|it| instances::message(it, &key).ports.into_iter().next());
            if ports.all(|it| it.address.is_empty()) {
                checked.note(format!(
                    "its login asks {}, which has no instance that gateways reach: it must run in this namespace, with a domain or a host port",
                    key.app
                ));
            }
        }
    }

    fn add_rule(&self, route: &Routed, rule: &Rule, checked: &mut CheckedRoute) {
        let serving = || self.gateways.iter().filter(|it| it.0.serves(rule));
        if self.gateways.is_empty() {
            checked.note(NO_GATEWAY.to_owned());
        } else if serving().next().is_none() {
            checked.note(format!("no gateway serves the group {}", rule.groups.join(" or ")));
        }
        for (gateway, GatewayView { hostname, problems, .. }) in serving() {
            let hello = &gateway.hello;
            let ports =
                [(hello.http_port, gateway.http_port()), (hello.https_port, gateway.https_port())];
            for (port, _) in ports.into_iter().filter(|it| it.0 != 0 && it.1.is_none()) {
                let cause = problems.iter().find(|it| it.contains(&port.to_string()));
                let cause = cause.map(|it| format!(": {it}")).unwrap_or_default();
                checked.note(format!("port {port} isn't open at the gateway on {hostname}{cause}"));
            }
        }
        let http = serving().find_map(|it| it.0.http_port());
        let https = serving().find_map(|it| it.0.https_port());
        for domain in route.domains_of(rule) {
            let shown = self.snapshot.certificates.of_domain(domain).map(|it| it.0.clone());
            let needs_https = rule.redirect_to_https == Some(true) || http.is_none();
            let origin = match (http, https.filter(|_| shown.is_some() || needs_https)) {
                (_, Some(443)) => format!("https://{domain}"),
                (_, Some(port)) => format!("https://{domain}:{port}"),
                (Some(80), None) => format!("http://{domain}"),
                (Some(port), None) => format!("http://{domain}:{port}"),
                (None, None) => continue,
            };
            let ordered = |name: &str| Key::of::<AcmeCertificate>("", name);
            let awaited = wildcard_over(domain).map(|it| ordered(&it)).filter(|wildcard| {
                self.certificates.contains_key(wildcard)
                    && !self.certificates.contains_key(&ordered(domain))
            });
            let key = shown.or(awaited).unwrap_or_else(|| ordered(domain));
            let certificate = self.certificates.get(&key).map_or("none", |it| &it.state);
            if needs_https && certificate == "none" {
                checked.note(format!("{domain} is only served over HTTPS, and has no certificate"));
            }
            for one in Match::all(route, rule) {
                let url = format!("{origin}{}", one.path);
                match self.shadows.winner_over(domain, one) {
                    Some(other) => {
                        checked
                            .note(format!("the route {} takes all requests for {url}", other.name));
                    }
                    None => {
                        checked
                            .view
                            .addresses
                            .push(AddressView { url, certificate: certificate.to_owned() });
                        checked.certificates.push(key.clone());
                    }
                }
            }
        }
    }

    /// Returns false if it has instances, and no rule can reach any.
    fn add_backend(&self, route: &Routed, backend: &Backend, checked: &mut CheckedRoute) -> bool {
        let (key, app) = (route.app_of(backend), &backend.app);
        let tasks = (self.viewer.tasks_of)(&key);
        let all = Vec::from_iter(tasks.iter().map(|it| instances::message(it, &key)));
        for rule in route.spec.rules.iter().filter(|_| !all.is_empty()) {
            let port = match &*rule.port_name {
                "" => format!("TCP port at position {}", rule.port_index),
                name => format!("TCP port named {name}"),
            };
            match all
                .iter()
                .filter_map(|it| port_of(it, rule))
                .map(|it| it.address.is_empty())
                .min()
            {
                None => checked.note(format!("{app} has no {port}")),
                Some(true) => checked
                    .note(format!("gateways can't reach the {port} of {app}: give it a host port")),
                Some(false) => {}
            }
        }
        if !all.is_empty() && self.gateways.iter().any(|it| it.0.state.refusing.contains(&key)) {
            checked.note(format!("the instances of {app} refuse connections: check that they listen on the route's port"));
        }
        // An app with a route of its own shows its state itself, and may be suspended.
        if all.is_empty()
            && route.spec.owner.is_empty()
            && backend.weight > 0
            && !self.on_demand.contains(&key)
        {
            checked
                .note(format!("{app} has no running instance in the namespace {}", key.namespace));
        }
        let reachable = Vec::from_iter(all.iter().filter(|instance| {
            let mut ports = route.spec.rules.iter().filter_map(|it| port_of(instance, it));
            ports.any(|it| !it.address.is_empty())
        }));
        checked.view.backends.push(BackendView {
            framework: key.framework,
            app: key.app,
            weight: backend.weight,
            instances: all.len(),
            ready: reachable.iter().filter(|it| it.ready == Some(true)).count(),
        });
        all.is_empty() || !reachable.is_empty()
    }
}

impl CheckedRoute {
    fn note(&mut self, problem: String) {
        if self.view.problems.len() < PROBLEMS_MAX && !self.view.problems.contains(&problem) {
            self.view.problems.push(problem);
        }
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        let detail = self.view.problems.first().filter(|_| !self.is_for_others)?.clone();
        let name = Key::of::<Route>(&self.view.namespace, &self.view.name).title();
        Some(Trouble { kind: "route".to_owned(), name, state: self.view.state.clone(), detail })
    }
}

fn port_of<'a>(instance: &'a Instance, rule: &Rule) -> Option<&'a Port> {
    match &*rule.port_name {
        "" => instance.ports.get(usize::from(rule.port_index)),
        name => instance.ports.iter().find(|it| it.name == name),
    }
}
