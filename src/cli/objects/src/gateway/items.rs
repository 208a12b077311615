//! Selects and shows the items of the lists in `/gateways`.

use meros_api::gateways::{
    AddressView, BackendView, CertificateView, GatewayView, RouteView, View,
};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::routes::{Routes, title};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Place;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_draft::json::items;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub struct List {
    /// Only those of this namespace
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    pub(super) listing: Listing,
    #[command(flatten)]
    pub(super) quiet: Quiet,
}

#[derive(Debug, clap::Args)]
pub struct Show {
    /// Its name
    pub(super) name: String,
    #[command(flatten)]
    pub(super) place: Place,
    #[command(flatten)]
    pub(super) format: Format,
}

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Remove {
    /// Their names
    #[arg(required = true, value_name = "NAME")]
    pub(super) names: Vec<String>,
    #[command(flatten)]
    pub(super) place: Place,
}

impl List {
    /// What belongs to the chosen namespace.
    pub(super) async fn read(&self) -> Result<View, Failure> {
        read(&self.listing.cluster.master, self.namespace.as_deref()).await
    }
}

impl Show {
    pub(super) async fn read(&self) -> Result<View, Failure> {
        read(&self.place.cluster.master, Some(self.place.namespace())).await
    }

    pub(super) fn missing(&self, kind: &str) -> Failure {
        let (name, namespace) = (&self.name, self.place.namespace());
        Failure::new(format!("there is no {kind} {name} in namespace {namespace}"))
    }
}

pub(super) async fn read(master: &str, namespace: Option<&str>) -> Result<View, Failure> {
    let Routes(mut all) = Routes::read(&Api::master(master)).await?;
    if let Some(namespace) = namespace {
        all.routes.retain(|it| it.namespace == namespace);
        all.domains.retain(|it| it.namespace == namespace);
        all.certificates.retain(|it| it.namespace == namespace);
    }
    Ok(all)
}

/// Shows the routes, certificates and gateways of this name. Returns whether there is one.
pub async fn explain(master: &Api, wanted: &str, format: Format) -> bool {
    let (all, mut is_found) = (Routes::read(master).await.unwrap_or_default().0, false);
    let is_meant = |namespace: &str, name: &str| name == wanted || title(namespace, name) == wanted;
    let mut separate = || {
        if std::mem::replace(&mut is_found, true) {
            outln!();
        }
    };
    for route in all.routes.into_iter().filter(|it| is_meant(&it.namespace, &it.name)) {
        separate();
        print_route(route, None, format);
    }
    for certificate in all.certificates.into_iter().filter(|it| is_meant(&it.namespace, &it.name)) {
        separate();
        print_certificate(certificate, format);
    }
    for gateway in all.gateways.into_iter().filter(|it| it.hostname == wanted) {
        separate();
        print_gateway(gateway, format);
    }
    is_found
}

pub(super) fn print_route(route: RouteView, spec: Option<Value>, format: Format) {
    if format.is_data() {
        let mut shown = json!(route);
        spec.into_iter().for_each(|spec| shown["spec"] = spec);
        return format.print(&shown);
    }
    let RouteView { name, namespace, owner, state, addresses, backends, problems } = route;
    facts::print([("route", name), ("namespace", namespace), ("state", state), ("owner", owner)]);
    for AddressView { url, certificate } in addresses {
        facts::print([("url", format!("{url} (certificate: {certificate})"))]);
    }
    for BackendView { app, weight, ready, instances, .. } in backends {
        facts::print([(
            "app",
            format!("{app}, weight {weight}, {ready} of {instances} instances ready"),
        )]);
    }
    facts::print(items(&spec.unwrap_or_default()["rules"]).map(|it| ("rule", it.to_string())));
    facts::print(problems.into_iter().map(|it| ("problem", it)));
}

pub(super) fn print_certificate(certificate: CertificateView, format: Format) {
    if format.is_data() {
        return format.print(&json!(certificate));
    }
    facts::print([
        ("certificate", certificate.name),
        ("namespace", certificate.namespace),
        ("state", certificate.state),
        ("source", certificate.source),
        ("domains", certificate.domains.join(", ")),
        ("expires", certificate.expires.unwrap_or_default()),
        ("next order", certificate.next_order.unwrap_or_default()),
        ("problem", certificate.problem.unwrap_or_default()),
    ]);
}

fn print_gateway(gateway: GatewayView, format: Format) {
    if format.is_data() {
        return format.print(&json!(gateway));
    }
    facts::print([("gateway", gateway.hostname), ("state", gateway.state)]);
    facts::print(gateway.problems.into_iter().map(|it| ("problem", it)));
}
