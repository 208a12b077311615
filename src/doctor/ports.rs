//! Checks that the roles' ports are free, and that the kernel doesn't use those of tasks for outgoing connections.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;

use super::Finding;

const ROLES: [(u16, &str); 4] = [
    (5050, "the master"),
    (5051, "the agent"),
    (8080, "Marathon"),
    (meros_batch::PORT, "the batch framework"),
];
/// An agent's default.
const OFFERED: RangeInclusive<u16> = 31_000..=32_000;
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

pub(super) fn check(further: &[u16]) -> Vec<Finding> {
    let error_of = |port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).err();
    let of_roles = ROLES.into_iter().filter_map(|(port, role)| {
        let error = error_of(port).filter(|_| !is_used_by_meros(port))?;
        Some(Finding::Problem(format!(
            "{role} can't listen on port {port} ({error}): stop the program that `ss -ltnp` shows, or set --port"
        )))
    });
    let of_apps = further.iter().filter_map(|port| {
        let cause = match OFFERED.contains(port) {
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
    let mut findings = Vec::from_iter(of_roles.chain(of_apps).chain(overlap(&range)));
    if findings.is_empty() {
        findings.push(Finding::Fine("no other program has 4400, 5050, 5051 or 8080".to_owned()));
    }
    findings
}

fn overlap(range: &str) -> Option<Finding> {
    let mut ends = range.split_whitespace().map(str::parse::<u16>);
    let (first, last) = (ends.next()?.ok()?, ends.next()?.ok()?);
    (first <= *OFFERED.end() && last >= *OFFERED.start()).then(|| {
        Finding::Warning(format!(
            "outgoing connections use the ports {first}-{last}, and may take one that a task is given: run `sudo \
             sysctl net.ipv4.ip_local_port_range='32768 60999'`"
        ))
    })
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
