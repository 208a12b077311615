//! Starts and configures wireguard-go, by WireGuard's cross-platform protocol.
//!
//! The process outlives the agent. It ends when its device is deleted, and the device goes when it dies.

use std::fmt::Write as _;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::key::PublicKey;
use super::settings::{KEEPALIVE_SECONDS, PeerSettings, Setting, Status};

const SOCKETS: &str = "/var/run/wireguard";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// The sizes of a handshake's first message and of its response.
const BOTH_HANDSHAKE_MESSAGES_BYTES: u64 = 148 + 92;

pub(super) fn exists() -> bool {
    crate::tools::succeeds(Command::new("wireguard-go").arg("--version"))
}

/// The program makes the device and the socket, and then leaves a daemon behind.
pub(super) fn start(device: &str) -> io::Result<()> {
    let mut command = Command::new("wireguard-go");
    // With either variable, the daemon would keep our pipes.
    command.env_remove("LOG_LEVEL").env_remove("WG_PROCESS_FOREGROUND");
    command.arg(device).current_dir("/").process_group(0).stdin(Stdio::null());
    let output = command.output().map_err(|error| {
        io::Error::other(format!(
            "the kernel has no WireGuard, and wireguard-go can't be run ({error}); install one of them"
        ))
    })?;
    let said = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "wireguard-go: {}",
            said.lines().last().unwrap_or("failed")
        ))),
    }
}

pub(super) fn serves(device: &str) -> bool {
    connect(device).is_ok()
}

/// Calls `delete_device`, and waits for the end of its process if it has one.
pub(in crate::cluster) fn remove(
    device: &str,
    delete_device: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let connection = connect(device);
    delete_device()?;
    // That ends the process, too.
    let _ = std::fs::remove_file(socket(device));
    if let Ok(mut connection) = connection {
        let _ = connection.read_to_end(&mut Vec::new());
    }
    Ok(())
}

pub(super) fn set(device: &str, settings: &[Setting<'_>]) -> io::Result<()> {
    let mut request = "set=1\n".to_owned();
    for setting in settings {
        let _ = match setting {
            Setting::PrivateKey(key) => writeln!(request, "private_key={}", hex::encode(key)),
            Setting::Port(port) => writeln!(request, "listen_port={port}"),
            Setting::Peer(key, None) => {
                writeln!(request, "public_key={}\nremove=true", hex::encode(key))
            }
            Setting::Peer(key, Some(PeerSettings { endpoint, sources })) => write!(
                request,
                "public_key={}\nendpoint={endpoint}\nreplace_allowed_ips=true\n{}\
                 persistent_keepalive_interval={KEEPALIVE_SECONDS}\n",
                hex::encode(key),
                String::from_iter(sources.iter().map(|it| format!("allowed_ip={it}\n")))
            ),
        };
    }
    exchange(device, &request).map(drop)
}

pub(super) fn status(device: &str) -> io::Result<Status> {
    Ok(parse_status(exchange(device, "get=1\n")?.iter().map(String::as_str)))
}

fn parse_status<'a>(lines: impl Iterator<Item = &'a str>) -> Status {
    let (mut status, mut current) = (Status::default(), None);
    for line in lines {
        let peer = current.map(|key| status.peers.entry(key).or_default());
        match (line.split_once('=').unwrap_or_default(), peer) {
            (("listen_port", port), _) => status.port = port.parse().unwrap_or(0),
            (("public_key", key), _) => current = key_of(key),
            (("endpoint", endpoint), Some(peer)) => peer.endpoint = endpoint.parse().ok(),
            (("allowed_ip", net), Some(peer)) => peer.sources.extend(net.parse::<ipnet::Ipv4Net>()),
            (("last_handshake_time_sec", seconds), Some(peer)) => {
                peer.handshake_seconds = seconds.parse().unwrap_or(0);
            }
            (("rx_bytes", bytes), Some(peer)) => {
                peer.has_crossed_handshakes = bytes.parse() == Ok(BOTH_HANDSHAKE_MESSAGES_BYTES);
            }
            _ => {}
        }
    }
    status
}

/// Returns the lines of the answer before its `errno`.
fn exchange(device: &str, request: &str) -> io::Result<Vec<String>> {
    let talk = || {
        let mut connection = connect(device)?;
        connection.write_all(format!("{request}\n").as_bytes())?;
        let mut lines = Vec::new();
        for line in BufReader::new(connection).lines() {
            let line = line?;
            match line.strip_prefix("errno=").map(str::parse::<i32>) {
                None => lines.push(line),
                Some(Ok(0)) => return Ok(lines),
                Some(code) => return Err(io::Error::from_raw_os_error(code.unwrap_or(0).abs())),
            }
        }
        Err(io::Error::from(io::ErrorKind::UnexpectedEof))
    };
    talk().map_err(|error| io::Error::other(format!("configure wireguard-go: {error}")))
}

fn connect(device: &str) -> io::Result<UnixStream> {
    let connection = UnixStream::connect(socket(device))?;
    connection.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    connection.set_write_timeout(Some(ANSWER_TIMEOUT))?;
    Ok(connection)
}

fn socket(device: &str) -> PathBuf {
    PathBuf::from(format!("{SOCKETS}/{device}.sock"))
}

fn key_of(digits: &str) -> Option<PublicKey> {
    hex::decode(digits).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::parse_status;

    /// The figures are those of wireguard-go 0.0.20220316, three seconds after two hosts added each other at once.
    #[test]
    fn a_session_that_has_carried_nothing_since_crossed_handshakes_is_begun_again() {
        let needs_handshake = |seconds: u64, received: u64| {
            let key = "ab".repeat(32);
            let answer = format!(
                "public_key={key}\nlast_handshake_time_sec={seconds}\ntx_bytes=19152\nrx_bytes={received}"
            );
            parse_status(answer.lines()).peers[&[0xab; 32]].needs_handshake()
        };
        assert!(needs_handshake(1_799_069_234, 240));
        assert!(!needs_handshake(1_799_069_234, 19_124));
        // The host that began an ordinary handshake has received only the response.
        assert!(!needs_handshake(1_799_069_234, 92));
        assert!(needs_handshake(0, 148));
    }
}
