//! `/v2/pods`: containers that run together on one agent.
//!
//! The core treats a pod as a run spec like any other. Only its JSON differs from an app's:
//! [`definition`] and [`container`] read and show it, and [`status`] shows its instances.

mod container;
pub(crate) mod definition;
pub(super) mod status;

use std::sync::Arc;

use http::StatusCode;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, KillMode, KillTargets, PutApp, RootChange};
use meros_marathon_core::instances::InstanceId;
use meros_marathon_core::output::ChangeDone;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;
use meros_plugin_api::authz::Action;
use meros_service::http::{ApiError, Reply, Request, render};
use meros_service::json::{list, text};
use serde_json::{Value, json};

use super::apps::sees;
use super::changes::{DEPLOYMENT_ID, from_snapshot, read_body, read_sized};
use super::context::Api;
use super::model::deployment_view::StepView;
use super::normalise::AppDefaults;
use super::routes::method_not_allowed;
use super::{early_access, ids};

/// Answers a request for `path` below `/v2/pods`. `::` separates a pod's id from what is below it.
pub(super) async fn route(
    api: &Arc<Api>,
    method: &http::Method,
    request: Request,
    path: &str,
) -> Result<Reply, ApiError> {
    let (id, below) = path.split_once("::").unwrap_or((path, ""));
    let id = &*ids::absolute(id, "/");
    match (method.as_str(), id, below.split_once('/').unwrap_or((below, ""))) {
        ("GET", "/", (part @ ("" | "status"), "")) => {
            all(Arc::clone(api), request, part == "status").await
        }
        ("POST", "/", ("", "")) => put(api, &request, None).await,
        (_, "/", _) => Err(method_not_allowed(method)),
        ("GET", _, below) => one(api, &request, id, below).await,
        ("PUT", _, ("", "")) => put(api, &request, Some(id)).await,
        ("DELETE", _, ("", "")) => delete(api, &request, id).await,
        ("DELETE", _, ("instances", "")) => {
            api.term.gate.check(&request.caller, Action::UpdateRunSpec, id)?;
            let names = read_body(&request, list(text))?;
            Ok(Reply::ok(&kill(api, &request, id, &names).await?))
        }
        ("DELETE", _, ("instances", name)) => {
            let killed = kill(api, &request, id, &[name.to_owned()]).await?;
            killed
                .first()
                .map(Reply::ok)
                .ok_or_else(|| ApiError::not_found(format!("Task '{name}' does not exist")))
        }
        _ => Err(method_not_allowed(method)),
    }
}

async fn all(api: Arc<Api>, request: Request, with_status: bool) -> Result<Reply, ApiError> {
    let view = api.view().await?;
    render(move || {
        let pods = view
            .root
            .apps
            .values()
            .filter(|pod| pod.pod.is_some() && sees(&api, &request.caller, &pod.id));
        let shown = pods.map(|pod| {
            if with_status {
                status::of_pod(&view, pod, api.term.now())
            } else {
                definition::shown(pod)
            }
        });
        Ok(Reply::ok(&shown.collect::<Vec<_>>()))
    })
    .await
}

async fn one(
    api: &Api,
    request: &Request,
    id: &str,
    below: (&str, &str),
) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewRunSpec, id)?;
    let view = api.view().await?;
    let pod = known(&view, id)?;
    let versions = || {
        view.versions
            .get(&pod.id)
            .into_iter()
            .flat_map(|kept| kept.values().rev())
            .filter(|it| it.pod.is_some())
    };
    Ok(Reply::ok(&match below {
        ("", "") => definition::shown(pod),
        ("status", "") => status::of_pod(&view, pod, api.term.now()),
        ("versions", "") => versions().map(|it| json!(it.version)).collect(),
        ("versions", text) => {
            let old = versions().find(|it| Some(it.version) == Version::parse(text));
            definition::shown(old.ok_or_else(|| {
                ApiError::not_found(format!("Pod '{id}' does not exist in version {text}"))
            })?)
        }
        _ => return Err(ApiError::not_found(format!("There is nothing at {}", request.uri))),
    }))
}

/// Creates the pod of the body, or replaces the one that the path names.
async fn put(api: &Api, request: &Request, in_path: Option<&str>) -> Result<Reply, ApiError> {
    early_access::check_body(api, request)?;
    let body = read_pod(api, request)?;
    let id = &*body.id;
    if let Some(other) = in_path.filter(|other| *other != id) {
        return Err(ApiError::bad_request(format!(
            "'{other}' does not match definition's id ('{id}')"
        )));
    }
    let dry_run = request.query.flag("dryRun", false);
    let done = from_snapshot(api, request, |view| {
        let put = requested(api, request, view, &body)?;
        if in_path.is_none() && known(view, id).is_ok() {
            return Err(ApiError::Message(
                StatusCode::CONFLICT,
                format!("A pod with id [{id}] already exists."),
            ));
        }
        Ok(if dry_run {
            RootChange::PreviewApps(vec![put])
        } else {
            RootChange::PutApps(vec![put])
        })
    })
    .await?;
    let shown = done.apps.first().map(|put| definition::shown(&put.spec));
    Ok(match in_path {
        _ if dry_run => Reply::ok(&json!({"steps": StepView::all(&done.plan)})),
        Some(_) => announced(api, request, "pod_updated_event", &done, Reply::ok(&shown)),
        None => announced(
            api,
            request,
            "pod_created_event",
            &done,
            Reply::json(StatusCode::CREATED, &shown).with_location(request, id),
        ),
    })
}

/// Plans to create or replace a pod.
pub(super) async fn preview(api: &Api, request: &Request) -> Result<ChangeDone, ApiError> {
    early_access::check_body(api, request)?;
    let body = read_pod(api, request)?;
    from_snapshot(api, request, |view| {
        Ok(RootChange::PreviewApps(vec![requested(api, request, view, &body)?]))
    })
    .await
}

fn read_pod(api: &Api, request: &Request) -> Result<definition::PodBody, ApiError> {
    let mut body: Value = request.json()?;
    fill_from_namespace(api, request, &mut body);
    read_sized(&body, request.body.len(), &request.warnings, definition::pod)
}

/// Gives a pod the sizes of its namespace, and a network of its own unless it may have the host's.
pub(super) fn fill_from_namespace(api: &Api, request: &Request, body: &mut Value) {
    let id = super::ids::absolute(body["id"].as_str().unwrap_or_default(), "/");
    if let Some(namespace) = AppDefaults::for_caller(api, &request.caller).namespace_of(&id) {
        let networks = &mut body["networks"];
        let has_no_wish = networks.is_null() || *networks == json!([]);
        if has_no_wish && !namespace.has(meros_namespaces::Privilege::HostNetwork) {
            *networks = json!([{"mode": meros_objects::kinds::network::AUTOMATIC}]);
        }
        let containers = body["containers"].as_array_mut().into_iter().flatten();
        for container in containers.filter_map(|it| it.as_object_mut()) {
            for (name, amount) in &namespace.default_task {
                let sizes = container.entry("resources").or_insert_with(|| json!({}));
                if let Some(sizes) = sizes.as_object_mut() {
                    sizes.entry(name).or_insert(json!(amount));
                }
            }
        }
    }
}

/// The change of a pod that must exist.
pub(super) fn replacement(
    api: &Api,
    request: &Request,
    view: &View,
    body: &definition::PodBody,
) -> Result<PutApp, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, &body.id)?;
    known(view, &body.id)?;
    requested(api, request, view, body)
}

fn requested(
    api: &Api,
    request: &Request,
    view: &View,
    body: &definition::PodBody,
) -> Result<PutApp, ApiError> {
    let old = PathId::parse(&body.id).ok().and_then(|id| view.root.apps.get(&id));
    api.check_put(&request.caller, &body.id, old.is_some())?;
    let defaults =
        AppDefaults::for_caller(api, &request.caller).within(&view.root.groups, &body.id);
    let spec = Arc::new(body.complete(&defaults, old.map(AsRef::as_ref))?);
    Ok(PutApp { spec, expect: old.map_or(Expect::Absent, |old| Expect::Version(old.version)) })
}

async fn delete(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::DeleteRunSpec, id)?;
    let done =
        from_snapshot(api, request, |view| Ok(RootChange::DeleteApp(known(view, id)?.id.clone())))
            .await?;
    let reply =
        Reply::empty(StatusCode::ACCEPTED).with_location(request, &format!("/{}", done.deployment));
    Ok(announced(api, request, "pod_deleted_event", &done, reply))
}

/// Kills those of the named instances that the pod has, and shows them.
async fn kill(
    api: &Api,
    request: &Request,
    id: &str,
    names: &[String],
) -> Result<Vec<Value>, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateRunSpec, id)?;
    let view = api.view().await?;
    let instances = view.instances.get(&known(&view, id)?.id);
    let mut tasks = Vec::new();
    for name in names {
        let id = InstanceId::parse(name)
            .ok_or_else(|| ApiError::invalid("/", format!("'{name}' is not an instance id")))?;
        tasks.extend(instances.and_then(|all| all.get(&id)).map(|it| it.id.task(it.incarnation)));
    }
    let mode = if request.query.flag("wipe", false) { KillMode::Wipe } else { KillMode::Relaunch };
    let done = api.kill(&request.caller, KillTargets::Tasks(tasks), mode).await?;
    Ok(done.instances.iter().map(|instance| status::killed(instance)).collect())
}

fn known<'a>(view: &'a View, id: &str) -> Result<&'a RunSpec, ApiError> {
    let spec = PathId::parse(id).ok().and_then(|id| view.root.apps.get(&id));
    let pod = spec.filter(|spec| spec.pod.is_some()).map(AsRef::as_ref);
    pod.ok_or_else(|| ApiError::not_found(format!("pod with {id} does not exist")))
}

fn announced(
    api: &Api,
    request: &Request,
    event: &'static str,
    done: &ChangeDone,
    reply: Reply,
) -> Reply {
    announce(api, request, event);
    super::changes::warn_of_lost_files(
        reply.with_header(DEPLOYMENT_ID, done.deployment.as_str()),
        done,
    )
}

pub(super) fn announce(api: &Api, request: &Request, event: &'static str) {
    api.term.event_hub.publish(
        event,
        api.term.now(),
        json!({"clientIp": request.client_ip(), "uri": request.uri}),
    );
}

/// `object` without its absent and empty fields, and with whole numbers written as such.
pub(super) fn pruned(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| super::model::unsupported::unless_empty(value));
        for value in fields.values_mut() {
            if let Some(Ok(number)) = value
                .as_f64()
                .map(|it| meros_service::json::natural(&it, serde_json::value::Serializer))
            {
                *value = number;
            }
        }
    }
    object
}
