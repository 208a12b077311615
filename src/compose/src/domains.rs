//! A service's `x-meros-domains`, and the ports that marathon-lb's labels need.

use meros_draft::domains::{RuleSettings, domain};
use meros_draft::networks;
use meros_draft::units::{duration, mebibytes};

use crate::kind::Kind;
use crate::networks::Attachment;
use crate::node::{Node, count, switch};
use crate::report::Checked;
use crate::service::Service;

const KEY: &str = "x-meros-domains";
const KEYS: &str =
    "name https_redirect hsts sticky http2 strip_path allow max_body rate_limit timeout";

/// Whether gateways are to reach a service, which then needs host ports for what it exposes.
pub(crate) fn is_routed(service: &Node) -> bool {
    service.get(KEY).is_some() || virtual_host(service, "deploy.labels").is_some()
}

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    if let Some(label) = virtual_host(node, "labels") {
        service.report.warn(label, "is a label of the container: gateways read 'deploy.labels'");
    }
    for item in node.items_at(KEY)? {
        if service.kind != Kind::App || matches!(service.names.attachment, Attachment::None) {
            return Err(item.message("a job, or a service without a network, can't have a domain"));
        }
        let name = if item.is_map() { item.required("name")? } else { item };
        let added = name.parse(domain)?.add_to(&mut service.draft, &settings(item)?, &item.place());
        added.map_err(|why| why.to_string())?;
        networks::assign_ports(&mut service.draft, &item.place());
    }
    Ok(())
}

fn settings(item: &Node) -> Checked<RuleSettings> {
    // Not only a warning: a misspelt `allow` would let everybody in.
    let mut entries = item.entries().unwrap_or_default().iter();
    if let Some((_, value)) = entries.find(|it| KEYS.split(' ').all(|key| key != it.0)) {
        return Err(value.message(format_args!("is unknown: use one of {KEYS}")));
    }
    let allow = item.items_at("allow")?.iter().map(|it| it.text().map(str::to_owned));
    Ok(RuleSettings {
        redirect_to_https: item.parse_at("https_redirect", switch)?,
        hsts: item.parse_at("hsts", switch)?,
        sticky: item.parse_at("sticky", switch)?,
        http2: item.parse_at("http2", switch)?,
        strips_path: item.parse_at("strip_path", switch)?,
        allow: Some(allow.collect::<Checked<Vec<_>>>()?).filter(|it| !it.is_empty()),
        max_body_mib: item.parse_at("max_body", mebibytes)?,
        max_requests_per_second: item.parse_at("rate_limit", count)?,
        timeout: item.parse_at("timeout", duration)?,
    })
}

fn virtual_host<'a>(service: &'a Node, keys: &str) -> Option<&'a Node> {
    let mut labels = service.entries_at(keys).ok()?.iter();
    labels.find(|it| it.0.starts_with("HAPROXY_") && it.0.ends_with("_VHOST")).map(|it| &it.1)
}
