//! How a task finds others by name.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Once;

use meros_agent_services::Resolver;
use meros_proto::v1;
use meros_proto::v1::container_info::DockerInfo;
use meros_proto::v1::container_info::docker_info::Network;
use meros_services::{labels, names};
use tracing::info;

/// The domains in which a task looks up short names.
pub fn search_domains(task: &v1::TaskInfo, framework: &v1::FrameworkInfo) -> Vec<String> {
    let name = task.discovery.as_ref().map(|discovery| discovery.name());
    // Only a discovery name says which group a task is in.
    let name = name.filter(|it| !it.is_empty()).unwrap_or("task");
    let given = task.labels.iter().flat_map(|it| &it.labels).find(|it| it.key() == labels::SEARCH);
    let groups = given.and_then(|it| labels::groups(it.value()).ok()).unwrap_or_default();
    names::search_domains(name, &groups, framework.name())
}

/// Puts this host's virtual addresses into the variables of links. A name that has none yet stays.
pub fn resolve_links(command: &mut v1::CommandInfo, resolver: &Resolver) {
    let Some(v1::Environment { variables }) = command.environment.as_mut() else { return };
    let mut replacements = HashMap::new();
    for variable in variables.iter() {
        if let Some(port) = variable.name().strip_suffix("_ADDR")
            && let Some((alias, _)) = port.rsplit_once("_PORT_")
            && let Some(address) = resolver.virtual_address(&format!("{}.", variable.value()))
        {
            // `ALIAS_PORT` repeats the first port.
            for name in [variable.name().to_owned(), port.to_owned(), format!("{alias}_PORT")] {
                replacements.entry(name).or_insert_with(|| (variable.value().to_owned(), address));
            }
        }
    }
    for variable in variables {
        if let Some((service, address)) = replacements.get(variable.name()) {
            variable.value = Some(variable.value().replace(service, &address.to_string()));
        }
    }
}

/// Gives a Docker container the agent's DNS server, unless it names its own server or network. Blocks.
pub fn with_resolver(
    mut info: v1::ContainerInfo,
    resolver: &Resolver,
    domains: &[String],
) -> v1::ContainerInfo {
    let is_own = |parameter: &v1::Parameter| ["dns", "network", "net"].contains(&parameter.key());
    let Some(docker) = info.docker.as_mut().filter(|it| !it.parameters.iter().any(is_own)) else {
        return info;
    };
    let server = match docker.network() {
        Network::Host => resolver.on_loopback(true),
        Network::Bridge | Network::User => resolver.on_docker_bridge().or_else(say_no_bridge),
        Network::None => None,
    };
    if let Some(server) = server {
        add_resolver(docker, server, domains);
    }
    info
}

/// Blocks.
pub fn add_resolver(docker: &mut DockerInfo, server: Ipv4Addr, domains: &[String]) {
    // Docker drops the host's search domains once it is given any.
    let has_own = docker.parameters.iter().any(|parameter| parameter.key() == "dns-search");
    let of_host =
        std::fs::read_to_string("/etc/resolv.conf").ok().filter(|_| !has_own).unwrap_or_default();
    let search = domains.iter().map(String::as_str).chain(search_domains_in(&of_host));
    let added = search.map(|it| ("dns-search", it.to_owned())).chain([("dns", server.to_string())]);
    docker.parameters.extend(
        added.map(|(key, value)| v1::Parameter { key: Some(key.into()), value: Some(value) }),
    );
}

fn say_no_bridge() -> Option<Ipv4Addr> {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        info!("Docker's bridged containers can't look up services: no DNS server runs on the device --docker-bridge");
    });
    None
}

/// The search domains in the text of a `resolv.conf`.
pub fn search_domains_in(configuration: &str) -> impl Iterator<Item = &str> {
    let last = configuration
        .lines()
        .rev()
        .find_map(|it| it.strip_prefix("search").or(it.strip_prefix("domain")));
    last.into_iter().flat_map(str::split_whitespace).filter(|domain| *domain != ".")
}
