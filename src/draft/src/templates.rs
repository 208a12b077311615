//! Swarm's templates in an app's host name, variables and mounts. Marathon expands them if a label says so.

use meros_api::workload::Variable;
use meros_proto::labels::{TEMPLATES, container_option};
use meros_proto::placeholders;

use crate::Draft;

/// The values that have templates.
pub fn values(draft: &Draft) -> Vec<String> {
    let is_option = |key: &str| placeholders::OPTIONS.contains(&key);
    let labels =
        draft.labels.iter().filter(|it| container_option(it.0).is_some_and(|it| is_option(&it)));
    let parameters = draft.container.docker.parameters.iter().filter(|it| is_option(&it.key));
    let paths = draft.container.volumes.iter().flat_map(|it| [&*it.host_path, &*it.container_path]);
    let others = labels.map(|(_, value)| value).chain(parameters.map(|it| &*it.value)).chain(paths);
    let all = draft.env.values().filter_map(Variable::text).chain(others.map(String::as_str));
    all.filter(|it| placeholders::are_in(it)).map(str::to_owned).collect()
}

/// Has the templates expanded, unless the app has said otherwise. Returns a warning for each that stays as it is.
pub fn turn_on(draft: &mut Draft, values: &[String], option: &str) -> Vec<String> {
    if !values.is_empty() && !draft.labels.contains_key(TEMPLATES) {
        draft.set_label(TEMPLATES, Some("true"), option);
    }
    let is_on = draft.labels.of(TEMPLATES) == Some("true");
    values.iter().filter(|_| is_on).filter_map(|it| placeholders::check(it).err()).collect()
}
