//! What the files say of any service, before it is mapped.

use crate::node::{Node, switch};

pub(crate) const ORDERED: &str = "x-meros-ordered";

/// Whether a service has the key, and doesn't turn it off.
pub(crate) fn is_ordered(service: &Node) -> bool {
    service.get(ORDERED).is_some_and(|it| it.is_map() || it.parse(switch) != Ok(false))
}

/// Whether a service's tasks can't all be with one volume.
pub(crate) fn is_on_each_agent(service: &Node) -> bool {
    service.text_at("deploy.mode").is_ok_and(|it| it.is_some_and(|it| it.starts_with("global")))
        || service.get("deploy.placement.max_replicas_per_node").is_some() && !is_ordered(service)
}

/// The last part of a service's image, and its tag.
pub(crate) fn name_and_tag(service: &Node) -> (&str, &str) {
    let image = service.text_at("image").ok().flatten().unwrap_or_default();
    let last = image.split('@').next().and_then(|it| it.rsplit('/').next()).unwrap_or_default();
    last.split_once(':').unwrap_or((last, ""))
}

/// That of one of its `volumes`.
pub(crate) fn source_of(item: &Node) -> &str {
    let source = item.get("source").unwrap_or(item).text().unwrap_or_default();
    source.split(':').next().unwrap_or_default()
}
