//! A folder with only a Dockerfile. The first deployment creates an app, and later ones change only its image.

use meros_cli_apps::app::from_options::{self, Action};
use meros_cli_images::Tag;
use meros_cli_images::build::{Build, UNBUILT};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_cli_shared::output::terminal::escape;
use meros_draft::builds::image_name;
use meros_draft::domains::domain;
use meros_draft::json::{items, text};
use meros_proto::image_name::ImageName;
use meros_proto::labels::{IMAGE, KEEP_FILES};
use meros_sdk::http::StatusCode;
use serde_json::Value;

use super::Flags;

/// Of several exposed ports, a site is most likely at the first of these.
const WEB_PORTS: [u16; 5] = [80, 8080, 8000, 3000, 5000];

/// With one of these options, the user says where data is.
const CHOICES_OF_VOLUMES: [&str; 4] = ["-v", "--volume", "--mount", "--tmpfs"];
/// With one of these, the user wants instances on several hosts.
const CHOICES_OF_REPLICAS: [&str; 3] = ["--replicas", "--mode", "--autoscale"];

/// Returns the app's id.
pub(super) async fn deploy(mut flags: Flags) -> Result<String, Failure> {
    let cluster = &flags.change.cluster.clone();
    let recipe = std::mem::take(&mut flags.inputs).into_recipe(&flags.folder, flags.file.pop())?;
    let of_folder =
        || image_name(&recipe.context.file_name().unwrap_or_default().to_string_lossy());
    let id = namespace::new_app_id(&flags.project.project_name.clone().unwrap_or_else(of_folder));
    let id = format!("/{}", id.trim_start_matches('/'));
    let namespace = namespace_of(&cluster.master, &id).await?;
    let name = image_name(id.strip_prefix(&format!("/{namespace}/")).unwrap_or(&id));
    let tag = Tag { namespace, name, tag: "latest".to_owned() };
    let existing = existing_app(&cluster.marathon, &id).await?;
    let action = if existing.is_some() { Action::Update } else { Action::Create };
    from_options::check(action, &flags.app_options)?;
    let build = Build::prepare_candidate(cluster, tag, &recipe, &flags.options).await?;
    if flags.dry_run {
        build.check(cluster, &flags.batch.api()).await?;
        if action == Action::Create {
            // The image's port is known only after the build.
            let mut options = port_options(&flags, action, &WEB_PORTS, false)?;
            options.push(format!("--label={IMAGE}={}@{UNBUILT}", build.tag));
            options.extend(flags.app_options);
            from_options::preview((&id, &build.tag.to_string()), options, flags.change).await?;
        }
        build.unchanged().is_none().then(|| outln!("build {}", build.tag));
        outln!("{} {id}", if existing.is_some() { "update" } else { "create" });
        return Ok(id);
    }
    let digest = build.finish(cluster, &flags.batch.api()).await?;
    let (app, exposed) = (existing.unwrap_or_default(), build.exposed_ports(&digest).await?);
    let has_ports = items(&app["container"]["portMappings"]).next().is_some();
    if let Some((_, before)) = text(&app["labels"][IMAGE]).split_once('@')
        && !names_ports(&flags)
    {
        check_ports(&app, &build.exposed_ports(before).await?, &exposed)?;
    }
    let mut options = port_options(&flags, action, &exposed, has_ports)?;
    let is_new_and_single =
        action == Action::Create && !starts_with_any(&flags.app_options, &CHOICES_OF_REPLICAS);
    options.extend(is_new_and_single.then(|| format!("--label={KEEP_FILES}=true")));
    if is_new_and_single && !starts_with_any(&flags.app_options, &CHOICES_OF_VOLUMES) {
        for path in build.volumes(&digest).await? {
            let volume = format!("{}_{:.60}", build.tag.name, image_name(&path));
            errln!("the image's VOLUME {} becomes the volume {volume}", escape(&path));
            options.push(format!("--volume={volume}:{path}"));
        }
    }
    options.extend(flags.domain_rm.iter().map(|name| format!("--domain-rm={name}")));
    options.push(format!("--label={IMAGE}={}@{digest}", build.tag));
    options.extend(flags.app_options);
    // The tag moves only after a success, so the command waits for that.
    let change = flags.change.waiting_if(!build.is_released(&digest));
    from_options::deploy(action, (&id, &build.tag.to_string()), options, change).await?;
    build.release(&digest).await.map(|()| id)
}

/// Fails for one with an outside image: a folder that happens to be named `db` must not replace the database.
async fn existing_app(marathon: &str, id: &str) -> Result<Option<Value>, Failure> {
    let mut answer: Value = match Api::marathon(marathon).get(&format!("/v2/apps{id}")).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => return Ok(None),
        answer => answer?,
    };
    match ImageName::parse(text(&answer["app"]["container"]["docker"]["image"])).is_ok_and(|it| it.is_of_cluster()) {
        true => Ok(Some(answer["app"].take())),
        false => Err(Failure::new(format!("the app {id} exists, and has no image of this cluster"))
            .hint(format!("choose another name with --project-name, or use `meros build` and `meros app update {id} --image`"))),
    }
}

/// Refuses to replace a version that answers with one that listens elsewhere.
fn check_ports(app: &Value, exposed_before: &[u16], exposed: &[u16]) -> Result<(), Failure> {
    let is_used =
        |port: u16| items(&app["container"]["portMappings"]).any(|it| it["containerPort"] == port);
    let gone = exposed_before.iter().find(|it| is_used(**it) && !exposed.contains(it));
    match (gone, exposed.first()) {
        (Some(old), Some(new)) => Err(Failure::new(format!("the app is reached at port {old}, which the image no longer exposes"))
            .hint(format!("name the new port, with `--domain NAME:{new}` or `-- --publish-add mode=host,target={new}`"))),
        _ => Ok(()),
    }
}

fn names_ports(flags: &Flags) -> bool {
    flags.domain.iter().any(|it| domain(it).is_ok_and(|it| it.has_port()))
        || chooses_ports(&flags.app_options)
}

fn chooses_ports(options: &[String]) -> bool {
    starts_with_any(options, &["-p", "--publish", "--domain", "--network"])
}

fn starts_with_any(options: &[String], starts: &[&str]) -> bool {
    options.iter().any(|word| starts.iter().any(|it| word.starts_with(it)))
}

/// Domains lead to the image's port. Without any, a new app gets a port of each instance's host.
fn port_options(
    flags: &Flags,
    action: Action,
    exposed: &[u16],
    has_ports: bool,
) -> Result<Vec<String>, Failure> {
    let port = WEB_PORTS.iter().find(|it| exposed.contains(it)).or(exposed.first());
    let is_chosen = has_ports || chooses_ports(&flags.app_options);
    if flags.domain.is_empty() {
        let port = port.filter(|_| action == Action::Create && !is_chosen);
        return Ok(Vec::from_iter(port.map(|port| format!("--publish=mode=host,target={port}"))));
    }
    let option = |text: &String| {
        let parsed = domain(text).map_err(|why| Failure::new(format!("--domain {text}: {why}")))?;
        match port {
            _ if parsed.has_port() || is_chosen => Ok(format!("--domain={}", parsed.with_port())),
            Some(port) => Ok(format!("--domain={}:{port}", parsed.with_port())),
            None => Err(Failure::new("the image exposes no port for the domain")
                .hint(format!("add EXPOSE to the Dockerfile, or write --domain {text}:PORT"))),
        }
    };
    flags.domain.iter().map(option).collect()
}
