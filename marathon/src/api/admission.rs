//! Has the admission plugins check or change each app and pod that a change would store.

use std::sync::{Arc, OnceLock};

use futures_util::{StreamExt, TryStreamExt, stream};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::view::View;
use meros_service::Submission;
use meros_service::http::{ApiError, Request};
use serde_json::Value;

use super::changes::read_sized;
use super::context::Api;
use super::model::app::named_app;
use super::normalise::{self, AppDefaults};
use super::pods;
use super::preview::definition;

/// The definitions of one request that the plugins are asked about at the same time.
const AT_ONCE: usize = 8;

/// Puts the plugins' changes into `change`. Returns whether there were any.
pub(super) async fn admit(
    api: &Api,
    request: &Request,
    view: &View,
    change: &mut RootChange,
) -> Result<bool, ApiError> {
    if api.term.plugins.is_empty() {
        return Ok(false);
    }
    let mut groups = None;
    let (specs, is_dry_run) = match &mut *change {
        RootChange::PutApps(puts) => {
            (Vec::from_iter(puts.iter_mut().map(|it| &mut it.spec)), false)
        }
        RootChange::PreviewApps(puts) => (puts.iter_mut().map(|it| &mut it.spec).collect(), true),
        RootChange::RestoreApp(put) => (vec![&mut put.spec], false),
        RootChange::PutGroup(put) => {
            groups = Some(&put.groups);
            (put.apps.values_mut().collect(), put.dry_run)
        }
        _ => return Ok(false),
    };
    let mut admissions = Vec::new();
    for spec in specs {
        let id = spec.id.as_str();
        let defaults = AppDefaults::for_caller(api, &request.caller).within(&view.root.groups, id);
        let defaults = groups.map_or(defaults, |groups| defaults.within(groups, id));
        admissions.push(admit_one(api, request, view, spec, defaults, is_dry_run));
    }
    let changed: Vec<bool> = stream::iter(admissions).buffered(AT_ONCE).try_collect().await?;
    let has_changed = changed.contains(&true);
    if let (true, RootChange::RestoreApp(put)) = (has_changed, &*change) {
        // It is no stored version any more.
        *change = RootChange::PutApps(vec![put.clone()]);
    }
    Ok(has_changed)
}

async fn admit_one(
    api: &Api,
    request: &Request,
    view: &View,
    spec: &mut Arc<RunSpec>,
    defaults: AppDefaults<'_>,
    is_dry_run: bool,
) -> Result<bool, ApiError> {
    let stored = view.root.apps.get(&spec.id);
    if stored.is_some_and(|it| Arc::ptr_eq(it, spec)) {
        return Ok(false);
    }
    let (shown, previous) = (definition(spec), stored.map(|it| definition(it)));
    // Stopping must work while a plugin is broken, as deleting does.
    let is_suspended = |it: &Arc<RunSpec>| {
        spec.instances == 0 && definition(&RunSpec { instances: 0, ..RunSpec::clone(it) }) == shown
    };
    if previous.as_ref() == Some(&shown) || stored.is_some_and(is_suspended) {
        return Ok(false);
    }
    let (is_pod, stored) = (spec.pod.is_some(), stored.map(AsRef::as_ref));
    let submission = Submission {
        kind: if is_pod { "pod" } else { "app" },
        definition: shown.clone(),
        previous,
        caller: &request.caller,
        is_dry_run,
    };
    let read = |mut body: Value| -> Result<(RunSpec, Value), ApiError> {
        // A plugin is shown all labels, so it means to remove those that it leaves out.
        if let Some(fields) = body.as_object_mut() {
            fields.insert("replaceLabels".to_owned(), true.into());
        }
        let (bytes, warnings) = (body.to_string().len(), OnceLock::new());
        let changed = if is_pod {
            pods::fill_from_namespace(api, request, &mut body);
            read_sized(&body, bytes, &warnings, pods::definition::pod)?
                .complete(&defaults, stored)?
        } else {
            let body = read_sized(&body, bytes, &warnings, named_app)?;
            normalise::complete(spec.id.as_str(), body, &defaults, stored)?
        };
        let shown = definition(&changed);
        Ok((changed, shown))
    };
    let changed = api.term.plugins.admit(submission, read).await?;
    // An equal one would lose what the JSON doesn't show, such as the versions of a rollback's secrets.
    let Some(changed) = changed.filter(|it| definition(it) != shown) else { return Ok(false) };
    *spec = Arc::new(changed);
    Ok(true)
}
