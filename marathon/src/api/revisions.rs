//! The revisions of an app or a pod, and rollbacks to them. Only in Meros.
//!
//! They have paths of their own: a word after an app's id would hide the apps of that name.

use std::sync::Arc;

use http::StatusCode;
use meros_api::apps;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, PutApp, RootChange};
use meros_marathon_core::reconciler::history::{Revision, RevisionState, rollback_target};
use meros_marathon_core::view::View;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request, render};
use meros_service::json::Faults;
use meros_web::diff;

use super::access::with_current_secrets;
use super::changes::{deployed, force, from_snapshot_with};
use super::context::{Api, app_id, no_app};
use super::normalise::AppDefaults;
use super::preview::compared;
use super::validate;

/// GET `/v2/revisions/{id}`: the newest first, each with its difference from the one before.
pub(super) async fn list(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewRunSpec, id)?;
    let view = api.view().await?;
    let current = Arc::clone(known(&view, id)?);
    let all = view.history_of(&current.id);
    render(move || {
        let shown = all.iter().enumerate().rev().map(|(at, it)| {
            let before = at.checked_sub(1).map(|before| &all[before].spec);
            apps::Revision {
                revision: it.number.into(),
                state: it.state.as_str().to_owned(),
                created_at: it.spec.revision().to_string(),
                version: it.spec.version.to_string(),
                diff: before.map(|before| difference(before, &it.spec)),
            }
        });
        Ok(Reply::ok(&apps::Revisions { id: current.id.to_string(), revisions: shown.collect() }))
    })
    .await
}

/// GET `/v2/rollbacks/{id}`: what the rollback would change.
pub(super) async fn preview(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewRunSpec, id)?;
    let view = api.view().await?;
    let current = Arc::clone(known(&view, id)?);
    let chosen = chosen(api, &view, &current, request)?;
    render(move || {
        Ok(Reply::ok(&apps::Rollback {
            id: current.id.to_string(),
            revision: chosen.number.into(),
            state: chosen.state.as_str().to_owned(),
            diff: difference(&current, &chosen.spec.with_live_settings_of(&current)),
        }))
    })
    .await
}

/// POST `/v2/rollbacks/{id}`: deploys an earlier configuration with today's number of instances.
pub(super) async fn roll_back(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, id)?;
    let done = from_snapshot_with(api, request, |view| {
        let current = known(view, id)?;
        let chosen = chosen(api, view, current, request)?;
        let spec = RunSpec {
            instances: current.instances,
            is_idle: current.is_idle,
            ..chosen.spec.with_live_settings_of(current)
        };
        if spec.instances > chosen.spec.instances && spec.pod.is_none() {
            let mut faults = Faults::default();
            let defaults =
                AppDefaults::for_caller(api, &request.caller).within(&view.root.groups, id);
            validate::app(&spec, &defaults, Some(&chosen.spec), &mut faults);
            if !faults.is_empty() {
                return Err(ApiError::NotValid(faults));
            }
        }
        let put = PutApp { spec: Arc::new(spec), expect: Expect::Version(current.version) };
        // A revision that never finished has to pass its steps again.
        let change = match chosen.state {
            RevisionState::Stable | RevisionState::Superseded => RootChange::RestoreApp(put),
            RevisionState::Updating | RevisionState::Abandoned | RevisionState::Untried => {
                RootChange::PutApps(vec![put])
            }
        };
        let is_own = view.deployments_of(&current.id).any(|it| it.plan.affected.len() == 1);
        Ok((change, is_own || force(request)))
    });
    Ok(deployed(StatusCode::OK, &done.await?))
}

/// The revision that `to` names, or the default, with the current values of its secrets.
fn chosen(
    api: &Api,
    view: &View,
    current: &RunSpec,
    request: &Request,
) -> Result<Revision, ApiError> {
    let (id, stored) = (&current.id, view.history_of(&current.id));
    let renewed = |revision: &Revision| Revision {
        spec: with_current_secrets(api, &revision.spec),
        ..revision.clone()
    };
    let conflict = |why: String| ApiError::Message(StatusCode::CONFLICT, why);
    let only_secrets = |number: u32| {
        conflict(format!(
            "revision {number} of '{id}' differs only in the values of secrets, which a rollback keeps; \
             `meros secret update` stores an earlier value again"
        ))
    };
    let number = match request.query.get("to") {
        Some(text) => text
            .parse()
            .map_err(|_| ApiError::bad_request("to must be the number of a revision"))?,
        None => {
            let all = Vec::from_iter(stored.iter().map(renewed));
            let target = rollback_target(&all).or_else(|| rollback_target(&stored));
            let none = || conflict(format!("'{id}' has no earlier revision whose update finished"));
            target.ok_or_else(none)?.number
        }
    };
    let found = stored.iter().find(|it| it.number == number);
    let found =
        found.ok_or_else(|| ApiError::not_found(format!("'{id}' has no revision {number}")))?;
    let chosen = renewed(found);
    match found.spec.config_differs(current) && !chosen.spec.config_differs(current) {
        true => Err(only_secrets(number)),
        false => Ok(chosen),
    }
}

/// A unified diff of two configurations. The number of instances is no part of them.
fn difference(before: &RunSpec, after: &RunSpec) -> String {
    let after = RunSpec { instances: before.instances, ..after.clone() };
    diff::without_values(Some(&compared(before)), Some(&compared(&after)))
}

fn known<'a>(view: &'a View, id: &str) -> Result<&'a Arc<RunSpec>, ApiError> {
    view.root.apps.get(&app_id(id)?).ok_or_else(|| no_app(id))
}
