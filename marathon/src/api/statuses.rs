//! `GET /v2/statuses`: the state of apps, pods and groups, as the pages show it. Only in Meros.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_api::apps;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::{Progress, View};
use meros_service::http::{ApiError, Reply, Request, render};

use super::apps::sees;
use super::context::{Api, app_id};
use super::details::{self, Explainer};
use super::model::app_info::task_failure;
use super::selector::Selector;
use super::status::{self, Status, Statuses};

/// `id` selects an app, a pod, or a group with all in it. `label` selects as in `/v2/apps`.
pub(super) async fn list(api: Arc<Api>, request: Request) -> Result<Reply, ApiError> {
    let id = request.query.filled("id").map_or(Ok(PathId::root()), app_id)?;
    let label = Selector::parse(request.query.get("label").unwrap_or_default())
        .map_err(|error| ApiError::unprocessable(error.to_string()))?;
    let view = api.view().await?;
    let has_details = request.query.all("embed").any(|embed| embed == "details");
    let offers = if has_details { details::ask_master(&api, &view, &id).await } else { None };
    render(move || {
        let explainer =
            has_details.then(|| Explainer::new(&view, api.term.now(), offers.as_deref()));
        let (root, statuses) = (&view.root, Statuses::new(&view, api.term.now()));
        let is_seen = |id: &PathId| sees(&api, &request.caller, id);
        let own = root.groups.contains_key(&id).then_some(&id);
        let groups = root.groups_within(&id).map(|(id, _)| id).chain(own).filter(|id| is_seen(id));
        let mut groups = BTreeMap::from_iter(groups.map(|id| (id.clone(), Status::EMPTY)));
        let mut all = Vec::new();
        for app in root.apps.get(&id).into_iter().chain(root.apps_within(&id)) {
            if !is_seen(&app.id) || !label.matches(&app.labels) {
                continue;
            }
            let status = statuses.of(app);
            for group in app.id.ancestors().into_iter().filter(|it| *it == id || it.is_within(&id))
            {
                groups.entry(group).or_insert(Status::EMPTY).add(&status);
            }
            let details = explainer.as_ref().map(|explainer| explainer.details(app));
            all.push(apps::Status { details, ..of_app(&view, app, &status) });
        }
        all.extend(groups.iter().filter(|(id, _)| !id.is_root()).map(|(id, status)| {
            let version = root.groups.get(id).map(|it| it.version.to_string());
            apps::Status { changed_at: version.clone(), version, ..counts(id, "group", status) }
        }));
        Ok(Reply::ok(&apps::Statuses { statuses: all }))
    })
    .await
}

fn of_app(view: &View, app: &RunSpec, status: &Status) -> apps::Status {
    let (cpus, mem) = status::size(app);
    let restart = view.restarts.of(app);
    let deployments = view.deployments_of(&app.id).map(|it| it.plan.id.as_str().to_owned());
    apps::Status {
        version: Some(app.version.to_string()),
        changed_at: Some(app.revision().to_string()),
        global: Some(app.global),
        cpus: Some(cpus),
        mem: Some(mem),
        runs: Some(status::program(app)),
        role: Some(app.role.to_string()),
        labels: Some(app.labels.clone()),
        deployments: Some(deployments.map(|id| apps::DeploymentId { id }).collect()),
        progress: view.progress_of(app).map(progress),
        autoscale: super::autoscaling::status(view, app),
        rolled_back: view.rollback_of(app).map(|it| it.to_string()),
        route_notes: status::route_notes(view, app),
        waits_for_volume: awaited_volume(view, app, status).map(str::to_owned),
        absent_hosts: absent_hosts(view, app),
        last_task_failure: view.failures.get(&app.id).map(|it| task_failure(it)),
        last_restart: restart
            .map(|it| apps::Restart { task_id: it.task.to_string(), at: it.at.to_string() }),
        ..counts(&app.id, if app.pod.is_some() { "pod" } else { "app" }, status)
    }
}

fn progress(Progress { updated, instances, waits_for, failure }: Progress) -> apps::Progress {
    let failure =
        failure.map(|it| apps::FetchFailure { message: it.message, attempts: it.attempts });
    apps::Progress { updated, instances, waits_for, failure }
}

fn absent_hosts(view: &View, app: &RunSpec) -> Vec<String> {
    if view.absent_agents.is_empty() {
        return Vec::new();
    }
    let counted = view.instances_of(&app.id).filter(|instance| instance.counts());
    let agents = counted.filter_map(|instance| Some(&instance.task.as_ref()?.agent));
    let absent = agents.filter(|agent| view.absent_agents.contains(&agent.id));
    Vec::from_iter(BTreeSet::from_iter(absent.map(|agent| agent.hostname.to_string())))
}

/// Why no agent can give a waiting instance its named volumes.
fn awaited_volume<'a>(view: &'a View, app: &RunSpec, status: &Status) -> Option<&'a str> {
    if status.state != "waiting" || !app.has_named_volumes() {
        return None;
    }
    let item = view.queue.iter().find(|item| item.app.id == app.id)?;
    item.blockers.iter().find_map(|blocker| match blocker {
        Blocker::NamedVolume { why, home: None } => Some(why.as_str()),
        _ => None,
    })
}

fn counts(id: &PathId, kind: &str, status: &Status) -> apps::Status {
    apps::Status {
        id: id.to_string(),
        kind: kind.to_owned(),
        state: status.state.to_owned(),
        wanted: status.wanted as u64,
        running: status.running as u64,
        up: status.serving as u64,
        restarts: Some(status.restarts),
        ..apps::Status::default()
    }
}
