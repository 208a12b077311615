//! Volumes for the data of a service that names none: its image's `VOLUME`s, and the directories of known databases.
//!
//! Docker Compose hands a `VOLUME` to each new container of the service. Here an update would empty it. A service
//! keeps such a volume for as long as its file mounts nothing there.

use std::path::Path;

use crate::autoscale;
use crate::kind::Kind;
use crate::node::{Node, count};
use crate::report::Checked;
use crate::service::Service;
use crate::service_keys::{is_on_each_agent, name_and_tag};
use crate::volume_candidate::{Candidate, prefix};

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

pub(crate) fn has_one_replica(service: &Node) -> Checked<bool> {
    let replicas = service.get("deploy.replicas").or(service.get("scale"));
    Ok(replicas.map_or(Ok(1), |it| it.parse(count))? <= 1
        && !is_on_each_agent(service)
        && service.get(autoscale::KEY).is_none())
}

/// `targets` are where the service mounts something that has a source. Returns the paths that get a volume.
pub(crate) fn map(service: &mut Service<'_>, targets: Vec<String>) -> Checked<Vec<String>> {
    let Service { name, node, deployed, project, .. } = *service;
    let (prefix, own) = (prefix(project, name), targets.len());
    let names_order = node.get("deploy.update_config.order").is_some();
    let mut candidate = Candidate { service: name.to_owned(), prefix, targets, names_order };
    // A job only uses the image's client.
    if service.kind != Kind::App {
        return Ok(Vec::new());
    }
    for (volume, path) in &deployed.mounted_volumes {
        if volume.starts_with(&candidate.prefix) {
            candidate.add(&mut service.draft, path);
        }
    }
    let is_single = has_one_replica(node)?;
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
