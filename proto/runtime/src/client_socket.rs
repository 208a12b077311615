//! Finds the other end of a TCP connection on this host, to learn who has made it. Blocks briefly.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::process_tree;

/// The kernel lists sockets in pieces, and may leave one out while others close.
const ATTEMPTS: usize = 2;

/// A socket that some process still has open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientSocket {
    /// The user who has created it.
    pub uid: u32,
    inode: u64,
}

impl ClientSocket {
    /// The socket from `client` to `server` in the network namespace of the process `pid`.
    pub fn find(pid: i32, client: SocketAddr, server: SocketAddr) -> Option<Self> {
        let wanted = [client, server].map(canonical);
        let port = format!(":{:04X} ", client.port());
        // Java connects to IPv4 addresses with IPv6 sockets.
        ["tcp", "tcp6"].repeat(ATTEMPTS).into_iter().find_map(|table| {
            let file = File::open(format!("/proc/{pid}/net/{table}")).ok()?;
            let rows = BufReader::new(file).lines().map_while(Result::ok);
            rows.filter(|row| row.contains(&port)).find_map(|row| Self::of_row(&row, wanted))
        })
    }

    fn of_row(row: &str, wanted: [SocketAddr; 2]) -> Option<Self> {
        let columns = Vec::from_iter(row.split_whitespace());
        let [_, local, remote, _, _, _, _, uid, _, inode, ..] = columns[..] else { return None };
        if [parse_address(local)?, parse_address(remote)?] != wanted {
            return None;
        }
        // A socket that was closed has no inode, and is shown as root's.
        Some(Self { uid: uid.parse().ok()?, inode: inode.parse().ok().filter(|it| *it != 0)? })
    }

    /// Whether the process `root` or one of its descendants has it open.
    pub fn is_held_in_tree(self, root: i32) -> bool {
        let name = format!("socket:[{}]", self.inode);
        process_tree::processes(root).any(|pid| {
            let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
            files.any(|file| fs::read_link(file.path()).is_ok_and(|it| it == Path::new(&name)))
        })
    }

    /// Whether that tree has a process of the socket's user whose open files the caller may not list.
    pub fn may_be_hidden_in_tree(self, root: i32) -> bool {
        process_tree::processes(root).any(|pid| {
            let files = fs::read_dir(format!("/proc/{pid}/fd"));
            files.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
                && fs::metadata(format!("/proc/{pid}")).is_ok_and(|it| it.uid() == self.uid)
        })
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The kernel prints an address as words of 32 bits in the processor's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (digits, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..digits.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(digits.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(short) => IpAddr::from(short),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(canonical(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?)))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_connection_belongs_to_the_process_that_has_it_open() {
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (server, own) = (listener.local_addr().unwrap(), std::process::id().cast_signed());
        let _stream = TcpStream::connect(server).unwrap();
        let (_accepted, client) = listener.accept().unwrap();

        let socket = ClientSocket::find(own, client, server).unwrap();
        assert_eq!(socket.uid, rustix::process::geteuid().as_raw());
        assert!(socket.is_held_in_tree(own));
        assert!(!socket.is_held_in_tree(other.id().cast_signed()));
        assert_eq!(ClientSocket::find(own, SocketAddr::new(client.ip(), 1), server), None);
        other.wait().unwrap();
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn a_closed_socket_belongs_to_nobody_and_mapped_addresses_are_ipv4() {
        let wanted = ["127.0.0.1:40000", "10.0.0.1:5051"].map(|it| it.parse().unwrap());
        let read = |prefix: &str, uid: u32, inode: u64| {
            let ends = format!("{prefix}0100007F:9C40 {prefix}0100000A:13BB");
            ClientSocket::of_row(&format!(" 0: {ends} 01 0:0 00:0 0 {uid} 0 {inode} 1"), wanted)
        };
        assert_eq!(read("", 7, 9), Some(ClientSocket { uid: 7, inode: 9 }));
        assert_eq!(read("0000000000000000FFFF0000", 7, 9), read("", 7, 9));
        assert_eq!(read("", 0, 0), None);
    }
}
