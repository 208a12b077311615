//! `up` and `down`: changes a project's group in Marathon.
//!
//! Only apps with [`COMPOSE_SERVICE`] are replaced or removed. Removing an app deletes its persistent volumes, so
//! such an app is suspended instead, unless the user asks for that.

use meros_compose::Stack;
use meros_draft::has_persistent_volume;
use meros_draft::json::{items, text};
use meros_proto::labels::COMPOSE_SERVICE;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::client::api::Api;
use crate::commands::app::change::{Change, ChangeRequest};
use crate::commands::app::{self, apply, collision, removal};
use crate::failure::Failure;

/// Longer lines of a difference are cut: they hold whole configs.
const LINE_BYTES_MAX: usize = 300;

#[derive(Debug, clap::Args)]
pub(super) struct ChangeFlags {
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    /// Also remove services with persistent volumes, and delete their data
    #[arg(short, long)]
    volumes: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct UpFlags {
    /// Remove services that are no longer in the files
    #[arg(long, visible_alias = "remove-orphans")]
    prune: bool,
    /// Also restart services whose only change is that a port becomes private
    #[arg(long)]
    close_ports: bool,
}

/// An app that is no longer wanted.
struct Removal<'a> {
    id: &'a str,
    /// It is scaled to 0 instead.
    keeps_data: bool,
}

pub(super) async fn up(
    stack: &Stack,
    UpFlags { prune, close_ports }: UpFlags,
    flags: ChangeFlags,
) -> Result<(), Failure> {
    let marathon = Api::marathon(&flags.change.cluster.marathon);
    if let Some(kind) = collision::owner(&marathon, &stack.id).await {
        let (name, id) = (kind.name(), &stack.id);
        let what = format!("the {name} {id} exists, and the project needs a group of that name");
        let hint = format!("choose another --project-name, or remove it with {}", kind.removal(id));
        return Err(Failure::new(what).hint(hint));
    }
    let (group, ids) = (read_group(&marathon, &stack.id).await?, stack.ids());
    let is_wanted = |app: &Value| ids.iter().any(|id| app["id"] == *id);
    if let Some(app) = items(&group["apps"]).find(|app| is_wanted(app) && service_of(app).is_none())
    {
        let what = format!("{} exists, and is not from a Compose file", text(&app["id"]));
        return Err(Failure::new(what).hint("remove it, or choose another --project-name"));
    }
    let is_orphan = |app: &&Value| {
        !is_wanted(app) && service_of(app).is_some_and(|name| !stack.inactive.contains(name))
    };
    let mut removals = flags.removals(items(&group["apps"]).filter(is_orphan));
    if !prune {
        for Removal { id, .. } in removals.drain(..) {
            errln!("warning: {id} is no longer in the files; --prune removes it");
        }
    }

    let (mut body, locate) = (stack.definitions(), |path: &str| stack.locate(path));
    if !close_ports {
        // A client of its own, whose warnings aren't printed a second time.
        super::open_ports::keep(&Api::marathon(&flags.change.cluster.marathon), &group, &mut body)
            .await;
    }
    let changes = apply::preview(&marathon, "/v2/preview/apps", &body, &locate).await?;
    flags.print(&removals, changes);
    if flags.dry_run {
        marathon.print_warnings(&locate);
        return Ok(());
    }
    // First, because a renamed service needs the ports of its predecessor.
    flags.remove(&removals).await?;
    // Also without differences, so that the exit code says whether the services run.
    let path = "/v2/apps?partialUpdate=false".to_owned();
    let request = ChangeRequest {
        method: Method::PUT,
        path,
        body: Some(body),
        apps: ids,
        name_field: &locate,
    };
    flags.change.make(request).await
}

pub(super) async fn down(id: &str, flags: ChangeFlags) -> Result<(), Failure> {
    let group = read_group(&Api::marathon(&flags.change.cluster.marathon), id).await?;
    let own = Vec::from_iter(items(&group["apps"]).filter(|app| service_of(app).is_some()));
    if own.is_empty() && !flags.change.format.is_data() {
        outln!("{id} has no services");
        return Ok(());
    }
    let removals = flags.removals(own.iter().copied());
    flags.print(&removals, Vec::new());
    if flags.volumes && own.iter().any(|app| has_docker_volume(app)) {
        errln!(
            "warning: Docker's volumes are kept; `docker volume rm` on their agents deletes them"
        );
    }
    if flags.dry_run || own.is_empty() {
        return Ok(());
    }
    let members: usize = ["apps", "pods", "groups"].iter().map(|it| items(&group[it]).len()).sum();
    if removals.iter().filter(|it| !it.keeps_data).count() < members || group["enforceRole"] == true
    {
        return flags.remove(&removals).await;
    }
    let apps = removals.iter().map(|it| it.id.to_owned()).collect();
    let request = ChangeRequest::for_app(Method::DELETE, id, None);
    let request = ChangeRequest { path: format!("/v2/groups{id}"), apps, ..request };
    flags.unlocking(&removals).await.make(request).await
}

impl ChangeFlags {
    fn removals<'a>(&self, apps: impl Iterator<Item = &'a Value>) -> Vec<Removal<'a>> {
        let removal = |app: &'a Value| Removal {
            id: text(&app["id"]),
            keeps_data: !self.volumes && has_persistent_volume(&app["container"]),
        };
        apps.map(removal).collect()
    }

    fn print(&self, removals: &[Removal<'_>], changes: Vec<Value>) {
        let removed = removals.iter().map(
            |it| json!({"id": it.id, "action": if it.keeps_data { "suspend" } else { "remove" }}),
        );
        let mut all = Vec::from_iter(removed.chain(changes));
        if self.change.format.is_data() {
            self.change.format.print(&json!({"changes": all}));
        } else {
            for change in &mut all {
                let lines = text(&change["diff"]).lines().map(shortened);
                change["diff"] = Vec::from_iter(lines).join("\n").into();
            }
            apply::print(&all, self.dry_run);
        }
        for Removal { id, .. } in removals.iter().filter(|it| it.keeps_data) {
            errln!("{id} keeps its persistent volumes; --volumes deletes them");
        }
    }

    async fn unlocking(&self, removals: &[Removal<'_>]) -> Change {
        let ids = Vec::from_iter(removals.iter().map(|it| it.id));
        removal::unlocking(self.change.clone(), &ids).await
    }

    async fn remove(&self, removals: &[Removal<'_>]) -> Result<(), Failure> {
        for Removal { id, keeps_data } in removals {
            let request = match keeps_data {
                true => ChangeRequest::for_app(
                    Method::PATCH,
                    id,
                    Some(app::scaling(&self.change, id, 0).await?),
                ),
                false => ChangeRequest::for_app(Method::DELETE, id, None),
            };
            self.unlocking(removals).await.make(request).await?;
        }
        Ok(())
    }
}

fn shortened(line: &str) -> String {
    match line.len() > LINE_BYTES_MAX {
        true => {
            format!("{}… ({} bytes)", &line[..line.floor_char_boundary(LINE_BYTES_MAX)], line.len())
        }
        false => line.to_owned(),
    }
}

/// The group with its members and their tasks; null if there is none.
pub(super) async fn read_group(marathon: &Api, id: &str) -> Result<Value, Failure> {
    let embed = "embed=group.groups&embed=group.pods&embed=group.apps&embed=group.apps.tasks";
    match marathon.get(&format!("/v2/groups{id}?{embed}")).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(Value::Null),
        answer => answer,
    }
}

/// The name of the service that an app was made from.
pub(super) fn service_of(app: &Value) -> Option<&str> {
    app["labels"][COMPOSE_SERVICE].as_str()
}

fn has_docker_volume(app: &Value) -> bool {
    let mut parameters = items(&app["container"]["docker"]["parameters"]);
    parameters
        .any(|it| it["key"] == "mount" || it["key"] == "volume" && text(&it["value"]).contains(':'))
}
