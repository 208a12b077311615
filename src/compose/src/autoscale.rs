//! A service's `x-meros-autoscale`.

use meros_draft::autoscale::{Bounds, Scaling, bounds, percent, target};
use meros_draft::units::duration;

use crate::kind::Kind;
use crate::node::count;
use crate::report::Checked;
use crate::service::Service;

pub(crate) const KEY: &str = "x-meros-autoscale";
const KEYS: &str = "min max cpu memory requests query query_target idle up_window down_window";

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let whole = service.node;
    let Some(node) = whole.get(KEY) else { return Ok(()) };
    if service.kind != Kind::App {
        return Err(node.message("a job can't be autoscaled"));
    }
    let bounds = match node.is_map() {
        true => {
            service.report.keys(node, KEYS, "")?;
            Bounds::Between(
                node.parse_at("min", count)?.unwrap_or(1),
                node.required("max")?.parse(count)?,
            )
        }
        false => node.parse(bounds)?,
    };
    let scaling = Scaling {
        bounds: Some(bounds),
        cpu_percent: node.parse_at("cpu", percent)?,
        memory_percent: node.parse_at("memory", percent)?,
        requests_per_second: node.parse_at("requests", target)?,
        query: node.text_at("query")?,
        query_target: node.parse_at("query_target", target)?,
        idle: node.parse_at("idle", duration)?,
        up_window: node.parse_at("up_window", duration)?,
        down_window: node.parse_at("down_window", duration)?,
    };
    scaling.apply(&mut service.draft, &node.place()).map_err(|why| why.to_string())
}
