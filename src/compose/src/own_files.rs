//! Whether what a service writes outside its volumes outlasts a restart, as it does under Docker Compose.
//!
//! A new service with one replica keeps its files. Several replicas can't have their data there, and
//! Swarm keeps nothing. A running service stays as it is, so that neither scaling nor an unchanged file restarts it.

use meros_proto::labels::KEEP_FILES;

use crate::defaults::Defaults;
use crate::implied_volumes::has_one_replica;
use crate::node::switch;
use crate::report::Checked;
use crate::service::Service;

const KEY: &str = "x-meros-keep-files";
const WITH_DOCKER: &str = "warning: on an agent with Docker, a service that restarts loses what it has written outside volumes";

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let Service { name, node, deployed, defaults, .. } = *service;
    let is_new = !deployed.has_app(name);
    let keeps = match node.parse_at(KEY, switch)? {
        Some(chosen) => chosen,
        None if is_new => defaults == Defaults::Compose && has_one_replica(node)?,
        None => deployed.keeping_files.contains(name),
    };
    if keeps {
        service.label(KEEP_FILES, "true");
    }
    let has_volume =
        service.draft.container.volumes.iter().any(|volume| volume.external.is_given());
    // Programs such as RabbitMQ keep their data under the host's name, which is otherwise new for each task.
    if keeps
        && has_volume
        && ["hostname", "network_mode", "uts"].iter().all(|it| node.get(it).is_none())
    {
        service.parameter("hostname", &format!("{:.63}", service.names.segment));
    }
    if keeps && is_new && deployed.has_docker {
        service.sources.choices.insert(KEY.to_owned(), WITH_DOCKER.to_owned());
    }
    Ok(())
}
