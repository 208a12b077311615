//! Finds the app, pod or group that a name stands for.

use meros_api::workload::Workload;
use meros_draft::json::{items, text};
use meros_sdk::http::StatusCode;
use serde::Deserialize;
use serde_json::Value;

use crate::client::api::Api;
use crate::cluster::app_ids::path_in;
use crate::cluster::deployment::running;
use crate::cluster::names;
use crate::cluster::namespace;
use crate::cluster::statuses::{Kind, Status};
use crate::cluster::target::dns_name;
use crate::cluster::tasks::in_task_id;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;
use crate::output::terminal::escape;

/// What the verbs of a noun work on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Any,
    Pods,
    Groups,
}

/// An app, a pod or a group.
pub struct Found {
    pub kind: Kind,
    pub id: String,
    /// That of an app has its tasks, that of a group its members.
    pub definition: Value,
    pub named_by: NamedBy,
}

/// How the name that a user gave leads to what was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamedBy {
    /// It is one of its whole names.
    Itself,
    /// It is that of one of its tasks or instances.
    Task,
    /// It is that of a group that has nothing else.
    Group,
    /// It is only the beginning of its id, so the result is a guess.
    Beginning,
}

impl Found {
    /// By its id, another name that is printed for it or its tasks, or a unique beginning of its id.
    pub async fn find(marathon: &Api, scope: Scope, wanted: &str) -> Result<Self, Failure> {
        let id = namespace::app_id(wanted);
        if id == "/" && (scope, wanted) != (Scope::Groups, "/") {
            let (kind, list) = scope.words();
            return Err(Failure::new(format!("there is no {kind} {wanted:?}"))
                .hint(format!("`meros {list}` lists them")));
        }
        for kind in scope.kinds() {
            if let Some(found) = Self::read(marathon, *kind, &id).await? {
                return found.or_only_app(marathon, scope).await;
            }
        }
        let mut all = Status::all(marathon).await?;
        all.retain(|it| {
            scope.kinds().contains(&it.kind)
                && (namespace::lists(&it.id) || wanted.starts_with('/'))
        });
        let (status, named_by) = match by_printed_name(&all, wanted) {
            Some((at, named_by)) => (all.swap_remove(at), named_by),
            None => (by_beginning(marathon, scope, &id, all).await?, NamedBy::Beginning),
        };
        let found = Self::read(marathon, status.kind, &status.id).await?;
        let found = found.ok_or_else(|| Failure::new(format!("{} was just removed", status.id)))?;
        Ok(Self { named_by, ..found })
    }

    /// The same for a verb that only reads. Says what a short name stands for.
    pub async fn to_read(marathon: &Api, scope: Scope, wanted: &str) -> Result<Self, Failure> {
        let found = Self::find(marathon, scope, wanted).await?;
        found.mention(wanted);
        Ok(found)
    }

    pub fn mention(&self, wanted: &str) {
        if self.named_by != NamedBy::Itself {
            errln!("{} means {}", escape(wanted), escape(&self.id));
        }
    }

    /// Asks before it is changed by a short name.
    pub fn confirm(&self, wanted: &str, confirmation: Confirmation) -> Result<(), Failure> {
        match self.named_by {
            NamedBy::Itself => Ok(()),
            NamedBy::Task | NamedBy::Group => {
                confirmation.ask_or_warn(&format!("{wanted} means {}", self.id))
            }
            NamedBy::Beginning => confirmation.change_by_short_name(wanted, &self.id),
        }
    }

    pub fn path(&self) -> String {
        path_in(collection(self.kind), &self.id)
    }

    /// The apps and pods within a group, at any depth; an app or pod itself.
    pub fn members(&self) -> Vec<Self> {
        match self.kind {
            Kind::Group => members_of(&self.definition),
            kind => vec![Self::of(kind, self.definition.clone())],
        }
    }

    /// The number of instances that an app or pod is to have.
    pub fn instances(&self) -> u64 {
        instances_in(&self.definition)
    }

    /// The definition of an app or pod.
    pub fn workload(&self) -> Result<Workload, Failure> {
        Workload::deserialize(&self.definition)
            .map_err(|error| Failure::new(format!("the definition of {}: {error}", self.id)))
    }

    pub async fn read(marathon: &Api, kind: Kind, id: &str) -> Result<Option<Self>, Failure> {
        let query =
            if kind == Kind::App { "?embed=readiness&embed=progress&embed=numbers" } else { "" };
        let mut answer: Value = match marathon.get(&(path_in(collection(kind), id) + query)).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => return Ok(None),
            // ACLs for pods are checked before they are looked for, and must not hide what a short name means.
            Err(failure) if kind == Kind::Pod && failure.has_status(StatusCode::FORBIDDEN) => {
                return Ok(None);
            }
            answer => answer?,
        };
        let definition =
            if kind == Kind::App { answer.get_mut("app").map(Value::take) } else { Some(answer) };
        // `*`, `ID/tasks` and the like are routes that answer with something else.
        Ok(definition.filter(|it| it["id"] == id).map(|it| Self::of(kind, it)))
    }

    pub fn of(kind: Kind, definition: Value) -> Self {
        let id = text(&definition["id"]).to_owned();
        Self { kind, id, definition, named_by: NamedBy::Itself }
    }

    /// Below `meros app`, a group that has just one app stands for that app.
    async fn or_only_app(self, marathon: &Api, scope: Scope) -> Result<Self, Failure> {
        if (scope, self.kind) == (Scope::Any, Kind::Group)
            && let [only] = &self.members()[..]
            && let Some(app) = Self::read(marathon, Kind::App, &only.id).await?
        {
            return Ok(Self { named_by: NamedBy::Group, ..app });
        }
        Ok(self)
    }
}

impl Scope {
    fn kinds(self) -> &'static [Kind] {
        match self {
            Self::Any => &[Kind::App, Kind::Pod, Kind::Group],
            Self::Pods => &[Kind::Pod],
            Self::Groups => &[Kind::Group],
        }
    }

    /// What it finds, and the command that lists those.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Any => ("app", "app list"),
            Self::Pods => ("pod", "pod list"),
            Self::Groups => ("group", "group list"),
        }
    }
}

/// Of the definition of an app or pod.
pub fn instances_in(definition: &Value) -> u64 {
    definition["instances"].as_u64().or(definition["scaling"]["instances"].as_u64()).unwrap_or(0)
}

/// The apps and pods in an answer of `/v2/groups`, by their ids.
pub fn members_of(group: &Value) -> Vec<Found> {
    let apps = items(&group["apps"]).map(|app| Found::of(Kind::App, app.clone()));
    let pods = items(&group["pods"])
        .map(|pod| Found::of(Kind::Pod, pod.get("spec").unwrap_or(pod).clone()));
    let mut all =
        Vec::from_iter(apps.chain(pods).chain(items(&group["groups"]).flat_map(members_of)));
    all.sort_by(|one, other| one.id.cmp(&other.id));
    all
}

fn collection(kind: Kind) -> &'static str {
    match kind {
        Kind::App => "apps",
        Kind::Pod => "pods",
        Kind::Group => "groups",
    }
}

/// The place of what has `name` in DNS or in task ids, and whether it is the name of one of its tasks.
fn by_printed_name(all: &[Status], name: &str) -> Option<(usize, NamedBy)> {
    let is_whole = |it: &Status| {
        in_task_id(&it.id) == name || it.kind != Kind::Group && dns_name(&it.id) == name
    };
    let has_task = |it: &Status| {
        let rest = name.strip_prefix(&in_task_id(&it.id)).and_then(|rest| rest.strip_prefix('.'));
        let instance = rest.and_then(|rest| rest.split('.').next()).unwrap_or_default();
        let is_short_id = instance.len() == 8 && instance.bytes().all(|b| b.is_ascii_hexdigit());
        it.kind != Kind::Group && (is_short_id || instance.starts_with("instance-"))
    };
    let whole = all.iter().position(is_whole).map(|at| (at, NamedBy::Itself));
    whole.or_else(|| Some((all.iter().position(has_task)?, NamedBy::Task)))
}

/// Apps come first, then pods. A group is only meant below its own noun.
async fn by_beginning(
    marathon: &Api,
    scope: Scope,
    id: &str,
    mut all: Vec<Status>,
) -> Result<Status, Failure> {
    all.retain(|it| scope == Scope::Groups || it.kind != Kind::Group);
    if all.iter().any(|it| it.kind == Kind::App && it.id.starts_with(id)) {
        all.retain(|it| it.kind == Kind::App);
    }
    match names::find(scope.words(), id, all, |it| vec![&it.id]) {
        Ok(found) => Ok(found),
        Err(failure) => Err(explain_absence(marathon, id, failure).await),
    }
}

/// How to get an app back that a running deployment has removed.
pub async fn explain_absence(marathon: &Api, id: &str, failure: Failure) -> Failure {
    match running(marathon).await.unwrap_or_default().iter().find(|it| it.affects(id)) {
        Some(deployment) => failure.hint(way_back(&deployment.id)),
        None => failure,
    }
}

pub fn way_back(deployment: &str) -> String {
    format!(
        "`meros deployment rollback {deployment}` brings back what it has removed, with the data"
    )
}
