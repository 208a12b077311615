//! An app with what goes on around it: counts, tasks, deployments, its last failure.

use meros_api::apps;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::Instance;
use meros_marathon_core::view::{Progress, TaskFailure, View};
use meros_proto::labels::COMPOSE_SERVICE;
use meros_proto::time::Timestamp;
use serde::Serialize;

use super::app_view::AppView;
use super::deployment_view::Identified;
use super::readiness_check::ReadinessResultView;
use super::task_stats::TaskStatsView;
use super::task_view::{Counts, TaskView};
use crate::api::embed::Embed;

/// An app and what was asked to be embedded.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AppInfoView<'a> {
    #[serde(flatten)]
    app: AppView<'a>,
    #[serde(flatten)]
    counts: Option<CountsView>,
    /// Only for an app whose instances may end. Those aren't among `tasks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    tasks_completed: Option<usize>,
    /// The same for those that have failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    tasks_given_up: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deployments: Option<Vec<Identified<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    readiness_check_results: Option<Vec<ReadinessResultView<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tasks: Option<Vec<TaskView<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_task_failure: Option<apps::TaskFailure>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tasks_stats: Option<TaskStatsView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Progress>,
}

impl<'a> AppInfoView<'a> {
    /// Shows `spec` as `view` has it.
    pub(crate) fn new(view: &'a View, spec: &'a RunSpec, embed: Embed, now: Timestamp) -> Self {
        let instances = || view.instances_of(&spec.id).map(AsRef::as_ref);
        let failure = embed.last_task_failure.then(|| view.failures.get(&spec.id)).flatten();
        let may_end = (embed.counts || embed.tasks) && spec.may_end();
        // Marathon's clients fail on unknown fields, and a service has a restart policy without asking for one.
        let shows_zero = !spec.labels.contains_key(COMPOSE_SERVICE);
        let count_ended = |has_ended: fn(&Instance) -> bool| {
            may_end
                .then(|| instances().filter(|it| has_ended(it)).count())
                .filter(|count| *count > 0 || shows_zero)
        };
        Self {
            app: AppView::new(spec).without_implied_limits(spec),
            counts: embed.counts.then(|| CountsView::new(Counts::of(instances()))),
            tasks_completed: count_ended(Instance::is_complete),
            tasks_given_up: count_ended(Instance::has_given_up),
            deployments: embed.deployments.then(|| {
                view.deployments_of(&spec.id)
                    .map(|deployment| Identified::new(&deployment.plan.id))
                    .collect()
            }),
            readiness_check_results: embed
                .readiness
                .then(|| view.readiness_of(&spec.id).map(ReadinessResultView::new).collect()),
            tasks: embed.tasks.then(|| {
                let shown = if embed.numbers { TaskView::with_number } else { TaskView::new };
                view.serving_instances_of(&spec.id).filter_map(|it| shown(it)).collect()
            }),
            last_task_failure: failure.map(|failure| task_failure(failure)),
            tasks_stats: embed
                .task_stats
                .then(|| TaskStatsView::new(spec, &instances().collect::<Vec<&Instance>>(), now)),
            progress: embed.progress.then(|| view.progress_of(spec)).flatten(),
        }
    }

    /// Shows `spec` as the answer to its creation: nothing runs yet.
    pub(crate) fn created(spec: &'a RunSpec, deployment: Identified<'a>) -> Self {
        Self {
            app: AppView::without_version_info(spec).without_implied_limits(spec),
            counts: Some(CountsView::new(Counts::default())),
            tasks_completed: None,
            tasks_given_up: None,
            deployments: Some(vec![deployment]),
            readiness_check_results: None,
            tasks: Some(Vec::new()),
            last_task_failure: None,
            tasks_stats: None,
            progress: None,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CountsView {
    tasks_staged: usize,
    tasks_running: usize,
    tasks_healthy: usize,
    tasks_unhealthy: usize,
}

impl CountsView {
    fn new(counts: Counts) -> Self {
        Self {
            tasks_staged: counts.staged,
            tasks_running: counts.running,
            tasks_healthy: counts.healthy,
            tasks_unhealthy: counts.unhealthy,
        }
    }
}

pub(crate) fn task_failure(failure: &TaskFailure) -> apps::TaskFailure {
    apps::TaskFailure {
        app_id: failure.app.to_string(),
        host: failure.host.clone(),
        message: failure.message.clone(),
        state: failure.state.as_str_name().to_owned(),
        task_id: failure.task.to_string(),
        timestamp: failure.at.to_string(),
        version: failure.version.to_string(),
        slave_id: failure.agent.to_string(),
    }
}
