//! From the body of a request to the group that it asks for.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::groups::{Group, Root};
use meros_marathon_core::input::PutGroup;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;
use meros_service::http::ApiError;
use meros_service::json::{At, Faults, boolean, list, nonempty_text, number, text};

use crate::api::ids;
use crate::api::model::app::{AppBody, named_app};
use crate::api::normalise::{self, AppDefaults};

/// A group as a client sends it. A list that is there replaces the old one; an absent one keeps it.
#[derive(Debug, Default)]
pub(super) struct GroupBody {
    pub(super) id: Option<String>,
    apps: Option<Vec<AppBody>>,
    groups: Option<Vec<GroupBody>>,
    dependencies: Option<Vec<String>>,
    enforce_role: Option<bool>,
    scale_by: Option<f64>,
    version: Option<String>,
    /// Whether it has a `version` beside lists of members, which isn't one to go back to.
    has_ignored_version: bool,
}

pub(super) fn group(at: At<'_>) -> Option<GroupBody> {
    let fields = at.fields()?;
    // Pods have their own route. Clients send back the empty list, which needs no warning.
    if at.value()["pods"].as_array().is_some_and(Vec::is_empty) {
        fields.at("pods");
    }
    // Beside members, `version` only says which version was read.
    let was_read = fields.at("apps").or(fields.at("groups")).is_some();
    for name in ["scaleBy"].into_iter().chain((!was_read).then_some("version")) {
        let others = ["apps", "groups", "dependencies", "enforceRole", "version", "scaleBy"];
        if let Some(at) = fields.at(name)
            && others.iter().any(|other| *other != name && fields.at(other).is_some())
        {
            at.breaks("not allowed in conjunction with other properties.");
        }
    }
    Some(GroupBody {
        id: fields.optional("id", nonempty_text),
        apps: fields.optional("apps", list(named_app)),
        groups: fields.optional("groups", list(nested_group)),
        dependencies: fields.optional("dependencies", list(nonempty_text)),
        enforce_role: fields.optional("enforceRole", boolean),
        scale_by: fields.optional("scaleBy", number(0.0, f64::MAX)),
        version: fields.optional("version", text).filter(|_| !was_read),
        has_ignored_version: was_read && fields.at("version").is_some(),
    })
}

fn nested_group(at: At<'_>) -> Option<GroupBody> {
    at.fields()?.required("id", nonempty_text);
    at.costs(ids::GROUP_COST / 2);
    let body = group(at.clone())?;
    if body.scale_by.is_some() || body.version.is_some() {
        at.breaks("'version' and 'scaleBy' are only allowed at the top of the body");
    }
    Some(body)
}

/// The body of PATCH.
pub(super) fn settings(at: At<'_>) -> Option<GroupBody> {
    let enforce_role = at.fields()?.required("enforceRole", boolean);
    Some(GroupBody { enforce_role, ..GroupBody::default() })
}

/// The group `id` of `view` after `body`.
///
/// # Errors
/// 422 with every rule that it breaks; 404 for scaling a group that doesn't exist.
pub(super) fn wanted(
    view: &View,
    id: &PathId,
    body: &GroupBody,
    defaults: AppDefaults<'_>,
) -> Result<PutGroup, ApiError> {
    let mut put = PutGroup::of(&view.root, id.clone());
    if let Some(version) = &body.version {
        let old = Version::parse(version)
            .and_then(|version| view.root_history.at(&view.root, id, version));
        let old = old.ok_or_else(|| {
            ApiError::unprocessable(format!("Group {id} not available in version {version}"))
        })?;
        return Ok(PutGroup {
            seen: put.seen,
            is_rollback: true,
            ..PutGroup::of(&old, id.clone())
        });
    }
    if let Some(factor) = body.scale_by {
        put.seen.ok_or_else(|| super::no_group(id.as_str()))?;
        for app in put.apps.values_mut().filter(|app| app.pod.is_none() && !app.global) {
            // 0 would suspend an idle app.
            let instances = (factor == 0.0 || !app.is_idle)
                .then(|| (f64::from(app.instances) * factor).ceil() as i64);
            let body =
                AppBody { instances, resource_limits: Some(app.limits), ..AppBody::default() };
            *app = Arc::new(normalise::changed(app, body, &defaults)?);
        }
        return Ok(put);
    }
    let mut update = Update { root: &view.root, put, defaults, names_apps: body.names_apps() };
    let faults = update.group(id, body);
    if faults.is_empty() { Ok(update.put) } else { Err(ApiError::NotValid(faults)) }
}

impl GroupBody {
    /// The number of apps and groups in it, at any depth.
    pub(super) fn members(&self) -> usize {
        let nested: usize = self.groups.iter().flatten().map(|group| 1 + group.members()).sum();
        self.apps.as_ref().map_or(0, Vec::len) + nested
    }

    /// Clients that write empty lists for absent ones send this to go back to a version.
    pub(super) fn may_be_a_rollback(&self) -> bool {
        self.has_ignored_version && self.members() == 0
    }

    fn names_apps(&self) -> bool {
        self.apps.is_some() || self.groups.iter().flatten().any(Self::names_apps)
    }
}

struct Update<'a> {
    root: &'a Root,
    put: PutGroup,
    defaults: AppDefaults<'a>,
    names_apps: bool,
}

impl Update<'_> {
    fn group(&mut self, id: &PathId, body: &GroupBody) -> Faults {
        let mut faults = Faults::default();
        let (known, is_top) = (self.root.groups.get(id), id.segments().count() == 1);
        let mut group = known.cloned().unwrap_or(Group {
            enforce_role: is_top && self.defaults.enforces_role,
            ..Group::default()
        });
        match body.enforce_role {
            Some(true) if !is_top => faults.add(
                "/enforceRole",
                format!(
                    "enforceRole can only be set for top-level groups, and {id} is not top-level"
                ),
            ),
            Some(wanted) if wanted != group.enforce_role && known.is_some() && self.names_apps => {
                faults.add("/enforceRole", "enforceRole cannot be modified in a request that adds, removes or modifies services");
            }
            wanted => group.enforce_role = wanted.unwrap_or(group.enforce_role),
        }
        if let Some(given) = &body.dependencies {
            group.dependencies = normalise::dependencies(given, id.as_str(), &mut faults);
        }
        self.put.groups.insert(id.clone(), group);
        if let Some(groups) = &body.groups {
            self.groups(id, groups, &mut faults);
        }
        if let Some(apps) = &body.apps {
            self.apps(id, apps, &mut faults);
        }
        faults
    }

    fn groups(&mut self, parent: &PathId, bodies: &[GroupBody], faults: &mut Faults) {
        let mut named = BTreeSet::new();
        for (index, body) in bodies.iter().enumerate() {
            let mut found = Faults::default();
            if let Some(id) = child(parent, body.id.as_deref(), &mut named, &mut found) {
                found = self.group(&id, body);
            }
            faults.absorb(&format!("/groups({index})"), found);
        }
        for (id, _) in self
            .root
            .groups_within(parent)
            .filter(|(id, _)| ids::is_child(id, parent) && !named.contains(id))
        {
            self.put.remove(id);
        }
    }

    fn apps(&mut self, parent: &PathId, bodies: &[AppBody], faults: &mut Faults) {
        for app in self
            .root
            .apps_within(parent)
            .filter(|app| app.pod.is_none() && ids::is_child(&app.id, parent))
        {
            self.put.apps.remove(&app.id);
        }
        let mut named = BTreeSet::new();
        for (index, body) in bodies.iter().enumerate() {
            let mut found = Faults::default();
            match child(parent, body.id.as_deref(), &mut named, &mut found)
                .map(|id| self.app(&id, body))
            {
                Some(Ok(app)) => drop(self.put.apps.insert(app.id.clone(), Arc::new(app))),
                Some(Err(ApiError::NotValid(broken))) => found = broken,
                Some(Err(other)) => found.add("/", other.to_string()),
                None => {}
            }
            faults.absorb(&format!("/apps({index})"), found);
        }
    }

    fn app(&self, id: &PathId, body: &AppBody) -> Result<RunSpec, ApiError> {
        let defaults = self
            .defaults
            .within(&self.root.groups, id.as_str())
            .within(&self.put.groups, id.as_str());
        normalise::complete(
            id.as_str(),
            body.clone(),
            &defaults,
            self.root.apps.get(id).map(AsRef::as_ref),
        )
    }
}

/// The absolute id of a member of `parent`, which joins the `named` ones.
fn child(
    parent: &PathId,
    given: Option<&str>,
    named: &mut BTreeSet<PathId>,
    faults: &mut Faults,
) -> Option<PathId> {
    let id = ids::absolute(given?, parent.as_str());
    ids::check(&id, "/id", faults);
    let id = PathId::parse(&id).ok()?;
    if !ids::is_child(&id, parent) {
        faults.add("/id", format!("Identifier is not child of '{parent}'"));
    }
    if !named.insert(id.clone()) {
        faults.add("/id", "must be unique");
    }
    faults.is_empty().then_some(id)
}
