//! Changing apps: create, replace, update in part, roll back, delete, restart.
//!
//! A partial update is computed here from a snapshot, and the core takes it only if the app still
//! is what it was computed from; if not, it is computed again.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use http::StatusCode;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, PutApp, RootChange};
use meros_marathon_core::links::{LINKS, links};
use meros_marathon_core::output::{ChangeDone, ChangeError, EmptyStart};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::{At, Faults, Findings, WARNINGS_MAX, list};

use super::apps::{existing_app, no_version};
use super::context::{Api, app_id, no_app, refused};
use super::model::app::HARMLESS_KEYS;
use super::model::app::{AppBody, app, named_app};
use super::model::app_info::AppInfoView;
use super::model::app_view::AppView;
use super::model::deployment_view::{DeploymentResult, Identified};
use super::model::event_view;
use super::normalise::AppDefaults;
use super::{admission, early_access, gateway_ports, grants, ids, limits, normalise};

/// Names the deployment that a request started.
pub(crate) const DEPLOYMENT_ID: http::HeaderName =
    http::HeaderName::from_static("marathon-deployment-id");

/// How often an update is computed again after a concurrent change of the app.
const RACES_MAX: usize = 32;

/// How absent fields and missing apps are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Absent fields keep their value; a missing app is created.
    Update,
    /// Absent fields take their default; a missing app is created.
    Replace,
    /// Absent fields keep their value; the app must exist.
    UpdateOnly,
}

impl Mode {
    fn of_put(request: &Request) -> Self {
        if request.query.flag("partialUpdate", true) { Self::Update } else { Self::Replace }
    }
}

/// POST `/v2/apps`
pub(crate) async fn create(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    if let Some(id) = early_access::id_in_body(request, "/") {
        api.term.gate.check(&request.caller, Action::CreateRunSpec, &id)?;
    }
    let body = read_body(request, named_app)?;
    let id = ids::absolute(body.id.as_deref().unwrap_or_default(), "/");
    api.term.gate.check(&request.caller, Action::CreateRunSpec, &id)?;
    let done = from_snapshot(api, request, |view| {
        let defaults = AppDefaults::for_caller(api, &request.caller).within(&view.root.groups, &id);
        let spec = Arc::new(normalise::complete(&id, body.clone(), &defaults, None)?);
        if view.root.apps.contains_key(&spec.id) {
            return Err(refused(ChangeError::AppExists(spec.id.clone())));
        }
        Ok(RootChange::PutApps(vec![PutApp { spec, expect: Expect::Absent }]))
    })
    .await?;
    announce(api, request, &done);
    let created = done.apps.first().map(|put| Arc::clone(&put.spec));
    let created = created.ok_or_else(|| no_app(&id))?;
    let shown = AppInfoView::created(&created, Identified::new(&done.deployment));
    Ok(Reply::json(StatusCode::CREATED, &shown)
        .with_location(request, &id)
        .with_header(DEPLOYMENT_ID, done.deployment.as_str()))
}

/// PUT `/v2/apps/{id}`
pub(crate) async fn put(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    change_one(api, request, id, Mode::of_put(request)).await
}

/// PATCH `/v2/apps/{id}`
pub(crate) async fn patch(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    change_one(api, request, id, Mode::UpdateOnly).await
}

/// PUT `/v2/apps`
pub(crate) async fn put_many(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    change_many(api, request, Mode::of_put(request)).await
}

/// PATCH `/v2/apps`
pub(crate) async fn patch_many(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    change_many(api, request, Mode::UpdateOnly).await
}

/// DELETE `/v2/apps/{id}`: forced unless the client says otherwise.
pub(crate) async fn delete(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::DeleteRunSpec, id)?;
    let force = request.query.flag("force", true);
    let change = RootChange::DeleteApp(existing_app(&*api.view().await?, id)?.id.clone());
    let done = api.change(&request.caller, force, change).await?.map_err(refused)?;
    Ok(deployed(StatusCode::OK, &done))
}

/// POST `/v2/apps/{id}/restart`
pub(crate) async fn restart(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, id)?;
    let done = from_snapshot(api, request, |_| Ok(RootChange::RestartApp(app_id(id)?))).await?;
    Ok(deployed(StatusCode::OK, &done))
}

/// POST `/v2/apps/{id}/rebalance`: replaces as few instances as it takes to spread them evenly.
pub(crate) async fn rebalance(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, id)?;
    let no_list = |error| {
        ApiError::Message(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("The master did not list its agents: {error}"),
        )
    };
    let change = RootChange::Rebalance {
        app: app_id(id)?,
        agents: api.term.master.agents().await.map_err(no_list)?,
    };
    let done = api.change(&request.caller, force(request), change).await?.map_err(refused)?;
    Ok(deployed(StatusCode::OK, &done))
}

/// The response to a change that started a deployment.
pub(crate) fn deployed(status: StatusCode, done: &ChangeDone) -> Reply {
    let reply = Reply::json(status, &DeploymentResult::new(done));
    warn_of_lost_files(reply.with_header(DEPLOYMENT_ID, done.deployment.as_str()), done)
}

/// Adds a warning for each app whose next instances lack files that it has written.
pub(super) fn warn_of_lost_files(reply: Reply, done: &ChangeDone) -> Reply {
    let header = http::HeaderName::from_static(meros_proto::versions::WARNING_HEADER);
    done.empty_starts.iter().take(WARNINGS_MAX).fold(reply, |reply, start| {
        let warning = match start {
            EmptyStart::ImageVolume { app } => format!(
                "{app} loses what it has written to a VOLUME of its image or to a mounted file with this change"
            ),
            EmptyStart::RemovedState { app } => format!(
                "{app} has data outside named volumes, which goes with it; `meros volume ls --removed` lists what stays in the trash for a day"
            ),
            EmptyStart::SentFile { app, path } => format!(
                "{app} no longer has what it has written to {path} if you have changed that file or its mount; `meros app rollback {app}` gets it back"
            ),
            EmptyStart::Replicas { app } => format!(
                "{app} has data outside named volumes, which replicas neither share nor keep through a restart; an hour after that it goes to the trash"
            ),
            EmptyStart::OwnFiles { app } => format!("{app} gets new containers, without what the present ones have written outside volumes"),
            EmptyStart::LeftDatabase { app, volume } => format!("{app} goes on without its database, which stays in the volume {volume}"),
            EmptyStart::MovedDatabase { app, volume } => format!(
                "{app} gets another path for its database in the volume {volume}, and starts empty if it doesn't find it there; `meros app rollback {app}` goes back"
            ),
            EmptyStart::NewVolume { app, from, to } => {
                format!("{app} starts empty on the new volume {to}; its files stay in {from}")
            }
        };
        reply.with_header(header.clone(), &warning)
    })
}

/// Reads the body of `request`, or returns the errors in its shape. Warns of its ignored keys.
pub(crate) fn read_body<T>(
    request: &Request,
    read: impl FnOnce(At<'_>) -> Option<T>,
) -> Result<T, ApiError> {
    read_sized(&request.json()?, request.body.len(), &request.warnings, read)
}

/// The same for a small document. Sets `warnings` to its ignored keys.
pub(crate) fn read<T>(
    body: &serde_json::Value,
    warnings: &OnceLock<Vec<String>>,
    read: impl FnOnce(At<'_>) -> Option<T>,
) -> Result<T, ApiError> {
    read_sized(body, 0, warnings, read)
}

pub(crate) fn read_sized<T>(
    body: &serde_json::Value,
    bytes: usize,
    warnings: &OnceLock<Vec<String>>,
    read: impl FnOnce(At<'_>) -> Option<T>,
) -> Result<T, ApiError> {
    let findings = RefCell::new(Findings::for_size(bytes));
    let value = read(At::root(body, &findings));
    if findings.borrow().is_too_costly() {
        return Err(ApiError::too_large(
            "The request has too many items or patterns for its size: send less at once.",
        ));
    }
    let Findings { faults, broken, asked, warnings: noted, .. } = findings.into_inner();
    warnings.get_or_init(|| {
        asked.warnings(body, HARMLESS_KEYS).into_iter().chain(noted).take(WARNINGS_MAX).collect()
    });
    match (value, faults) {
        (_, faults) if faults.is_empty() && !broken.is_empty() => Err(ApiError::NotValid(broken)),
        (Some(value), faults) if faults.is_empty() => Ok(value),
        (_, faults) => Err(ApiError::WrongShape(faults)),
    }
}

/// Whether conflicting deployments are cancelled (`force`), for everything but deletion.
pub(crate) fn force(request: &Request) -> bool {
    request.query.flag("force", false)
}

async fn change_one(api: &Api, request: &Request, id: &str, mode: Mode) -> Result<Reply, ApiError> {
    early_access::check(api, request, id)?;
    let body = read_body(request, app)?;
    let wanted = [RequestedApp { id: id.to_owned(), body, prefix: String::new() }];
    let done = change_all(api, request, &wanted, mode).await?;
    let created = done.apps.first().is_some_and(|put| put.created);
    if created {
        Ok(deployed(StatusCode::CREATED, &done).with_location(request, id))
    } else {
        Ok(deployed(StatusCode::OK, &done))
    }
}

async fn change_many(api: &Api, request: &Request, mode: Mode) -> Result<Reply, ApiError> {
    early_access::check_body(api, request)?;
    let wanted = requested(read_body(request, list(named_app))?)?;
    Ok(deployed(StatusCode::OK, &change_all(api, request, &wanted, mode).await?))
}

/// Plans to create or replace one app or a list of them.
pub(super) async fn preview(api: &Api, request: &Request) -> Result<ChangeDone, ApiError> {
    early_access::check_body(api, request)?;
    let (is_list, bodies) = read_body(request, |at| match at.value().is_array() {
        true => Some((true, list(named_app)(at)?)),
        false => Some((false, vec![named_app(at)?])),
    })?;
    let mut wanted = requested(bodies)?;
    if !is_list {
        wanted[0].prefix.clear();
    }
    let change =
        |view: &View| puts(api, request, view, &wanted, Mode::Replace).map(RootChange::PreviewApps);
    from_snapshot(api, request, change).await
}

/// The partial updates of existing apps, whose faults are named below `/apps`.
pub(super) fn patches(
    api: &Api,
    request: &Request,
    view: &View,
    bodies: Vec<AppBody>,
) -> Result<Vec<PutApp>, ApiError> {
    let mut wanted = requested(bodies)?;
    wanted.iter_mut().for_each(|it| it.prefix.insert_str(0, "/apps"));
    puts(api, request, view, &wanted, Mode::UpdateOnly)
}

fn requested(bodies: Vec<AppBody>) -> Result<Vec<RequestedApp>, ApiError> {
    limits::definitions(bodies.len())?;
    let wanted: Vec<_> = bodies
        .into_iter()
        .enumerate()
        .map(|(index, body)| RequestedApp {
            id: ids::absolute(body.id.as_deref().unwrap_or_default(), "/"),
            body,
            prefix: format!("({index})"),
        })
        .collect();
    let mut seen = BTreeSet::new();
    if let Some(twice) = wanted.iter().find(|wanted| !seen.insert(&wanted.id)) {
        return Err(ApiError::invalid(&format!("{}/id", twice.prefix), "must be unique"));
    }
    Ok(wanted)
}

/// An app in the body of a request.
struct RequestedApp {
    id: String,
    body: AppBody,
    /// Goes before the paths of its faults.
    prefix: String,
}

/// Changes all of `wanted` or none.
async fn change_all(
    api: &Api,
    request: &Request,
    wanted: &[RequestedApp],
    mode: Mode,
) -> Result<ChangeDone, ApiError> {
    let restores = mode != Mode::Replace && matches!(wanted, [one] if one.body.version.is_some());
    let change = |view: &View| {
        let mut puts = puts(api, request, view, wanted, mode)?;
        Ok(if restores {
            RootChange::RestoreApp(puts.remove(0))
        } else {
            RootChange::PutApps(puts)
        })
    };
    from_snapshot(api, request, change).await.inspect(|done| announce(api, request, done))
}

/// Makes the change that `compute` derives from a snapshot. Tries again after concurrent changes.
pub(crate) async fn from_snapshot(
    api: &Api,
    request: &Request,
    compute: impl Fn(&View) -> Result<RootChange, ApiError>,
) -> Result<ChangeDone, ApiError> {
    from_snapshot_with(api, request, |view| Ok((compute(view)?, force(request)))).await
}

/// The same, where `compute` also decides whether the change is forced.
pub(super) async fn from_snapshot_with(
    api: &Api,
    request: &Request,
    compute: impl Fn(&View) -> Result<(RootChange, bool), ApiError>,
) -> Result<ChangeDone, ApiError> {
    let mut races = 0;
    loop {
        let view = api.view().await?;
        let (mut change, force) = compute(&view)?;
        check_reach(api, request, &view, &change)?;
        if Box::pin(admission::admit(api, request, &view, &mut change)).await? {
            check_reach(api, request, &view, &change)?;
        }
        super::access::preserve(api, &view, &mut change)?;
        Box::pin(super::images::pin(api, &view, &mut change)).await?;
        grants::check(api, &view, &change).await?;
        Box::pin(gateway_ports::check(api, &view, &change)).await?;
        drop(view);
        match api.change(&request.caller, force, change).await? {
            Ok(done) => return Ok(done),
            Err(ChangeError::Raced(_) | ChangeError::AppExists(_)) if races < RACES_MAX => {
                races += 1;
            }
            Err(error) => return Err(refused(error)),
        }
    }
}

/// Checks what definitions reach beyond their ids. The role decides the namespace of the tasks. A link passes on
/// the other app's environment, so only those who may view it can link to it.
fn check_reach(
    api: &Api,
    request: &Request,
    view: &View,
    change: &RootChange,
) -> Result<(), ApiError> {
    let specs = match change {
        RootChange::PutApps(puts) => Vec::from_iter(puts.iter().map(|put| &put.spec)),
        RootChange::RestoreApp(put) => vec![&put.spec],
        RootChange::PutGroup(put) => put.apps.values().collect(),
        _ => return Ok(()),
    };
    for spec in &specs {
        let before = view.root.apps.get(&spec.id);
        if before.is_none_or(|it| {
            spec.instances > it.instances
                || spec.config_differs(it)
                || spec.live_settings_differ(it)
        }) {
            api.term.gate.check_role(&request.caller, spec.id.as_str(), &spec.role)?;
        }
    }
    let changed = specs.into_iter().filter(|spec| spec.labels.contains_key(LINKS)).filter(|spec| {
        view.root.apps.get(&spec.id).is_none_or(|before| spec.config_differs(before))
    });
    changed.flat_map(|spec| links(spec).unwrap_or_default()).try_for_each(|(id, _)| {
        api.term.gate.check(&request.caller, Action::ViewRunSpec, id.as_str())
    })
}

fn puts(
    api: &Api,
    request: &Request,
    view: &View,
    wanted: &[RequestedApp],
    mode: Mode,
) -> Result<Vec<PutApp>, ApiError> {
    let mut puts = Vec::with_capacity(wanted.len());
    let mut faults = Faults::default();
    for wanted in wanted {
        let known = PathId::parse(&wanted.id).ok().and_then(|id| view.root.apps.get(&id));
        api.check_put(&request.caller, &wanted.id, known.is_some())?;
        match put_of(api, request, view, wanted, known, mode) {
            Ok(put) => puts.push(put),
            Err(ApiError::NotValid(found)) => faults.absorb(&wanted.prefix, found),
            Err(error) => return Err(error),
        }
        if faults.is_full() {
            break;
        }
    }
    if faults.is_empty() { Ok(puts) } else { Err(ApiError::NotValid(faults)) }
}

/// The change of one app that a request asks for.
fn put_of(
    api: &Api,
    request: &Request,
    view: &View,
    wanted: &RequestedApp,
    known: Option<&Arc<RunSpec>>,
    mode: Mode,
) -> Result<PutApp, ApiError> {
    let RequestedApp { id, body, .. } = wanted;
    let defaults = &AppDefaults::for_caller(api, &request.caller).within(&view.root.groups, id);
    let body = body.clone();
    match known {
        Some(old) if old.pod.is_some() => {
            Err(ApiError::invalid("/id", "Applications and Pods may not share the same id"))
        }
        Some(old) if mode != Mode::Replace => {
            let expect = Expect::Version(old.version);
            let spec = match &body.version {
                Some(version) => rolled_back(view, id, &body, version)?,
                None => Arc::new(normalise::changed(old, body, defaults)?),
            };
            Ok(PutApp { spec, expect })
        }
        Some(old) => {
            let spec = normalise::complete(id, body, defaults, Some(old))?;
            Ok(PutApp { spec: Arc::new(spec), expect: Expect::Any })
        }
        None if mode == Mode::UpdateOnly || (mode == Mode::Update && body.version.is_some()) => {
            Err(no_app(id))
        }
        None => {
            let spec = normalise::complete(id, body, defaults, None)?;
            Ok(PutApp { spec: Arc::new(spec), expect: Expect::Absent })
        }
    }
}

/// The stored version that `body` asks for.
fn rolled_back(
    view: &View,
    id: &str,
    body: &AppBody,
    version: &str,
) -> Result<Arc<RunSpec>, ApiError> {
    if body.has_more_than_version {
        return Err(ApiError::invalid(
            "/",
            "The 'version' field may only be combined with the 'id' field.",
        ));
    }
    let spec = Version::parse(version)
        .and_then(|version| view.app_version(&app_id(id).ok()?, version).cloned());
    spec.ok_or_else(|| no_version(id, version))
}

/// Publishes an `api_post_event` for each app.
pub(super) fn announce(api: &Api, request: &Request, done: &ChangeDone) {
    for put in done.apps.iter().filter(|put| put.spec.pod.is_none()) {
        let app = AppView::new(&put.spec);
        let body = event_view::api_post(&request.client_ip(), &request.uri, &app);
        api.term.event_hub.publish("api_post_event", api.term.now(), body);
    }
}
