//! Checks that the roles' ports are free, and that the kernel doesn't use those of tasks for outgoing connections.

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;

use super::Finding;
use crate::setup::Ports;

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

pub(super) fn check(own: &Ports, further: &[u16]) -> Vec<Finding> {
    let error_of = |port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).err();
    let of_roles = own.of_roles.iter().filter_map(|(port, role)| {
        let error = error_of(*port).filter(|_| !is_used_by_meros(*port))?;
        Some(Finding::Problem(format!(
            "{role} can't listen on port {port} ({error}): stop the program that `ss -ltnp` shows, or set --port"
        )))
    });
    let of_gateway = own.of_gateway.iter().filter_map(|port| {
        error_of(*port)
            .filter(|it| it.kind() == ErrorKind::AddrInUse && !is_used_by_meros(*port))?;
        Some(Finding::Warning(format!(
            "a gateway can serve no route on port {port}: stop the program that `ss -ltnp` shows"
        )))
    });
    let of_apps = further.iter().filter_map(|port| {
        let cause = match own.of_tasks.iter().any(|it| it.contains(port)) {
            true => {
                "agents offer it to frameworks, unless --resources names other ports".to_owned()
            }
            false => error_of(*port)?.to_string(),
        };
        Some(Finding::Problem(format!(
            "port {port} can't be published ({cause}): choose another one"
        )))
    });
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let mut findings = Vec::from_iter(
        of_roles.chain(of_gateway).chain(of_apps).chain(overlap(&range, &own.of_tasks)),
    );
    if findings.is_empty() {
        let all = Vec::from_iter(own.of_roles.iter().map(|it| it.0.to_string()));
        findings.push(Finding::Fine(format!("no other program has {}", all.join(", "))));
    }
    findings
}

fn overlap(range: &str, offered: &[RangeInclusive<u16>]) -> Option<Finding> {
    let mut ends = range.split_whitespace().map(str::parse::<u16>);
    let (first, last) = (ends.next()?.ok()?, ends.next()?.ok()?);
    let shared = offered.iter().filter(|it| first <= *it.end() && last >= *it.start());
    let remedy = match *shared.map(RangeInclusive::end).max()? < 32_768 {
        true => "run `sudo sysctl net.ipv4.ip_local_port_range='32768 60999'`",
        false => "name other ports in --resources",
    };
    Some(Finding::Warning(format!(
        "outgoing connections use the ports {first}-{last}, and may take one that a task is given: {remedy}"
    )))
}

/// Of another user's process, only the owner is visible and not the sockets.
fn is_used_by_meros(port: u16) -> bool {
    let tables =
        ["tcp", "tcp6"].map(|it| fs::read_to_string(format!("/proc/net/{it}")).unwrap_or_default());
    let listeners = Vec::from_iter(tables.iter().flat_map(|it| it.lines()).filter_map(|line| {
        let [_, address, _, state, _, _, _, uid, _, inode, ..] =
            Vec::from_iter(line.split_whitespace())[..]
        else {
            return None;
        };
        let is_it = state == LISTEN && address.ends_with(&format!(":{port:04X}"));
        is_it.then(|| (uid.parse::<u32>().ok(), format!("socket:[{inode}]")))
    }));
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|it| it.path());
    let mut ours =
        processes.filter(|it| fs::read(it.join("comm")).is_ok_and(|it| it == b"meros\n"));
    ours.any(|process| match fs::read_dir(process.join("fd")) {
        Ok(open) => open.flatten().filter_map(|it| fs::read_link(it.path()).ok()).any(|target| {
            listeners.iter().any(|(_, socket)| target.as_os_str() == socket.as_str())
        }),
        Err(_) => process
            .metadata()
            .is_ok_and(|it| listeners.iter().any(|(uid, _)| *uid == Some(it.uid()))),
    })
}
