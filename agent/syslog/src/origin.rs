//! Whose output a container has, and where.

use std::path::{Path, PathBuf};

use meros_agent_base::executor_id::executor_of;
use meros_agent_base::sandbox::paths::run_dir;
use meros_agent_base::sandbox::role::role_of;
use meros_agent_core::executors::ExecutorSpec;
use meros_agent_core::task::TaskSpec;
use meros_proto::ids::{AgentId, ContainerId};
use meros_proto::resources::Resources;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use serde::{Deserialize, Serialize};

/// Of all tasks outside of namespaces.
const DEFAULT_NAMESPACE: &str = "default";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) namespace: String,
    /// The id of an app, a pod or a job. For other frameworks, the task's name.
    pub(crate) app: String,
    /// The id of the task, or of the custom executor whose tasks share these files.
    pub(crate) task: String,
    /// The outermost sandbox, within the work directory.
    pub(crate) sandbox: PathBuf,
}

impl Origin {
    pub(crate) fn of_task(agent: &AgentId, container: &ContainerId, task: &TaskSpec) -> Self {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
        let (id, executor) = (task.key.task.as_str(), executor_of(task));
        let app = app_of(id, info.name());
        Self {
            namespace: namespace_of(&app, info.labels.as_ref(), role_of(&task.resources)),
            app,
            task: id.to_owned(),
            sandbox: run_dir(
                Path::new(""),
                agent,
                &task.key.framework,
                &executor,
                &container.root(),
            ),
        }
    }

    /// `resources` are its own and its tasks'.
    pub(crate) fn of_executor(
        agent: &AgentId,
        container: &ContainerId,
        executor: &ExecutorSpec,
        resources: &Resources,
    ) -> Self {
        let info: v1::ExecutorInfo =
            wire::decode(Encoding::Protobuf, &executor.encoded).unwrap_or_default();
        let key = &executor.key;
        let id = key.executor.as_str();
        // Marathon names an executor after its only task.
        let app = app_of(id.strip_prefix("marathon-").unwrap_or(id), info.name());
        Self {
            namespace: namespace_of(&app, info.labels.as_ref(), role_of(resources)),
            app,
            task: id.to_owned(),
            sandbox: run_dir(Path::new(""), agent, &key.framework, &key.executor, container),
        }
    }
}

/// Not from the label `MEROS_APP`, which only some tasks have, and which users can give to the others.
fn app_of(id: &str, name: &str) -> String {
    let of_chronos = || id.strip_prefix("ct:")?.split(':').nth(2);
    let of_metronome = || {
        let (run, job) = name.split_once('.')?;
        id.starts_with(&format!("{job}_{run}.")).then_some(job)
    };
    let other = if name.is_empty() { id } else { name };
    meros_services::task::app_of(id)
        .unwrap_or_else(|| of_chronos().or_else(of_metronome).unwrap_or(other).to_owned())
}

/// Only the role counts, which the master has checked. It marks the tasks of namespaces, except those with the
/// privilege `host`. These are known by their app, whose name begins with the role's.
fn namespace_of(app: &str, labels: Option<&v1::Labels>, role: Option<&str>) -> String {
    let (labels, role) = (labels.map_or(&[][..], |it| &it.labels), role.unwrap_or_default());
    let group = app.trim_start_matches('/').split_once(['/', '.']).map(|(group, _)| group);
    let by_name = group.filter(|group| role.split('/').next() == Some(group));
    meros_namespaces::of_task(labels, role).or(by_name).unwrap_or(DEFAULT_NAMESPACE).to_owned()
}

#[cfg(test)]
mod tests {
    use meros_proto::labels::CONFINED;

    use super::*;

    #[test]
    fn the_app_is_found_for_each_framework() {
        for (id, name, app) in [
            ("shop_web.instance-1._app.1", "web.shop", "/shop/web"),
            ("shop_pod.instance-1.proxy.1", "proxy", "/shop/pod"),
            ("shop.report.1700.2.0.1", "shop.report", "shop.report"),
            ("ct:1700:1:nightly:2", "ChronosTask:nightly", "nightly"),
            ("a.b_2030abc.1", "2030abc.a.b", "a.b"),
            ("17", "Task 17", "Task 17"),
            ("17", "", "17"),
        ] {
            assert_eq!(app_of(id, name), app, "{id}");
        }
    }

    #[test]
    fn no_name_or_label_claims_a_namespace_without_its_role() {
        for (app, label, role, namespace) in [
            ("/blog/web", Some("shop"), "shop/eu", "shop"),
            ("/shop/web", None, "shop", "shop"),
            ("shop.report", None, "shop", "shop"),
            ("/shop/web", Some("shop"), "marathon", "default"),
            ("/shop/web", None, "shop.other", "default"),
            ("/web", None, "marathon", "default"),
        ] {
            let label =
                label.map(|it| v1::Label { key: Some(CONFINED.into()), value: Some(it.into()) });
            let labels = v1::Labels { labels: Vec::from_iter(label) };
            assert_eq!(namespace_of(app, Some(&labels), Some(role)), namespace, "{app} in {role}");
        }
    }
}
