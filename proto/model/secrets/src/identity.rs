//! A task names an identity with a label. The master turns that into a secret file that is replaced in place.

use meros_proto::labels::TASK_IDENTITY;
use meros_proto::task_context::VARIABLE;
use meros_proto::v1;
use meros_proto::v1::executor_info::Type;

use crate::{FileOptions, Reference, Store};

/// With this as the known version, a request says that the task has ended.
pub const ENDED: &str = "ended";

const PATH_IN_IMAGE: &str = "/run/meros/context.json";
/// Only the task sees the contents of a file that is mounted there.
const PATH_IN_SANDBOX: &str = ".meros-context.json";

/// The identity that a task names. `executor` is its own, or that of its group. An empty label names none.
pub fn named_by<'a>(
    task: &'a v1::TaskInfo,
    executor: Option<&'a v1::ExecutorInfo>,
) -> Option<&'a str> {
    let labels = task.labels.iter().chain(executor.into_iter().flat_map(|it| &it.labels));
    let label = labels.flat_map(|it| &it.labels).find(|it| it.key() == TASK_IDENTITY)?;
    Some(label.value()).filter(|name| !name.is_empty())
}

/// Gives a task the file and the variable of the identity that it names, unless it has a custom executor.
pub fn add_file(task: &mut v1::TaskInfo) {
    let executor = task.executor.as_deref();
    let Some(name) = named_by(task, executor) else { return };
    if executor.is_some_and(|it| it.r#type() != Type::Default) {
        return;
    }
    let file = FileOptions { signal: Some(0), ..FileOptions::default() };
    let reference =
        Reference { store: Store::Identity, path: name.to_owned(), version: None, file };
    let container = task.container.get_or_insert_with(|| {
        let r#type = Some(v1::container_info::Type::Mesos.into());
        Box::new(v1::ContainerInfo { r#type, ..Default::default() })
    });
    let has_image =
        container.docker.is_some() || container.mesos.iter().any(|it| it.image.is_some());
    let path = if has_image { PATH_IN_IMAGE } else { PATH_IN_SANDBOX };
    container.volumes.push(crate::file_volume(path, crate::secret_of(reference.to_string(), None)));
    let command = task.command.get_or_insert_default();
    let variables = &mut command.environment.get_or_insert_default().variables;
    variables.retain(|variable| variable.name() != VARIABLE);
    let (name, value) = (Some(VARIABLE.to_owned()), Some(path.to_owned()));
    variables.push(v1::environment::Variable { name, value, ..Default::default() });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::places::{self, Place};

    fn labels(name: &str) -> Option<v1::Labels> {
        let label = v1::Label { key: Some(TASK_IDENTITY.into()), value: Some(name.into()) };
        Some(v1::Labels { labels: vec![label] })
    }

    #[test]
    fn a_tasks_own_label_comes_before_that_of_its_group() {
        for (own, kind, expected) in [
            (labels("own"), Type::Default, Some("task-identity:own?signal=none")),
            (None, Type::Default, Some("task-identity:pod?signal=none")),
            (labels(""), Type::Default, None),
            (labels("own"), Type::Custom, None),
        ] {
            let (r#type, labels) = (Some(kind.into()), labels("pod"));
            let executor =
                Some(Box::new(v1::ExecutorInfo { r#type, labels, ..Default::default() }));
            let mut task = v1::TaskInfo { labels: own, executor, ..Default::default() };
            add_file(&mut task);
            let found = places::of_own_container(&task).next();
            let found = found.map(|(place, it)| (place, it.reference.as_ref().unwrap().name()));
            assert_eq!(found, expected.map(|name| (Place::File(PATH_IN_SANDBOX), name)));
        }
    }
}
