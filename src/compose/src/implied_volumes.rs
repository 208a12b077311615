//! A volume for a database whose service names none.
//!
//! Docker Compose hands an image's `VOLUME` to each new container of the service. Here an update would empty it.

use std::path::Path;

use meros_draft::builds::image_name;
use meros_draft::named_volumes;

use crate::node::{Node, count};
use crate::project::Project;
use crate::report::Checked;
use crate::service::Service;
use crate::storage::is_on_each_agent;

/// The last part of a service's image, and its tag.
pub(crate) fn name_and_tag(service: &Node) -> (&str, &str) {
    let image = service.text_at("image").ok().flatten().unwrap_or_default();
    let last = image.split('@').next().and_then(|it| it.rsplit('/').next()).unwrap_or_default();
    last.split_once(':').unwrap_or((last, ""))
}

fn data_directory(service: &Node) -> Option<&'static str> {
    let (name, tag) = name_and_tag(service);
    let major = tag.trim_start_matches("pg").split(|it: char| !it.is_ascii_digit()).next();
    let is_before_18 = major.and_then(|it| it.parse::<u32>().ok()).is_some_and(|it| it < 18);
    let is_bitnami =
        service.text_at("image").is_ok_and(|it| it.is_some_and(|it| it.contains("bitnami")));
    match name {
        _ if is_bitnami => None,
        "postgres" | "postgis" | "pgvector" if is_before_18 => Some("/var/lib/postgresql/data"),
        "postgres" | "postgis" | "pgvector" => Some("/var/lib/postgresql"),
        "mysql" | "mariadb" => Some("/var/lib/mysql"),
        "mongo" => Some("/data/db"),
        _ => None,
    }
}

fn volume_name(project: &Project, service: &str) -> String {
    format!("{}_service_{:.80}", project.name, image_name(service))
}

/// Those that `services`, or all, may have got.
pub(crate) fn volume_names(project: &Project, services: &[String]) -> Vec<String> {
    let all = project.root.entries_at("services").unwrap_or_default().iter();
    let meant = all.filter(|it| services.is_empty() || services.contains(&it.0));
    meant
        .filter(|it| data_directory(&it.1).is_some())
        .map(|it| volume_name(project, &it.0))
        .collect()
}

/// `targets` are where the service mounts something that has a source. Returns the target of the volume, if it gets one.
pub(crate) fn map<'a>(
    service: &mut Service<'_>,
    mut targets: impl Iterator<Item = &'a str>,
) -> Checked<Option<&'static str>> {
    let Service { name, node, deployed, project, .. } = *service;
    let Some(directory) = data_directory(node) else { return Ok(None) };
    let volume = volume_name(project, name);
    let replicas = node.get("deploy.replicas").or(node.get("scale"));
    let is_single = replicas.map_or(Ok(1), |it| it.parse(count))? <= 1 && !is_on_each_agent(node);
    // A running one keeps the files that it has. A job only uses the image's client.
    let is_wanted = deployed.volumes.contains(&volume)
        || deployed.sends_folders && deployed.has_volumes && !deployed.has_app(name) && is_single;
    let overlaps =
        |it: &str| Path::new(directory).starts_with(it) || Path::new(it).starts_with(directory);
    if !is_wanted || service.kind != crate::Kind::App || targets.any(overlaps) {
        return Ok(None);
    }
    if !deployed.volumes.contains(&volume) {
        let notice =
            format!("{name} names no volume for {directory}, and gets the volume {volume}");
        service.sources.choices.insert(volume.clone(), notice);
    }
    let reference = named_volumes::reference(&volume, None, [], false);
    let reference = reference.map_err(|why| node.message(why))?;
    named_volumes::add(&mut service.draft, &reference, directory, (false, false), &node.place());
    Ok(Some(directory))
}
