//! A service's `x-meros-domains`, and the ports that marathon-lb's labels need.

use meros_draft::domains::{RuleSettings, domain};
use meros_draft::networks;
use meros_draft::site::SiteSettings;
use meros_draft::units::{duration, mebibytes};
use meros_proto::labels::COMPOSE_DOMAINS;

use crate::kind::Kind;
use crate::networks::Attachment;
use crate::node::{Node, count, switch};
use crate::project::Project;
use crate::report::Checked;
use crate::secrets;
use crate::service::Service;

const KEY: &str = "x-meros-domains";
const KEYS: &str = "name https_redirect hsts sticky http2 strip_path allow open_port max_body rate_limit timeout \
    login passwords login_app login_path login_headers redirect headers request_headers compress maintenance \
    maintenance_page error_page";

/// Whether gateways are to reach a service, which then needs host ports for what it exposes.
pub(crate) fn is_routed(service: &Service<'_>) -> bool {
    service.node.get(KEY).is_some()
        || virtual_host(service.node, "deploy.labels").is_some()
        || service.deployed.domains.contains_key(service.name)
        || checks_logins(service)
}

fn checks_logins(service: &Service<'_>) -> bool {
    let all = service.project.root.entries_at("services").unwrap_or_default();
    let mut domains = all.iter().flat_map(|it| it.1.items_at(KEY).unwrap_or_default());
    domains.any(|it| it.text_at("login_app").is_ok_and(|it| it == Some(service.name)))
}

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    if let Some(label) = virtual_host(node, "labels") {
        service.report.warn(label, "is a label of the container: gateways read 'deploy.labels'");
    }
    if checks_logins(service) {
        networks::assign_ports(&mut service.draft, &node.place());
    }
    for item in node.items_at(KEY)? {
        if service.kind != Kind::App || matches!(service.names.attachment, Attachment::None) {
            return Err(item.message("a job, or a service without a network, can't have a domain"));
        }
        let name = if item.is_map() { item.required("name")? } else { item };
        let mut settings = settings(item)?;
        for page in [&mut settings.site.maintenance_page, &mut settings.site.error_page] {
            *page = page.as_deref().map(|it| secrets::store_page(service, it)).transpose()?;
        }
        let added = name.parse(domain)?.add_to(&mut service.draft, &settings, &item.place());
        added.map_err(|why| why.to_string())?;
        networks::assign_ports(&mut service.draft, &item.place());
    }
    service
        .deployed
        .domains
        .get(service.name)
        .map_or(Ok(()), |added| add_from_options(service, added))
}

/// A label keeps them for the next command, which would otherwise take the site off its domain.
fn add_from_options(service: &mut Service<'_>, added: &[String]) -> Checked {
    if service.kind != Kind::App || matches!(service.names.attachment, Attachment::None) {
        return Err(service
            .node
            .message("a job, or a service without a network, can't have a domain"));
    }
    for text in added {
        let option = format!("--domain {text}");
        let parsed = domain(text).map_err(|why| format!("{option}: {why}"))?;
        parsed
            .add_guarded_to(&mut service.draft, &RuleSettings::default(), &option)
            .map_err(|why| why.to_string())?;
        networks::assign_ports(&mut service.draft, &option);
    }
    service.label(COMPOSE_DOMAINS, &added.join(","));
    Ok(())
}

impl Project {
    /// The service that a domain is for: the named one, or else the only one that is likely to serve a site.
    pub fn service_for_domain(&self, named: Option<&str>) -> Checked<&str> {
        let all = self.root.entries_at("services")?;
        let is_open =
            |port: &Node| port.text().is_ok_and(|it| !it.starts_with("127.")) || port.is_map();
        let publishes = |node: &Node| node.items_at("ports").is_ok_and(|it| it.iter().any(is_open));
        let is_built = |node: &Node| node.get("build").is_some();
        let is_any_published = all.iter().any(|it| publishes(&it.1));
        let rules: [&dyn Fn(&Node) -> bool; 5] = [
            &|_| true,
            &publishes,
            &|it| publishes(it) && is_built(it),
            &|it| is_built(it) && !is_any_published,
            &|it| it.get("expose").is_some() && !is_any_published,
        ];
        let only = |rule: &&dyn Fn(&Node) -> bool| match Vec::from_iter(
            all.iter().filter(|it| rule(&it.1)),
        )[..]
        {
            [only] => Some(only),
            _ => None,
        };
        let found = named
            .map_or_else(|| rules.iter().find_map(only), |name| all.iter().find(|it| it.0 == name));
        found.map(|it| it.0.as_str()).ok_or_else(|| {
            let names = Vec::from_iter(all.iter().map(|it| it.0.as_str())).join(", ");
            format!("write --domain SERVICE=NAME, with one of the services {names}")
        })
    }
}

fn settings(item: &Node) -> Checked<RuleSettings> {
    // Not only a warning: a misspelt `allow` would let everybody in.
    let mut entries = item.entries().unwrap_or_default().iter();
    if let Some((_, value)) = entries.find(|it| KEYS.split(' ').all(|key| key != it.0)) {
        return Err(value.message(format_args!("is unknown: use one of {KEYS}")));
    }
    let list = |key| match item.get(key).map(Node::text) {
        Some(Ok(text)) => Ok(text.split(',').map(|it| it.trim().to_owned()).collect()),
        _ => item
            .items_at(key)?
            .iter()
            .map(|it| it.text().map(str::to_owned))
            .collect::<Checked<Vec<_>>>(),
    };
    let text = |key| item.get(key).map(|it| it.text().map(str::to_owned)).transpose();
    let headers = |key| -> Checked<Vec<_>> {
        let header =
            |(name, value): &(String, Node)| Ok((name.clone(), Some(value.text()?.to_owned())));
        item.entries_at(key)?.iter().map(header).collect()
    };
    Ok(RuleSettings {
        redirect_to_https: item.parse_at("https_redirect", switch)?,
        hsts: item.parse_at("hsts", switch)?,
        sticky: item.parse_at("sticky", switch)?,
        http2: item.parse_at("http2", switch)?,
        strips_path: item.parse_at("strip_path", switch)?,
        allow: match list("allow")? {
            all if all == ["all"] => Some(Vec::new()),
            some => item.get("allow").map(|_| some),
        },
        opens_port: item.parse_at("open_port", switch)?,
        max_body_mib: item.parse_at("max_body", mebibytes)?,
        max_requests_per_second: item.parse_at("rate_limit", count)?,
        timeout: item.parse_at("timeout", duration)?,
        site: SiteSettings {
            login: list("login")?,
            passwords: text("passwords")?,
            login_app: text("login_app")?,
            login_path: text("login_path")?,
            login_headers: list("login_headers")?,
            redirect: text("redirect")?,
            request_headers: headers("request_headers")?,
            response_headers: headers("headers")?,
            compress: item.parse_at("compress", switch)?,
            maintenance: item.parse_at("maintenance", switch)?,
            maintenance_page: text("maintenance_page")?,
            error_page: text("error_page")?,
        },
    })
}

fn virtual_host<'a>(service: &'a Node, keys: &str) -> Option<&'a Node> {
    let mut labels = service.entries_at(keys).ok()?.iter();
    labels.find(|it| it.0.starts_with("HAPROXY_") && it.0.ends_with("_VHOST")).map(|it| &it.1)
}
