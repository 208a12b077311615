//! The routes, with the gateways, certificates and domains.

use maud::{Html, ToHtml as _, html};
use meros_api::gateways::{BackendView, CertificateView, GatewayView, RouteView, View};
use meros_master_term::directory::MARATHON;
use meros_proto::time::Timestamp;
use meros_web::{Link, Page, cells, show};

use super::context::Context;

pub(super) fn list(cx: &Context) -> Page {
    let page = Page::section("Routes");
    let Some(view) = view(cx) else {
        return page.with(html! { p.notice { "The leader hasn't read the routes yet." } });
    };
    let domains = cx.table("Domains", &["Domain", "Granted to"]);
    page.with(routes(cx, view.routes))
        .with(gateways(cx, view.gateways))
        .with(certificates(cx, view.certificates))
        .with(domains.rows(view.domains, |it| cells![it.name, it.namespace]))
}

pub(super) fn view(cx: &Context) -> Option<View> {
    cx.api.gateways.view(&cx.api.guard, &cx.request.caller, None)
}

fn routes(cx: &Context, mut all: Vec<RouteView>) -> Html {
    all.retain(|it| {
        let urls = it.addresses.iter().map(|it| &*it.url);
        let apps = it.backends.iter().map(|it| &*it.app);
        cx.scope.includes(&it.namespace)
            && cx
                .search
                .matches("", &Vec::from_iter(urls.chain(apps).chain([&*it.name, &it.namespace])))
    });
    let none = html! { "No app has a domain. See " code { "meros app run --domain" } "." };
    let table = cx.table("Routes", &["Name", "Namespace", "State", "URLs", "Leads to", "Ready"]);
    table.without_heading().searchable(&[]).or(none).rows(all, |route| {
        let urls = route.addresses.iter().map(|it| match it.url.contains("//*") {
            true => show::code(&it.url),
            false => Link::new(&it.url, it.url.clone()).to_html(),
        });
        let app = |it: &BackendView| {
            html! {
                @if it.framework == MARATHON && it.instances > 0 && cx.api.directory.has(MARATHON) {
                    (Link::to(&it.app, "/ui/app", &it.app))
                } @else { (it.app) }
                @if route.backends.len() > 1 { " (weight " (it.weight) ")" }
            }
        };
        let ready: usize = route.backends.iter().map(|it| it.ready).sum();
        let all: usize = route.backends.iter().map(|it| it.instances).sum();
        let text = format!("{} of {}", show::count(ready), show::count(all));
        cells![
            route.name,
            route.namespace,
            show::described(show::state(&route.state), &route.problems.join("; ")),
            show::list(urls),
            show::list(route.backends.iter().map(app)),
            show::bar(&text, &[("good", ready as f64)], all as f64)
        ]
    })
}

fn gateways(cx: &Context, all: Vec<GatewayView>) -> Html {
    cx.table("Gateways", &["Host", "State", "HTTP", "HTTPS", "Groups", "Version"]).rows(all, |it| {
        let state = show::described(show::state(&it.state), &it.problems.join("; "));
        cells![
            it.hostname,
            state,
            it.http_address,
            it.https_address,
            it.groups.join(", "),
            it.version
        ]
    })
}

fn certificates(cx: &Context, all: Vec<CertificateView>) -> Html {
    let columns = ["Name", "Namespace", "State", "Domains", "Source", "Expires"];
    cx.table("Certificates", &columns).rows(all, |it| {
        let state = show::described(show::state(&it.state), &it.problem.unwrap_or_default());
        let expires =
            it.expires.as_deref().and_then(Timestamp::parse).map(show::time).unwrap_or_default();
        cells![it.name, it.namespace, state, show::list(&it.domains), it.source, expires]
    })
}
