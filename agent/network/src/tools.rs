//! The host's programs for packet rules: `nft`, and `conntrack` where it exists.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::order::BALANCED;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Flows {
    All,
    /// Those whose backend no load balancer has chosen. The others might get another one.
    Unbalanced,
}

/// Runs a script as one transaction.
///
/// # Errors
/// The program is missing, or the first line of its complaint.
pub fn run_nft(options: &[&str], script: &str) -> io::Result<()> {
    if script.is_empty() {
        return Ok(());
    }
    // From a pipe, nft would apply the beginning of a long script if this process were killed while writing.
    let input = File::from(memfd_create("meros-rules", MemfdFlags::CLOEXEC)?);
    input.write_all_at(script.as_bytes(), 0)?;
    let output = Command::new("nft").args(options).args(["-f", "-"]).stdin(input).output();
    let output = output.map_err(|error| io::Error::other(format!("run nft: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("nft: {}", complaint.lines().next().unwrap_or_default())))
}

/// Makes the kernel translate the UDP flows to a port anew: all of them, or those that went to a `backend`.
/// A flow otherwise keeps its destination for as long as its client sends.
pub fn forget_udp_flows(port: u16, backend: Option<SocketAddr>) {
    let backend =
        backend.map(|it| format!(" --reply-src {} --reply-port-src {}", it.ip(), it.port()));
    let flows = format!("--delete -p udp --orig-port-dst {port}{}", backend.unwrap_or_default());
    // Fails if there are none.
    succeeds(Command::new("conntrack").args(flows.split(' ')));
}

/// The same for the flows to a port of another host, whatever their clients asked for.
pub(crate) fn forget_udp_flows_to(target: SocketAddr, which: Flows) {
    let mut flows =
        format!("--delete -p udp --reply-src {} --reply-port-src {}", target.ip(), target.port());
    if which == Flows::Unbalanced {
        flows += &format!(" --mark 0/{BALANCED}");
    }
    succeeds(Command::new("conntrack").args(flows.split(' ')));
}

/// The same for the flows to a service's address: all of them, or those that went to a `member`.
pub(crate) fn forget_udp_flows_through(service: Ipv4Addr, member: Option<Ipv4Addr>) {
    let member = member.map(|it| format!(" --reply-src {it}")).unwrap_or_default();
    let flows = format!("--delete -p udp --orig-dst {service}{member}");
    succeeds(Command::new("conntrack").args(flows.split(' ')));
}

/// The addresses that UDP clients have asked for. Like the calls above, it reads the kernel's whole table.
pub(crate) fn udp_destinations() -> BTreeSet<Ipv4Addr> {
    let destination =
        |flow: &str| flow.split(' ').find_map(|it| it.strip_prefix("dst="))?.parse().ok();
    list_flows(&["-p", "udp"]).lines().filter_map(destination).collect()
}

/// A line for each tracked connection that passes the `filter`. Empty if the program fails.
pub(crate) fn list_flows(filter: &[&str]) -> String {
    let listed = Command::new("conntrack").arg("--dump").args(filter).stdin(Stdio::null()).output();
    String::from_utf8_lossy(&listed.map(|it| it.stdout).unwrap_or_default()).into_owned()
}

pub(crate) fn succeeds(command: &mut Command) -> bool {
    command.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

/// Hexadecimal digits that stand for a text in the name of a device, set or chain.
pub(crate) fn digest(text: &str, digits: usize) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    hex::encode(&hash.as_ref()[..digits / 2])
}
