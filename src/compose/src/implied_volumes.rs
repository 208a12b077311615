//! Volumes for the data of a service that names none: its image's `VOLUME`s, and the directories of known databases.
//!
//! Docker Compose hands a `VOLUME` to each new container of the service. Here an update would empty it. A service
//! keeps such a volume for as long as its file mounts nothing there.

use std::path::Path;

use meros_draft::Draft;
use meros_draft::builds::image_name;
use meros_draft::named_volumes;
use meros_proto::labels::COMPOSE_SERVICE;

use crate::autoscale;
use crate::kind::Kind;
use crate::node::{Node, count};
use crate::project::Project;
use crate::report::Checked;
use crate::service::Service;
use crate::stack::Stack;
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
    let has =
        |part| service.text_at("image").is_ok_and(|it| it.is_some_and(|it| it.contains(part)));
    match name {
        _ if has("bitnami") => None,
        "postgres" | "postgis" | "pgvector" if is_before_18 => Some("/var/lib/postgresql/data"),
        "postgres" | "postgis" | "pgvector" => Some("/var/lib/postgresql"),
        "mysql" | "mariadb" => Some("/var/lib/mysql"),
        "mongo" | "mongodb-community-server" => Some("/data/db"),
        "elasticsearch" => Some("/usr/share/elasticsearch/data"),
        "opensearch" => Some("/usr/share/opensearch/data"),
        "azure-sql-edge" => Some("/var/opt/mssql"),
        "server" if has("mssql/") => Some("/var/opt/mssql"),
        _ => None,
    }
}

/// The names of a service's volumes begin so, and end with their paths.
pub(crate) fn prefix(project: &Project, service: &str) -> String {
    format!("{:.40}_service_{:.30}_", project.name, image_name(service))
}

/// A service that can have such volumes.
#[derive(Debug)]
pub(crate) struct Candidate {
    service: String,
    prefix: String,
    /// Where its file mounts something.
    targets: Vec<String>,
}

impl Candidate {
    /// Returns a notice, unless the path has a mount already.
    fn add(&mut self, app: &mut Draft, path: &str) -> Option<String> {
        let path = path.trim_end_matches('/');
        if !path.starts_with('/') || self.targets.iter().any(|it| Path::new(path).starts_with(it)) {
            return None;
        }
        let volume = format!("{}{:.48}", self.prefix, image_name(path));
        let reference = named_volumes::reference(&volume, None, [], false).ok()?;
        let place = app.option("/container").unwrap_or_default();
        named_volumes::add(app, &reference, path, (false, false), &place);
        self.targets.push(path.to_owned());
        Some(format!("{} names no volume for {path}, and gets the volume {volume}", self.service))
    }
}

/// `targets` are where the service mounts something that has a source. Returns the paths that get a volume.
pub(crate) fn map(service: &mut Service<'_>, targets: Vec<String>) -> Checked<Vec<String>> {
    let Service { name, node, deployed, project, .. } = *service;
    let (prefix, own) = (prefix(project, name), targets.len());
    let mut candidate = Candidate { service: name.to_owned(), prefix, targets };
    // A job only uses the image's client.
    if service.kind != Kind::App {
        return Ok(Vec::new());
    }
    for (volume, path) in &deployed.mounted_volumes {
        if volume.starts_with(&candidate.prefix) {
            candidate.add(&mut service.draft, path);
        }
    }
    let replicas = node.get("deploy.replicas").or(node.get("scale"));
    let is_single = replicas.map_or(Ok(1), |it| it.parse(count))? <= 1
        && !is_on_each_agent(node)
        && node.get(autoscale::KEY).is_none();
    // A running one keeps the files that it has.
    let is_new = deployed.sends_folders && deployed.has_volumes && !deployed.has_app(name);
    let has_part =
        |directory: &&str| candidate.targets.iter().any(|it| Path::new(it).starts_with(directory));
    if let Some(directory) = data_directory(node).filter(|it| is_new && is_single && !has_part(it))
    {
        let notice = candidate.add(&mut service.draft, directory);
        service.sources.choices.extend(notice.map(|it| (candidate.prefix.clone(), it)));
    }
    let added = candidate.targets[own..].to_vec();
    if is_new && is_single {
        service.sources.candidates.push(candidate);
    }
    Ok(added)
}

impl Stack {
    /// Gives the new services with `image` a volume at each of its `paths`. Returns a notice for each.
    pub fn keep_image_volumes(&mut self, image: &str, paths: &[String]) -> Vec<String> {
        let mut notices = Vec::new();
        for app in self.apps.iter_mut().filter(|it| it.get("container")["docker"]["image"] == image)
        {
            let mut all = self.candidates.iter_mut();
            if let Some(candidate) = all.find(|it| app.get("labels")[COMPOSE_SERVICE] == it.service)
            {
                notices.extend(paths.iter().filter_map(|path| candidate.add(app, path)));
            }
        }
        notices
    }
}
