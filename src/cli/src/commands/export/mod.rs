//! `meros export`: prints what the cluster has as files for `meros apply`.
//!
//! Invariant: applying the output changes nothing. The frameworks' previews confirm each short form.

mod defaults;

use meros_api::previews::Preview;
use meros_api::workload::Labels;
use meros_cli_images::build::CACHE_VOLUME;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::found::members_of;
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::Kind as AppKind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::format::yaml;
use meros_cli_shared::output::raw;
use meros_cli_shared::output::warnings::warn;
use meros_draft::json::text;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::secret::Config;
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Kind, Object, Spec};
use meros_proto::labels::COMPOSE_SERVICE;
use meros_sdk::http::StatusCode;
use serde_json::{Map, Value, json};

use super::apply::{kinds, set};
use super::compose::values::PROJECT;

/// These begin a document.
const NAMES: [&str; 4] = ["kind", "name", "namespace", "id"];

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Only these kinds, such as apps, jobs or networks. Apps include pods
    #[arg(value_name = "KIND", value_parser = kind, value_delimiter = ',')]
    kinds: Vec<&'static str>,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
}

fn kind(typed: &str) -> Result<&'static str, String> {
    match typed.trim_end_matches('s') {
        "app" | "pod" => Ok("app"),
        "job" => Ok("job"),
        _ => kinds::find(typed).map(|it| it.name),
    }
}

/// Prints nothing unless all was read, since `--prune` would remove what a part lacks.
pub(crate) async fn run(Flags { kinds: wanted, cluster, batch }: Flags) -> Result<(), Failure> {
    let is_wanted = |name| wanted.is_empty() || wanted.contains(&name);
    let only = namespace::chosen().or(Credential::namespace());
    let mut documents = Vec::new();
    for kind in kinds::IN_ORDER.into_iter().filter(|it| is_wanted(it.name)) {
        if kind.is_namespaced || only.is_none() || !wanted.is_empty() {
            documents.extend(objects(&cluster.master, kind, only).await?);
        }
    }
    let hinted =
        |it: Failure| it.hint("in a cluster without that framework, name the kinds to export");
    if is_wanted("app") {
        documents.extend(apps(&Api::marathon(&cluster.marathon)).await.map_err(hinted)?);
    }
    if is_wanted("job") {
        let namespaces = Objects::new(&cluster.master, Namespace::KIND, None).all().await?;
        for mut job in jobs(&batch.api()).await.map_err(hinted)? {
            // Otherwise it would be put into the current namespace of the user who applies it.
            if namespaces
                .iter()
                .all(|it| it.key.name != meros_namespaces::of_name(text(&job["id"])))
            {
                job["namespace"] = DEFAULT_NAMESPACE.into();
            }
            documents.push(job);
        }
    }
    raw::print(String::from_iter(documents.into_iter().map(document)).as_bytes())
}

async fn objects(master: &str, kind: Kind, only: Option<&str>) -> Result<Vec<Value>, Failure> {
    let mut documents = Vec::new();
    let all = match Objects::new(master, kind, only.map(str::to_owned)).all().await {
        // Masters of Mesos have no objects.
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Vec::new(),
        all => all?,
    };
    for mut object in all.into_iter().filter(|it| !is_derived(it)) {
        if kind.name == Config::KIND.name {
            object = Objects::beside(master, kind, &object.key).get(&object.key.name).await?;
        }
        let spec = defaults::shorten_spec(kind, kinds::spec_of(&object));
        let Object { key, labels, .. } = object;
        let mut fields = Map::from_iter(
            [
                ("kind", json!(key.kind)),
                ("name", json!(key.name)),
                ("namespace", json!(key.namespace)),
                ("labels", json!(labels)),
                ("spec", spec),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        fields.retain(|_, value| *value != json!({}) && *value != "");
        documents.push(fields.into());
    }
    Ok(documents)
}

/// Whether an app, a Compose project, a build or `meros apply` keeps it.
fn is_derived(object: &Object) -> bool {
    !text(&object.spec["owner"]).is_empty()
        || object.key.kind == Volume::KIND.name && object.key.name == CACHE_VOLUME
        || [PROJECT, set::LABEL].iter().any(|it| object.labels.contains_key(*it))
}

async fn apps(marathon: &Api) -> Result<Vec<Value>, Failure> {
    let mut documents = Vec::new();
    for found in members_of(&marathon.get("/v2/groups").await?) {
        if is_exported(&found.id, found.workload()?.labels(), '/') {
            let path =
                if found.kind == AppKind::Pod { "/v2/preview/pods" } else { "/v2/preview/apps" };
            documents
                .push(shortest(marathon, path, defaults::forms_of_app(found.definition)).await?);
        }
    }
    Ok(documents)
}

async fn jobs(batch: &Api) -> Result<Vec<Value>, Failure> {
    let mut documents = Vec::new();
    // A job of `meros job run` without a name deletes itself.
    for WithJson { typed, json: job } in jobs::beginning_with(batch, "").await? {
        if typed.delete_after_seconds.is_given() {
            continue;
        }
        match (is_exported(&typed.id, &typed.labels, '.'), typed.api.as_str()) {
            (false, _) => {}
            (true, "native") => documents
                .push(shortest(batch, "/v1/batch/preview", defaults::forms_of_job(job)).await?),
            (true, api) => {
                warn(&format!("{} is left out: it is a job of the API {api}", typed.id));
            }
        }
    }
    Ok(documents)
}

/// `separator` stands between a project and a service in its id.
fn is_exported(id: &str, labels: &Labels, separator: char) -> bool {
    let is_service = labels.contains_key(COMPOSE_SERVICE);
    if is_service && namespace::lists(id) {
        let project = id.rsplit_once(separator).unwrap_or_default().0.replace('.', "/");
        warn(&format!(
            "the project {} is left out: apply its Compose file",
            project.trim_start_matches('/')
        ));
    }
    !is_service && namespace::lists(id)
}

/// The first of `forms` that would change nothing. The last one is complete, and also serves a viewer, who gets no preview.
async fn shortest(api: &Api, path: &str, mut forms: Vec<Value>) -> Result<Value, Failure> {
    forms.dedup();
    let complete = forms.pop().unwrap_or_default();
    for form in forms {
        match api.post(path, Some(&form)).await {
            Ok(Preview { changes }) if changes.is_empty() => return Ok(form),
            Err(failure) if !failure.is_answer() => return Err(failure),
            _ => {}
        }
    }
    Ok(complete)
}

fn document(value: Value) -> String {
    let Value::Object(mut fields) = value else { return String::new() };
    let names = NAMES.map(|name| fields.remove_entry(name)).into_iter().flatten();
    let entries = names.chain(fields).map(|(name, value)| yaml(&json!({name: value})));
    format!("---\n{}", String::from_iter(entries))
}
