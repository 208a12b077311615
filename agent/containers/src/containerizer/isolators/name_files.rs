//! The host name, `/etc/hosts` and `/etc/resolv.conf`. The containers of a pod share them.
//!
//! A container's name server is that of its options or its CNI plugins, or else the agent's, or
//! else the host's. In `add-host`, `host-gateway` is the host's address on the container's bridge,
//! or 127.0.0.1 without a bridge.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_images::small_file;
use meros_launcher::setup::{Missing, MountSource, SetupStep};
use meros_proto::ids::ContainerId;

use super::isolator::{Container, Isolator, Plan, c_text};
use crate::containerizer::request::Network;
use crate::names::search_domains_in;

const FILES: [&str; 3] = ["hostname", "hosts", "resolv.conf"];
/// The servers behind systemd's resolver on the host's loopback.
const UPSTREAM_RESOLVER: &str = "/run/systemd/resolve/resolv.conf";

#[derive(Debug)]
pub(super) struct NameFiles;

impl Isolator for NameFiles {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let request = container.request;
        let hostname = own_hostname(container);
        match hostname {
            Some(name) => {
                plan.create_namespace(libc::CLONE_NEWUTS);
                plan.setup.steps.push(SetupStep::Hostname(c_text(name)?));
            }
            None => plan.share_namespaces(container, libc::CLONE_NEWUTS),
        }
        if let Some(name) = &request.domain_name {
            plan.create_namespace(libc::CLONE_NEWUTS);
            plan.setup.steps.push(SetupStep::DomainName(c_text(name)?));
        }
        plan.state.name_files = container.parent.and_then(|(_, parent)| parent.name_files.clone());
        let server = name_server(container, plan);
        let changes_hosts = hostname.is_some()
            || !request.hosts.is_empty()
            || request.network != Network::Inherited;
        let mut directory = plan.state.name_files.clone();
        // Docker's containers may write to all three. Mesos's get the host's read-only.
        let has_all = changes_hosts || request.is_docker || directory.is_some();
        if changes_hosts || server.is_some() || !request.resolver.is_empty() {
            write(container, plan, hostname, server, has_all)
                .map_err(|error| format!("write its /etc/hosts and resolv.conf: {error}"))?;
            directory = Some(container.directory.to_owned());
            plan.state.name_files.clone_from(&directory);
        }
        let has_image = plan.state.has_image;
        for name in FILES {
            let target = Path::new("/etc").join(name);
            let own = own_file(directory.as_deref(), name);
            if own.is_none() && !has_image {
                continue;
            }
            let source = own.as_ref().unwrap_or(&target);
            let mount = plan.mount(MountSource::Own(c_text(source)?), &c_text(&target)?);
            mount.read_only = own.is_none();
            if !has_image || (own.is_none() && !target.exists()) {
                mount.missing_target = Missing::Skip;
            }
        }
        Ok(())
    }
}

/// What the container's processes see. Blocks.
pub(crate) fn hostname_of(container: &Container<'_>) -> String {
    let own = own_hostname(container).filter(|_| container.spec.exec().is_none());
    let of_parent = || {
        let (_, parent) = container.parent.filter(|(_, it)| it.has(libc::CLONE_NEWUTS))?;
        let file = own_file(parent.name_files.as_deref(), "hostname")?;
        Some(small_file::read(&file).ok()?.lines().next()?.replace('\0', ""))
    };
    let of_host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    own.map(str::to_owned).or_else(of_parent).unwrap_or_else(of_host)
}

fn own_hostname<'a>(container: &Container<'a>) -> Option<&'a str> {
    let request = container.request;
    let needs_one = request.network != Network::Inherited && !request.shares_hostname;
    request.hostname.as_deref().or(needs_one.then(|| default_hostname(&container.spec.container)))
}

/// Of a container with a network of its own.
pub fn default_hostname(container: &ContainerId) -> &str {
    let id = container.as_str().rsplit('.').next().unwrap_or_default();
    &id[..id.len().min(63)]
}

fn own_file(directory: Option<&Path>, name: &str) -> Option<PathBuf> {
    Some(directory?.join(name)).filter(|file| file.exists())
}

/// The agent's DNS server, unless the container names its own or has its parent's.
fn name_server(container: &Container<'_>, plan: &Plan) -> Option<Ipv4Addr> {
    let has_own = container.request.resolver.iter().any(|(keyword, _)| *keyword == "nameserver");
    let server = match plan.state.has(libc::CLONE_NEWNET) {
        true => plan.name_server,
        false if plan.state.name_files.is_some() && !plan.state.has_image => None,
        false => container.config.resolver.on_loopback(plan.state.has_image),
    };
    server.filter(|_| !has_own && !container.spec.search_domains.is_empty())
}

fn write(
    container: &Container<'_>,
    plan: &Plan,
    hostname: Option<&str>,
    server: Option<Ipv4Addr>,
    has_all: bool,
) -> io::Result<()> {
    let is_own = |name: &str| has_all || name == "resolv.conf";
    let inherited = |name| {
        let of_parent = own_file(plan.state.name_files.as_deref(), name);
        small_file::read(&of_parent.unwrap_or_else(|| Path::new("/etc").join(name))).ok()
    };
    let [mut name, mut hosts, mut resolver] = FILES
        .map(|name| Some(name).filter(|it| is_own(it)).and_then(inherited).unwrap_or_default());
    if container.request.network != Network::Inherited {
        hosts = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback".to_owned();
        resolver = reachable(&resolver);
        if !resolver.contains("nameserver") {
            resolver = fs::read_to_string(UPSTREAM_RESOLVER).map_or(resolver, |it| reachable(&it));
        }
    }
    hosts.push('\n');
    if let Some(hostname) = hostname {
        name = format!("{hostname}\n");
        let full = container.request.domain_name.as_ref().map(|it| format!("{hostname}.{it} "));
        let address = plan.state.address.unwrap_or(Ipv4Addr::LOCALHOST);
        hosts += &format!("{address} {}{name}", full.unwrap_or_default());
    }
    let gateway = plan.gateway.unwrap_or(Ipv4Addr::LOCALHOST).into();
    let added = container.request.hosts.iter();
    hosts.extend(added.map(|(address, name)| format!("{} {name}\n", address.unwrap_or(gateway))));
    let mut wanted = container.request.resolver.clone();
    if let Some(server) = server {
        let has_own = wanted.iter().any(|(keyword, _)| *keyword == "search");
        let ours = &container.spec.search_domains;
        let inherited =
            search_domains_in(&resolver).filter(|it| !has_own && !ours.iter().any(|own| own == it));
        wanted.extend(
            ours.iter().map(String::as_str).chain(inherited).map(|it| ("search", it.to_owned())),
        );
        wanted.push(("nameserver", server.to_string()));
    }
    fs::create_dir_all(container.directory)?;
    let files = FILES.into_iter().zip([name, hosts, replace(&resolver, &wanted)]);
    for (file, text) in files.filter(|(name, _)| is_own(name)) {
        let mut file = fs::File::create(container.directory.join(file))?;
        file.write_all(text.as_bytes())?;
        file.set_permissions(fs::Permissions::from_mode(0o644))?;
        container.user.id_offset.map_or(Ok(()), |id| fchown(file, Some(id), Some(id)))?;
    }
    Ok(())
}

/// Without the servers that a bridged container can't reach.
fn reachable(resolver: &str) -> String {
    let is_kept = |line: &&str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["nameserver", server, ..] => {
            server.parse().is_ok_and(|it: IpAddr| it.is_ipv4() && !it.is_loopback())
        }
        _ => !line.starts_with(['#', ';']),
    };
    resolver.lines().filter(is_kept).flat_map(|line| [line, "\n"]).collect()
}

fn replace(resolver: &str, wanted: &[(&str, String)]) -> String {
    let kept = resolver
        .lines()
        .filter(|line| !wanted.iter().any(|(keyword, _)| line.starts_with(keyword)));
    let mut text: String = kept.flat_map(|line| [line, "\n"]).collect();
    for (keyword, separator) in [("nameserver", "\nnameserver "), ("search", " "), ("options", " ")]
    {
        let values: Vec<&str> =
            wanted.iter().filter(|it| it.0 == keyword).map(|it| &*it.1).collect();
        if !values.is_empty() {
            text += &format!("{keyword} {}\n", values.join(separator));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_on_loopback_are_left_out_and_options_replace_their_lines() {
        let host =
            reachable("# nameserver\nnameserver 127.0.0.53\nnameserver 192.0.2.9\nsearch old");
        let wanted = [("search", "a".to_owned()), ("search", "b".to_owned())];
        assert_eq!(replace(&host, &wanted), "nameserver 192.0.2.9\nsearch a b\n");
    }
}
