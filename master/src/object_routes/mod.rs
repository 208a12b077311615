//! `/objects/KINDS` and `/objects/KINDS/NAME`: the same routes for all kinds, on every master.
//! Volumes also have `/objects/volumes/NAME/move`, and what is in [`volumes`].

mod route_logins;
mod route_ports;
mod token_creators;
mod volumes;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, StatusCode};
use meros_access::{Guard, Subject, not_authorized};
use meros_api::space::Space;
use meros_master_secrets::Secrets;
use meros_master_services::Hub;
use meros_master_term::objects::{ObjectError, Objects, check_removal};
use meros_master_term::request::{self, Request, is_read};
use meros_master_term::respond::{self, Rejection};
use meros_namespaces::Limit;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::image::BuildPolicy;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::pause::Pause;
use meros_objects::kinds::route::Route;
use meros_objects::kinds::token::Token;
use meros_objects::kinds::volume::{MoveOrder, Volume};
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Kind, Object, Spec, check_label_name};
use meros_plugin_api::authz::{self, Action};
use meros_proto::caller::Caller;
use meros_proto::spelling::suggestion;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio_util::sync::CancellationToken;
use warp::filters::BoxedFilter;
use warp::reply::Response;
use warp::{Filter, Reply};

use self::token_creators::{Author, Decision};
use crate::controllers::{self, Controller};

/// Begins all paths.
pub(crate) const PREFIX: &str = "/objects/";
/// The size of an object's labels, keys and values together.
const LABEL_BYTES_MAX: usize = 4 << 10;

/// Permissive ACLs would let anybody create tokens, which become valid when the cluster is converted.
const NEEDS_POLICY: &str = "Not authorized to change tokens and groups: missing right update_objects, which only \
    a token or --identity has, on masters with --access cluster";

/// The body of a PUT.
#[derive(Deserialize)]
struct Definition {
    /// The version that the object must have; 0 if it must not exist.
    version: Option<u64>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    spec: Map<String, Value>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// The answer to a GET or PUT of one object.
#[derive(Serialize)]
struct Answer {
    #[serde(flatten)]
    object: Object,
    #[serde(flatten)]
    shown_once: Map<String, Value>,
}

/// Fields that a GET returns and a PUT ignores.
const READ_ONLY: [&str; 6] = ["kind", "namespace", "name", "created", "updated", "status"];

pub(crate) struct ObjectRoutes {
    objects: Objects,
    secrets: Arc<Secrets>,
    controllers: Vec<Box<dyn Controller>>,
    endpoints: Hub,
    guard: Guard,
    /// Ends the streams.
    stopping: CancellationToken,
}

impl ObjectRoutes {
    pub(crate) fn filter(
        objects: Objects,
        secrets: &Arc<Secrets>,
        endpoints: Hub,
        guard: Guard,
        stopping: CancellationToken,
    ) -> BoxedFilter<(Response,)> {
        let controllers = controllers::all(secrets, guard.is_cluster());
        let secrets = Arc::clone(secrets);
        let routes = Arc::new(Self { objects, secrets, controllers, endpoints, guard, stopping });
        let answer = move |request: Request| {
            let routes = Arc::clone(&routes);
            async move { routes.answer(request).await.unwrap_or_else(Rejection::into_response) }
        };
        request::any().then(answer).boxed()
    }

    async fn answer(self: Arc<Self>, mut request: Request) -> Result<Response, Rejection> {
        let path = request.path.strip_prefix(PREFIX).unwrap_or_default().trim_end_matches('/');
        let (plural, name) = path.split_once('/').unwrap_or((path, ""));
        let controller = self.controller(plural)?;
        let kind = controller.kind();
        let namespace = request.query.filled("namespace").filter(|_| kind.is_namespaced);
        namespace.map_or(Ok(()), check_label_name).map_err(ObjectError::Invalid)?;
        let with_removed = request.query.flag("removed", false);
        if name.is_empty() {
            if !is_read(&request.method) {
                return Err(Rejection::method("GET", &request.method));
            }
            self.objects.catch_up().await?;
            let selection = Selection {
                kind,
                with_removed,
                namespace: namespace.map(str::to_owned),
                caller: request.caller.clone(),
                routes: self,
            };
            let is_watch = request.query.flag("watch", false);
            return Ok(if is_watch { selection.watch() } else { selection.list() });
        }
        let moved = name.strip_suffix("/move").filter(|_| kind.name == Volume::KIND.name);
        let copied = name.strip_suffix("/copies").filter(|_| kind.name == Volume::KIND.name);
        let name = moved.or(copied).unwrap_or(name);
        (kind.check_name)(name).map_err(ObjectError::Invalid)?;
        let default = if kind.is_namespaced { DEFAULT_NAMESPACE } else { "" };
        let namespace = namespace.unwrap_or(default).to_owned();
        let key = Key { kind: kind.name.into(), namespace, name: name.into() };
        if moved.is_some() {
            return self.order_move(&key, &mut request).await;
        }
        if copied.is_some() {
            return self.order_copy(controller, &key, &mut request).await;
        }
        if controller.grants_rights()
            && !is_read(&request.method)
            && Subject::of(&request.caller).is_none()
        {
            return Err(ObjectError::Forbidden(NEEDS_POLICY.to_owned()).into());
        }
        match request.method {
            Method::GET | Method::HEAD => {
                self.check(&request.caller, Action::ViewObject, &key)?;
                let grantee = request.query.filled("grant");
                if grantee.is_some() {
                    self.check(&request.caller, Action::UpdateObject, &key)?;
                }
                self.objects.catch_up().await?;
                let object = self.objects.read(|it| it.table.get(&key).cloned());
                let object = object.filter(|it| with_removed || !it.is_removed());
                let object = Arc::unwrap_or_clone(object.ok_or(ObjectError::Missing(key))?);
                let mut object = controller.show(object).await?;
                if request.query.flag("space", false) {
                    self.add_space(&mut object).await?;
                }
                let mut shown_once = Map::new();
                if let Some(agent) = grantee {
                    let grant = controller.grant(&object, agent).await?;
                    shown_once.insert("grant".to_owned(), grant.into());
                }
                Ok(respond::json(StatusCode::OK, &Answer { object, shown_once }))
            }
            Method::PUT => {
                self.check(&request.caller, Action::UpdateObject, &key)?;
                let body = request.take_body_up_to(controller.body_bytes_max()).await?;
                Ok(self.put(controller, key, &body, &Author::of(&request)).await?)
            }
            Method::DELETE => {
                self.check(&request.caller, Action::UpdateObject, &key)?;
                if with_removed {
                    return Ok(self.release(&key).await?);
                }
                let version = request.query.filled("version").map(str::parse).transpose();
                let invalid = |_| ObjectError::Invalid("'version' must be a number".to_owned());
                let version = version.map_err(invalid)?;
                if kind.name == Volume::KIND.name {
                    let [purges, is_forced] =
                        ["purge", "force"].map(|it| request.query.flag(it, false));
                    let removal = volumes::Removal { version, purges, is_forced };
                    return Ok(self.remove_volume(controller, &key, removal).await?);
                }
                let is_forced = request.query.flag("force", false);
                if kind.name == Token::KIND.name {
                    let decision = Decision::of(&request, is_forced)?;
                    token_creators::remove(&self.objects, &key, version, is_forced, decision)
                        .await?;
                    return Ok(respond::empty(StatusCode::NO_CONTENT));
                }
                Ok(self.remove(controller, &key, version, is_forced).await?)
            }
            _ => Err(Rejection::method("GET, PUT, DELETE", &request.method)),
        }
    }

    async fn order_move(&self, key: &Key, request: &mut Request) -> Result<Response, Rejection> {
        if request.method != Method::POST {
            return Err(Rejection::method("POST", &request.method));
        }
        // The answer shows the volume.
        self.check(&request.caller, Action::UpdateObject, key)?;
        self.check(&request.caller, Action::ViewObject, key)?;
        let body = request.take_body_up_to(request::SHORT_BODY_BYTES_MAX).await?;
        let order = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::Invalid(format!("the body is invalid: {error}")))?;
        if let MoveOrder::Begin { with, .. } = &order {
            for name in with {
                let other = Key { name: name.clone(), ..key.clone() };
                self.check(&request.caller, Action::UpdateObject, &other)?;
            }
        }
        let change = self.objects.change(|it| meros_master_volumes::order_move(it, key, &order));
        let (mut object, revision) = change.await?;
        if object.version == 0 {
            object.version = revision;
        }
        Ok(respond::json(StatusCode::OK, &object))
    }

    fn controller(&self, plural: &str) -> Result<&dyn Controller, Rejection> {
        let found = self.controllers.iter().find(|it| it.kind().plural == plural);
        found.map(Box::as_ref).ok_or_else(|| {
            let hint = suggestion(plural, self.controllers.iter().map(|it| it.kind().plural));
            let message = format!("'{plural:.80}' is no kind of objects{hint}");
            Rejection::new(StatusCode::NOT_FOUND, message)
        })
    }

    fn permits(&self, caller: &Caller, action: Action, key: &Key) -> bool {
        // Every framework needs the cluster's version and its pause, and every build the builder.
        let for_all = [VersionOfCluster::KIND.name, Pause::KIND.name, BuildPolicy::KIND.name];
        if action == Action::ViewObject && for_all.contains(&key.kind.as_str()) {
            return true;
        }
        let namespace = Some(key.namespace.as_str()).filter(|it| !it.is_empty());
        let object = authz::Object::Stored { kind: &key.kind, namespace, name: &key.name };
        self.guard.permits(caller, action, object)
    }

    fn check(&self, caller: &Caller, action: Action, key: &Key) -> Result<(), ObjectError> {
        let verb = if action == Action::ViewObject { "view" } else { "change" };
        let refusal =
            || ObjectError::Forbidden(not_authorized(&format!("{verb} the {key}"), action));
        self.permits(caller, action, key).then_some(()).ok_or_else(refusal)
    }

    /// Adds to a namespace what its objects and its stores use. Frameworks read it with each change of a member, and
    /// don't ask for this.
    async fn add_space(&self, object: &mut Object) -> Result<(), ObjectError> {
        let Some(spec) = object.spec::<Namespace>().filter(|_| !object.is_removed()) else {
            return Ok(());
        };
        let account = self.objects.read(|it| it.space.account(&object.key.name));
        let stores = self.objects.store().stores_of(&object.key.name).await?;
        let stored: u64 = stores.iter().map(|it| it.1).sum();
        object.status = serde_json::json!({"space": {
            "objects": Space { used: account.used, limit: account.share },
            "stores": Space { used: stored, limit: spec.limit(Limit::StoreBytes) },
        }});
        Ok(())
    }

    async fn put(
        &self,
        controller: &dyn Controller,
        key: Key,
        body: &[u8],
        author: &Author,
    ) -> Result<Response, ObjectError> {
        let (version, mut object) =
            parse(controller.kind(), key, body).map_err(ObjectError::Invalid)?;
        let completion = controller.prepare_put(&mut object).await?;
        let routed_tasks = route_ports::tasks_of(&self.endpoints, &object).await;
        let change = self.objects.change(|transaction| {
            let (table, mut new) = (transaction.table, object.clone());
            let old = table.get(&new.key).filter(|it| !it.is_removed());
            check_version(&new.key, version, old.map_or(0, |it| it.version))?;
            let namespace = &new.key.namespace;
            if !namespace.is_empty() && !table.has_namespace(namespace) {
                return Err(ObjectError::Missing(Key::of::<Namespace>("", namespace)));
            }
            new.status = old.map(|it| it.status.clone()).unwrap_or_default();
            if new.key.kind == Route::KIND.name {
                route_logins::keep(table, body, &mut new)?;
                route_ports::check(table, &mut new, routed_tasks.as_deref())?;
            }
            controller.put(transaction, &mut new)?;
            if new.key.kind == Token::KIND.name && old.is_none() {
                token_creators::record(transaction, author, &mut new);
            }
            completion.as_ref().map_or(Ok(()), |complete| complete(transaction, &mut new))?;
            transaction.check_room(&new)?;
            let status = if old.is_some() { StatusCode::OK } else { StatusCode::CREATED };
            Ok((status, transaction.put(new), std::mem::take(&mut transaction.shown_once)))
        });
        let ((status, mut object, shown_once), revision) = change.await?;
        if object.version == 0 {
            object.version = revision;
        }
        Ok(respond::json(status, &Answer { object, shown_once }))
    }

    async fn remove(
        &self,
        controller: &dyn Controller,
        key: &Key,
        version: Option<u64>,
        is_forced: bool,
    ) -> Result<Response, ObjectError> {
        controller.prepare_remove(key).await?;
        let change = self.objects.change(|transaction| {
            let old = transaction
                .table
                .get(key)
                .filter(|it| !it.is_removed())
                .ok_or_else(|| ObjectError::Missing(key.clone()))?;
            check_version(key, version, old.version)?;
            if !is_forced {
                check_removal(old)?;
            }
            controller.remove(transaction, old)?;
            match controller.holds_names() {
                true => drop(transaction.put(Object::held_name(key.clone()))),
                false => transaction.remove(key),
            }
            Ok(())
        });
        change.await.map(|_| respond::empty(StatusCode::NO_CONTENT))
    }

    /// Frees the name of a removed object.
    async fn release(&self, key: &Key) -> Result<Response, ObjectError> {
        let change = self.objects.change(|transaction| {
            let old =
                transaction.table.get(key).ok_or_else(|| ObjectError::Missing(key.clone()))?;
            if !old.is_removed() {
                return Err(ObjectError::Conflict(format!("the {key} is not removed")));
            }
            transaction.remove(key);
            Ok(())
        });
        change.await.map(|_| respond::empty(StatusCode::NO_CONTENT))
    }
}

/// The version that a PUT expects, and its object.
fn parse(kind: Kind, key: Key, body: &[u8]) -> Result<(Option<u64>, Object), String> {
    let Definition { version, labels, spec, others } =
        serde_json::from_slice(body).map_err(|error| format!("the body is invalid: {error}"))?;
    if let Some(field) = others.keys().find(|it| !READ_ONLY.contains(&it.as_str())) {
        let hint = suggestion(field, ["version", "labels", "spec"]);
        return Err(format!("unknown field '{field:.80}'{hint}"));
    }
    if labels.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > LABEL_BYTES_MAX {
        return Err(format!("the labels have more than {LABEL_BYTES_MAX} bytes"));
    }
    let spec = (kind.normalize)(spec.into())?;
    Ok((version, Object { key, labels, spec, ..Object::default() }))
}

fn check_version(key: &Key, expected: Option<u64>, found: u64) -> Result<(), ObjectError> {
    match expected.filter(|expected| *expected != found) {
        None => Ok(()),
        Some(0) => Err(ObjectError::Conflict(format!("the {key} exists already"))),
        Some(_) if found == 0 => Err(ObjectError::Missing(key.clone())),
        Some(expected) => {
            Err(ObjectError::Conflict(format!("the {key} has version {found}, not {expected}")))
        }
    }
}

/// The objects that a list asks for and its caller may view.
struct Selection {
    routes: Arc<ObjectRoutes>,
    caller: Caller,
    kind: Kind,
    namespace: Option<String>,
    /// Held names too.
    with_removed: bool,
}

impl Selection {
    fn includes(&self, key: &Key) -> bool {
        key.kind == self.kind.name
            && self.namespace.as_ref().is_none_or(|it| *it == key.namespace)
            && self.routes.permits(&self.caller, Action::ViewObject, key)
    }

    fn candidates(&self, table: &meros_objects::Table) -> Vec<Arc<Object>> {
        table
            .list(self.kind.name, self.namespace.as_deref())
            .filter(|it| self.with_removed || !it.is_removed())
            .cloned()
            .collect()
    }

    fn list(&self) -> Response {
        let mut objects = self.routes.objects.read(|it| self.candidates(&it.table));
        objects
            .retain(|it| self.includes(&it.key) || self.routes.is_in_own_trash(&self.caller, it));
        respond::json(StatusCode::OK, &objects)
    }

    /// A line with all objects, then one for each change. It ends if the client falls behind.
    fn watch(self) -> Response {
        let (all, events) = self.routes.objects.subscribe(|it| self.candidates(&it.table));
        let later = stream::unfold(events, |mut events| async {
            Some((events.recv().await.ok()?, events))
        });
        let stopping = self.routes.stopping.clone().cancelled_owned();
        let events = stream::iter([Event::All(all)]).chain(later).take_until(stopping);
        let lines = events.filter_map(move |event| std::future::ready(self.line(event)));
        let response = warp::reply::stream(lines.map(Ok::<_, Infallible>)).into_response();
        let media_type = HeaderValue::from_static("application/x-ndjson");
        respond::with_header(response, CONTENT_TYPE, media_type)
    }

    fn line(&self, mut event: Event) -> Option<bytes::Bytes> {
        if let Event::Put(object) = &event
            && !self.with_removed
            && object.is_removed()
        {
            event = Event::Remove(object.key.clone());
        }
        match &mut event {
            Event::All(objects) => objects
                .retain(|it| self.includes(&it.key) && (self.with_removed || !it.is_removed())),
            Event::Put(object) => self.includes(&object.key).then_some(())?,
            Event::Remove(key) => self.includes(key).then_some(())?,
        }
        let mut line = serde_json::to_vec(&event).expect("objects are JSON");
        line.push(b'\n');
        Some(line.into())
    }
}
