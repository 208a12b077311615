//! A service's `x-meros-ordered`.

use meros_draft::ordered::{Order, RETENTIONS, in_shell};
use meros_draft::units::duration;

use crate::kind::Kind;
use crate::node::{Content, Node, count, switch};
use crate::report::Checked;
use crate::service::Service;
use crate::service_keys::{ORDERED, is_ordered};

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let whole = service.node;
    let Some(node) = whole.get(ORDERED).filter(|_| is_ordered(whole)) else { return Ok(()) };
    if service.kind != Kind::App {
        return Err(node.message("a job can't be ordered"));
    }
    match node.is_map() {
        true => {
            service.report.keys(
                node,
                "parallel partition volumes_on_scale_down before_stop",
                "",
            )?;
        }
        false => drop(node.parse(switch)?),
    }
    let mut before_stop = None;
    if let Some(hook) = node.get("before_stop") {
        service.report.keys(hook, "command timeout", "")?;
        before_stop = Some(arguments(hook.required("command")?)?);
    }
    let order = Order {
        is_parallel: node.parse_at("parallel", switch)?,
        partition: node.parse_at("partition", count)?,
        volumes_on_scale_down: node.word_at("volumes_on_scale_down", &RETENTIONS)?,
        before_stop,
        before_stop_timeout: node.parse_at("before_stop.timeout", duration)?,
    };
    order.apply(&mut service.draft, &node.place()).map_err(|why| why.to_string())
}

/// As in a health check, a shell runs a single line.
fn arguments(command: &Node) -> Checked<Vec<String>> {
    match &command.content {
        Content::List(items) => items.iter().map(|it| it.text().map(str::to_owned)).collect(),
        _ => command.text().map(in_shell),
    }
}
