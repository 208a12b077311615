//! The host's programs for packet rules: `nft`, and `iptables` and `conntrack` where they exist.
//! Everything here blocks.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use crate::forwarding::{release_forwarding, turn_forwarding_on};

/// The bit of the connection mark that balanced connections have.
pub(super) const MARK: &str = "0x2000";

/// Runs a script as one transaction.
///
/// # Errors
/// The program is missing, or the first line of its complaint.
pub fn run_nft(options: &[&str], script: &str) -> io::Result<()> {
    if script.is_empty() {
        return Ok(());
    }
    let mut command = Command::new("nft");
    let started = command
        .args(options)
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut nft = started.map_err(|error| io::Error::other(format!("run nft: {error}")))?;
    let mut input = nft.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    // It may fill the pipe with errors before it has read a long script.
    let (written, output) = std::thread::scope(|scope| {
        let writing = scope.spawn(move || input.write_all(script.as_bytes()));
        let output = nft.wait_with_output();
        (writing.join().unwrap_or(Ok(())), output)
    });
    let output = output?;
    if output.status.success() {
        return written;
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("nft: {}", complaint.lines().next().unwrap_or_default())))
}

/// Lets balanced connections pass the host. Docker drops all other forwarded packets in a table of
/// iptables, which no rule in ours can overrule.
pub(super) fn allow_forwarding(table: &str) -> io::Result<()> {
    if !forwarding_rule("--check", table) {
        forwarding_rule("--insert", table);
    }
    turn_forwarding_on()
}

/// Undoes [`allow_forwarding`], once the table is gone.
pub(super) fn revoke_forwarding(table: &str) {
    forwarding_rule("--delete", table);
    release_forwarding();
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

fn forwarding_rule(verb: &str, table: &str) -> bool {
    let rule = format!(
        "--wait 5 {verb} FORWARD -m connmark --mark {MARK}/{MARK} -j ACCEPT -m comment --comment"
    );
    succeeds(Command::new("iptables").args(rule.split(' ')).arg(table))
}

fn succeeds(command: &mut Command) -> bool {
    command.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}
