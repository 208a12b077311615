//! A folder with only a Dockerfile. The first deployment creates an app, and later ones change only its image.

use meros_api::workload::App;
use meros_cli_apps::app::from_options::{Options, Preset};
use meros_cli_images::Tag;
use meros_cli_images::build::{Build, UNBUILT};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_cli_shared::output::terminal::escape;
use meros_draft::builds::image_name;
use meros_draft::domains::{Domain, domain};
use meros_draft::mounts::Mount;
use meros_draft::ports::Published;
use meros_proto::image_name::ImageName;
use meros_proto::labels::{IMAGE, KEEP_FILES};
use meros_sdk::http::StatusCode;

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
    let options = Options::parse(&flags.app_options, existing.is_some())?;
    let removed_domains = domains("--domain-rm", &flags.domain_rm)?;
    let mut preset =
        Preset { id: id.clone(), image: tag.to_string(), removed_domains, ..Preset::default() };
    let build = Build::prepare_candidate(cluster, tag, &recipe, &flags.options).await?;
    if flags.dry_run {
        build.check(cluster, &flags.batch.api()).await?;
        if existing.is_none() {
            // The image's port is known only after the build.
            lead_to_port(&mut preset, &flags, None, &WEB_PORTS)?;
            preset.labels.push((IMAGE, format!("{}@{UNBUILT}", build.tag)));
            options.preview(preset, flags.change).await?;
        }
        build.unchanged().is_none().then(|| outln!("build {}", build.tag));
        outln!("{} {id}", if existing.is_some() { "update" } else { "create" });
        return Ok(id);
    }
    let digest = build.finish(cluster, &flags.batch.api()).await?;
    let exposed = build.exposed_ports(&digest).await?;
    if let Some(app) = existing.as_ref().filter(|_| !names_ports(&flags))
        && let Some((_, before)) = app.labels.of(IMAGE).and_then(|image| image.split_once('@'))
    {
        check_ports(app, &build.exposed_ports(before).await?, &exposed)?;
    }
    lead_to_port(&mut preset, &flags, existing.as_ref(), &exposed)?;
    let is_new_and_single =
        existing.is_none() && !starts_with_any(&flags.app_options, &CHOICES_OF_REPLICAS);
    preset.labels.extend(is_new_and_single.then(|| (KEEP_FILES, true.to_string())));
    if is_new_and_single && !starts_with_any(&flags.app_options, &CHOICES_OF_VOLUMES) {
        for path in build.volumes(&digest).await? {
            let volume = format!("{}_{:.60}", build.tag.name, image_name(&path));
            errln!("the image's VOLUME {} becomes the volume {volume}", escape(&path));
            preset.volumes.push(Mount::of_volume(&volume, &path).map_err(Failure::new)?);
        }
    }
    preset.labels.push((IMAGE, format!("{}@{digest}", build.tag)));
    // The tag moves only after a success, so the command waits for that.
    let change = flags.change.waiting_if(!build.is_released(&digest));
    options.deploy(preset, change).await?;
    build.release(&digest).await.map(|()| id)
}

/// Fails for one with an outside image: a folder that happens to be named `db` must not replace the database.
async fn existing_app(marathon: &str, id: &str) -> Result<Option<App>, Failure> {
    let app = match marathon::app(&Api::marathon(marathon), id).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => return Ok(None),
        answer => answer?,
    };
    match ImageName::parse(&app.container.docker.image).is_ok_and(|it| it.is_of_cluster()) {
        true => Ok(Some(app)),
        false => Err(Failure::new(format!("the app {id} exists, and has no image of this cluster"))
            .hint(format!("choose another name with --project-name, or use `meros build` and `meros app update {id} --image`"))),
    }
}

/// Refuses to replace a version that answers with one that listens elsewhere.
fn check_ports(app: &App, exposed_before: &[u16], exposed: &[u16]) -> Result<(), Failure> {
    let is_used =
        |port: u16| app.container.port_mappings.iter().any(|it| *it.container_port == port);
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
fn lead_to_port(
    preset: &mut Preset,
    flags: &Flags,
    existing: Option<&App>,
    exposed: &[u16],
) -> Result<(), Failure> {
    let port = WEB_PORTS.iter().find(|it| exposed.contains(it)).or(exposed.first()).copied();
    let is_chosen = existing.is_some_and(|app| !app.container.port_mappings.is_empty())
        || chooses_ports(&flags.app_options);
    if flags.domain.is_empty() && existing.is_none() && !is_chosen {
        preset.published = port.map(Published::on_own_agent);
    }
    for domain in domains("--domain", &flags.domain)? {
        preset.domains.push(match port {
            _ if domain.has_port() || is_chosen => domain,
            Some(port) => domain.at_port(port),
            None => {
                let hint = format!(
                    "add EXPOSE to the Dockerfile, or write --domain {}:PORT",
                    domain.with_port()
                );
                return Err(Failure::new("the image exposes no port for the domain").hint(hint));
            }
        });
    }
    Ok(())
}

fn domains(option: &str, values: &[String]) -> Result<Vec<Domain>, Failure> {
    let parse = |text| domain(text).map_err(|why| Failure::new(format!("{option} {text}: {why}")));
    values.iter().flat_map(|value| value.split(',')).map(parse).collect()
}
