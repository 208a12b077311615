//! Deployments as they are shown, in lists and in events.

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::deployment::{Action, ActionKind, DeploymentId, Pause, Plan};
use meros_marathon_core::output::ChangeDone;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::{DeploymentView as Deployment, Progress, View};
use serde::Serialize;

use super::readiness_check::ReadinessResultView;
use super::task_view::TaskView;

/// One of `/v2/deployments`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeploymentView<'a> {
    id: &'a str,
    version: Version,
    affected_apps: Vec<&'a PathId>,
    affected_pods: Vec<&'a PathId>,
    steps: Vec<StepView<'a>>,
    current_actions: Vec<CurrentActionView<'a>>,
    current_step: usize,
    total_steps: usize,
    /// Only with `embed=paused`: Marathon's clients fail on fields that they don't know.
    #[serde(skip_serializing_if = "Option::is_none")]
    paused: Option<Vec<PauseView<'a>>>,
    /// Only with `embed=progress`.
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Vec<ProgressView<'a>>>,
    /// Only with `embed=removedVolumes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    removed_volumes: Option<Vec<RemovedVolumeView<'a>>>,
}

/// What is shown of a deployment in addition to Marathon's fields.
#[derive(Clone, Copy)]
pub(crate) struct Additions {
    pub(crate) paused: bool,
    pub(crate) progress: bool,
    pub(crate) removed_volumes: bool,
}

/// A persistent volume of a removed app. Its data is deleted when the deployment ends or is stopped.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RemovedVolumeView<'a> {
    app: &'a PathId,
    container_path: &'a str,
    size: u32,
}

fn removed_volumes<'a>(view: &View, plan: &'a Plan) -> Vec<RemovedVolumeView<'a>> {
    let with_data =
        plan.removed().filter(|spec| view.instances_of(&spec.id).any(|it| it.has_data()));
    let shown = |spec: &'a RunSpec| {
        spec.persistent_volumes().map(|(container_path, volume)| RemovedVolumeView {
            app: &spec.id,
            container_path,
            size: volume.size,
        })
    };
    with_data.flat_map(shown).collect()
}

#[derive(Serialize)]
struct ProgressView<'a> {
    app: &'a PathId,
    #[serde(flatten)]
    progress: Progress,
}

/// An app whose update has finished counts, too, so that the sum doesn't fall.
fn progress<'a>(view: &View, plan: &'a Plan) -> Vec<ProgressView<'a>> {
    let actions = plan.steps.iter().flat_map(|step| &step.actions);
    let shown = |Action { app, kind }: &'a Action| {
        let spec = view.root.apps.get(app)?;
        if *kind != ActionKind::Restart {
            let is_scaled = matches!(kind, ActionKind::Scale { .. });
            let waits_for = Some(view.ordered_waits.get(app).filter(|_| is_scaled)?.clone());
            return Some(ProgressView {
                app,
                progress: Progress { waits_for, ..Progress::default() },
            });
        }
        let all = view.instances_of(app).filter(|it| it.counts()).count();
        let updated = if view.revisions_of(app).is_unfinished() { 0 } else { all };
        let progress = view.progress_of(spec).unwrap_or(Progress {
            updated,
            instances: all,
            ..Progress::default()
        });
        Some(ProgressView { app, progress })
    };
    actions.filter_map(shown).collect()
}

/// An update that waits for a decision.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PauseView<'a> {
    app: &'a PathId,
    /// Absent if it waits for approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<&'a str>,
    new_tasks: Vec<TaskView<'a>>,
}

fn pauses<'a>(view: &'a View, plan: &'a Plan) -> Vec<PauseView<'a>> {
    let shown = |(app, pause): (&'a PathId, &'a Pause)| PauseView {
        app,
        failure: match pause {
            Pause::Failure(why) => Some(why),
            Pause::Approval => None,
        },
        new_tasks: view
            .instances_of(app)
            .filter(|it| {
                view.root.apps.get(app).is_some_and(|app| it.spec.version >= app.revision())
            })
            .filter_map(|it| TaskView::new(it))
            .collect(),
    };
    plan.control.paused.iter().map(shown).collect()
}

impl<'a> DeploymentView<'a> {
    /// Shows a deployment that runs in `view`.
    pub(crate) fn new(view: &'a View, deployment: &'a Deployment, with: Additions) -> Self {
        let plan = &deployment.plan;
        let (affected_pods, affected_apps) = plan.affected.keys().partition(|id| plan.is_pod(id));
        Self {
            id: plan.id.as_str(),
            version: plan.version,
            affected_apps,
            affected_pods,
            paused: with.paused.then(|| pauses(view, plan)),
            progress: with.progress.then(|| progress(view, plan)),
            removed_volumes: with.removed_volumes.then(|| removed_volumes(view, plan)),
            steps: StepView::all(plan),
            current_actions: deployment
                .step
                .map(|step| current_actions(view, plan, step))
                .unwrap_or_default(),
            current_step: deployment.step.map_or(0, |step| step + 1),
            total_steps: plan.steps.len(),
        }
    }
}

/// Those of `step`, and those of later steps that don't wait for another app.
fn current_actions<'a>(view: &'a View, plan: &'a Plan, step: usize) -> Vec<CurrentActionView<'a>> {
    let mut steps = plan.steps.iter().skip(step).map(|step| &step.actions);
    let own = steps.next().into_iter().flatten();
    own.chain(steps.flatten().filter(|it| !view.revisions_of(&it.app).is_held()))
        .map(|action| CurrentActionView {
            readiness_check_results: view
                .readiness_of(&action.app)
                .map(ReadinessResultView::new)
                .collect(),
            action: ActionView::new(plan, action),
        })
        .collect()
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CurrentActionView<'a> {
    #[serde(flatten)]
    action: ActionView<'a>,
    readiness_check_results: Vec<ReadinessResultView<'a>>,
}

/// A plan, as events carry it.
#[derive(Serialize)]
pub(crate) struct PlanView<'a> {
    id: &'a str,
    version: Version,
    steps: Vec<StepView<'a>>,
}

impl<'a> PlanView<'a> {
    /// Shows a plan.
    pub(crate) fn new(plan: &'a Plan) -> Self {
        Self { id: plan.id.as_str(), version: plan.version, steps: StepView::all(plan) }
    }
}

/// A step: what is done side by side.
#[derive(Serialize)]
pub(crate) struct StepView<'a> {
    actions: Vec<ActionView<'a>>,
}

impl<'a> StepView<'a> {
    /// Shows the steps of a plan.
    pub(crate) fn all(plan: &'a Plan) -> Vec<Self> {
        (0..plan.steps.len()).map(|step| Self::of_plan(plan, step)).collect()
    }

    /// The step of `plan` with that number; none at all when there is no such step.
    pub(crate) fn of_plan(plan: &'a Plan, step: usize) -> Self {
        let actions = plan.steps.get(step).into_iter().flat_map(|step| &step.actions);
        Self { actions: actions.map(|action| ActionView::new(plan, action)).collect() }
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum ActionView<'a> {
    App { action: &'static str, app: &'a PathId },
    Pod { action: String, pod: &'a PathId },
}

impl<'a> ActionView<'a> {
    fn new(plan: &Plan, Action { app, kind }: &'a Action) -> Self {
        match plan.is_pod(app) {
            true => Self::Pod { action: kind.as_str().replace("Application", "Pod"), pod: app },
            false => Self::App { action: kind.as_str(), app },
        }
    }
}

/// The answer to a change: which deployment carries it out, and to which version.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeploymentResult<'a> {
    version: Version,
    deployment_id: &'a str,
}

impl<'a> DeploymentResult<'a> {
    /// Shows what was taken.
    pub(crate) fn new(done: &'a ChangeDone) -> Self {
        Self { version: done.version, deployment_id: done.deployment.as_str() }
    }
}

/// `{"id": ...}`
#[derive(Serialize)]
pub(crate) struct Identified<'a> {
    id: &'a str,
}

impl<'a> Identified<'a> {
    /// Shows the id only.
    pub(crate) fn new(id: &'a DeploymentId) -> Self {
        Self { id: id.as_str() }
    }
}
