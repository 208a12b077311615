//! The sockets that listen on a TCP port in a process's network, and whose they are. Blocks.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::process::Process;

/// The state in `/proc/net/tcp`, which lists these sockets first.
const LISTEN: &str = "0A";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Listener {
    /// Loopback, if it listens on all addresses.
    pub(super) address: SocketAddr,
    pub(super) is_on_all: bool,
    /// For a network without `::1`, if the socket may take IPv4 too, and no other one does.
    pub(super) fallback: Option<SocketAddr>,
    inode: u64,
}

/// Those for IPv4 first.
pub(super) fn on_port(process: &Process, port: u16) -> Vec<Listener> {
    let mut all = Vec::from_iter(in_network_of(process.pid).filter(|it| it.address.port() == port));
    if all.iter().all(|it| it.address.is_ipv6()) {
        for listener in all.iter_mut().filter(|it| it.is_on_all) {
            listener.fallback = Some((Ipv4Addr::LOCALHOST, port).into());
        }
    }
    all
}

/// Keeps those that the process has open, or one of its descendants or of its session.
pub(super) fn keep_own(listeners: &mut Vec<Listener>, process: &Process) {
    let own: HashSet<u64> = family_of(process.pid).into_iter().flat_map(sockets_of).collect();
    listeners.retain(|it| own.contains(&it.inode));
}

/// Whether the process itself listens on any TCP port.
pub fn listens(pid: i32) -> bool {
    let own: HashSet<u64> = sockets_of(pid).collect();
    !own.is_empty() && in_network_of(pid).any(|listener| own.contains(&listener.inode))
}

fn in_network_of(pid: i32) -> impl Iterator<Item = Listener> {
    let open = move |table| File::open(format!("/proc/{pid}/net/{table}"));
    ["tcp", "tcp6"].into_iter().flat_map(open).flat_map(|table| {
        BufReader::new(table).lines().skip(1).map_while(|line| parse(&line.ok()?))
    })
}

/// The inodes of the sockets that a process has open.
fn sockets_of(pid: i32) -> impl Iterator<Item = u64> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|entry| {
        let target = fs::read_link(entry.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

fn family_of(leader: i32) -> HashSet<i32> {
    let (mut children, mut waiting) = (HashMap::<i32, Vec<i32>>::new(), vec![leader]);
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    for pid in pids.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok()) {
        match parent_and_session(pid) {
            Some((_, session)) if session == leader => waiting.push(pid),
            Some((parent, _)) => children.entry(parent).or_default().push(pid),
            None => {}
        }
    }
    let mut family = HashSet::new();
    while let Some(pid) = waiting.pop() {
        family.insert(pid);
        waiting.extend(children.remove(&pid).unwrap_or_default());
    }
    family
}

fn parent_and_session(pid: i32) -> Option<(i32, i32)> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The program's name comes before, and may have any character.
    let fields = std::str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let mut fields = fields.split_whitespace();
    Some((fields.nth(1)?.parse().ok()?, fields.nth(1)?.parse().ok()?))
}

/// `None` if the socket doesn't listen.
fn parse(line: &str) -> Option<Listener> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else { return None };
    let (ip, port) = local.split_once(':')?;
    // Words of 32 bits in the host's byte order.
    let word = |index: usize| u32::from_str_radix(ip.get(index * 8..index * 8 + 8)?, 16).ok();
    let bytes = Vec::from_iter((0..4).map_while(word).flat_map(u32::to_ne_bytes));
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    let is_on_all = ip.is_unspecified();
    let ip = match ip {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    let address = SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?);
    Some(Listener { address, is_on_all, fallback: None, inode: inode.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_listener_is_found_with_its_address_and_belongs_only_to_its_process() {
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat exists");
        let [own, stranger] = [std::process::id(), other.id()]
            .map(|pid| Process::open(pid.cast_signed()).expect("it runs"));
        for (bound, found) in [("127.0.0.9", "127.0.0.9"), ("0.0.0.0", "127.0.0.1"), ("::", "::1")]
        {
            // The host may have no IPv6.
            let Ok(socket) = TcpListener::bind((bound, 0)) else { continue };
            let port = socket.local_addr().expect("it is bound").port();
            let address = SocketAddr::new(found.parse().expect("an address"), port);
            for (process, is_own) in [(&own, true), (&stranger, false)] {
                let mut listeners = on_port(process, port);
                assert!(listeners.iter().any(|it| it.address == address), "{listeners:?}");
                keep_own(&mut listeners, process);
                assert_eq!(listeners.iter().any(|it| it.address == address), is_own, "{bound}");
            }
        }
        other.wait().expect("it ends with its input");
    }
}
