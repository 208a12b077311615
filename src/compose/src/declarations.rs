//! What a project's top-level volumes, networks, secrets and configs have in common.

use crate::node::{Node, switch};
use crate::project::Project;
use crate::report::Checked;

/// Docker's name for a volume, network, secret or config of the project.
pub(crate) fn docker_name(
    project: &Project,
    key: &str,
    definition: Option<&Node>,
) -> Checked<String> {
    if let Some(node) = definition {
        if let Some(name) = node.text_at("name")?.or(node.text_at("external.name")?) {
            return Ok(name.to_owned());
        }
        if is_external(node)? {
            return Ok(key.to_owned());
        }
    }
    Ok(format!("{}_{key}", project.name))
}

/// `external: true`, or the older `external: {name: NAME}`.
pub(crate) fn is_external(node: &Node) -> Checked<bool> {
    node.get("external")
        .map_or(Ok(false), |it| if it.is_map() { Ok(true) } else { it.parse(switch) })
}
