//! Notices that another program has removed or replaced one of our nftables tables, as a firewall's reload does.
//!
//! The kernel announces each rule that is added or deleted. One chain that always has rules stands for its table.
//! Our own changes are announced as well, so the table is read before anything is restored: it must have rules,
//! and the handle that the kernel gave it when we wrote it. A saved copy that is loaded gets another one.

use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::sync::lock;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, socket,
};
use serde_json::Value;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use crate::settings::Settings;
use crate::{Opening, run_nft};

/// The bit of `NFNLGRP_NFTABLES`.
const GROUP: u32 = 1 << 6;
/// `NFT_MSG_NEWRULE`, `NFT_MSG_DELRULE` and `NFT_MSG_DESTROYRULE` of `NFNL_SUBSYS_NFTABLES`.
const RULE_CHANGED: [u16; 3] = [0x0a06, 0x0a08, 0x0a1c];
const RULE_TABLE: u16 = 1;
const RULE_CHAIN: u16 = 2;
/// `nlmsghdr` and `nfgenmsg`.
const HEADER_BYTES: usize = 20;
const DATAGRAM_BYTES: usize = 16 << 10;
/// After each restoration, in case the other program restores its own version too.
pub(crate) const PAUSE: Duration = Duration::from_millis(200);

/// One of our tables. Clones are the same one.
#[derive(Debug, Clone)]
pub struct Table {
    /// With its family, such as `ip meros_forwarding`.
    name: String,
    /// It has rules whenever the table is intact.
    chain: &'static str,
    /// `None` until it is written, and where nft has no JSON. Is locked while nft runs.
    handle: Arc<Mutex<Option<u64>>>,
    /// What its packets need of the host's firewall.
    opening: Option<Opening>,
    /// What they need of the kernel. Only a table with an opening has packets that are forwarded.
    pub(crate) settings: Settings,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Dropping it ends the watch.
#[derive(Debug)]
pub struct TableGuard {
    _watching: Vec<AbortOnDropHandle<()>>,
}

impl TableGuard {
    pub(crate) fn of(tasks: impl IntoIterator<Item = JoinHandle<()>>) -> Self {
        Self { _watching: tasks.into_iter().map(AbortOnDropHandle::new).collect() }
    }
}

impl Table {
    pub fn new(name: String, chain: &'static str) -> Self {
        Self { name, chain, handle: Arc::default(), opening: None, settings: Settings::default() }
    }

    /// Its guard also restores the opening, between [`Self::open_firewall`] and [`Self::close_firewall`].
    pub fn with_opening(self, opening: Opening) -> Self {
        Self { opening: Some(opening), ..self }
    }

    /// Blocks.
    pub fn open_firewall(&self) {
        self.opening.iter().for_each(Opening::open);
    }

    /// Blocks.
    pub fn close_firewall(&self) {
        self.opening.iter().for_each(Opening::close);
    }

    /// Runs a script that may create the table. Blocks.
    ///
    /// # Errors
    /// As [`run_nft`].
    pub fn write(&self, script: &str) -> io::Result<()> {
        let mut handle = lock(&self.handle);
        run_nft(&[], script)?;
        *handle = self.read_handle().or(*handle);
        Ok(())
    }

    /// Blocks. There may be none.
    pub fn remove(&self) -> bool {
        self.settings.release();
        run_nft(&[], &format!("delete table {}\n", self.name)).is_ok()
    }

    /// Blocks.
    pub fn is_intact(&self) -> bool {
        let handle = lock(&self.handle);
        self.has_rules() && (handle.is_none() || self.read_handle() == *handle)
    }

    fn read_handle(&self) -> Option<u64> {
        let mut nft = Command::new("nft");
        let listed = nft.args(["--json", "list", "tables"]).stdin(Stdio::null()).output().ok()?;
        let (listed, (family, name)) =
            (serde_json::from_slice::<Value>(&listed.stdout).ok()?, self.name.split_once(' ')?);
        let mut tables = listed["nftables"].as_array()?.iter().map(|it| &it["table"]);
        tables.find(|it| it["family"] == family && it["name"] == name)?["handle"].as_u64()
    }

    fn has_rules(&self) -> bool {
        let mut nft = Command::new("nft");
        nft.args(["--terse", "list", "chain"]).args(self.name.split(' ')).arg(self.chain);
        let is_rule = |line: &str| {
            !["table", "chain", "type", "}"]
                .contains(&line.split_whitespace().next().unwrap_or("}"))
        };
        let listed = nft.stdin(Stdio::null()).output();
        listed.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).lines().any(is_rule))
    }

    /// Calls `restore`, which may block, whenever the table is no longer intact. That includes the owner's own
    /// removal of it. Does nothing without the right to change rules.
    pub fn guard(self, restore: impl Fn() + Send + Sync + 'static) -> TableGuard {
        let events = || {
            let events = subscribe(SockProtocol::NetlinkNetFilter, GROUP);
            events.inspect_err(|error| debug!(%error, "not watching nftables")).ok()
        };
        let opening = self.opening.clone();
        let tasks = [
            opening.as_ref().and_then(|_| self.settings.clone().watch()).map(spawn),
            opening.and_then(|opening| Some(spawn(watch_firewalls(events()?, opening)))),
            events().map(|events| spawn(self.watch(events, restore))),
        ];
        TableGuard::of(tasks.into_iter().flatten())
    }

    async fn watch(self, events: UdpSocket, restore: impl Fn() + Send + Sync + 'static) {
        let (shared, mut datagram) = (Arc::new((self, restore)), vec![0; DATAGRAM_BYTES]);
        loop {
            let may_be_lost = match events.recv(&mut datagram).await {
                Ok(length) => shared.0.is_named_in(&datagram[..length]),
                // A large change has overrun the socket.
                Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => true,
                Err(_) => return,
            };
            if may_be_lost {
                // The check covers these too, and an overrun socket takes nothing new until it is empty.
                while recv(events.as_raw_fd(), &mut datagram, MsgFlags::empty()).is_ok() {}
                let shared = Arc::clone(&shared);
                // An error is a panic, which was printed.
                let restored =
                    spawn_blocking(move || (!shared.0.is_intact()).then(&shared.1)).await;
                if matches!(restored, Ok(Some(()))) {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Whether the kernel's messages announce a change of the chain.
    fn is_named_in(&self, datagram: &[u8]) -> bool {
        let table = self.name.rsplit(' ').next().unwrap_or_default();
        let length = |it: &[u8]| Some(u32::from_ne_bytes(*it.first_chunk()?) as usize);
        let has = |message: &[u8], kind: u16, text: &str| {
            let attributes = message.get(HEADER_BYTES..).unwrap_or_default();
            parts(attributes, |it| number_at(it, 0).map(usize::from)).any(|it| {
                number_at(it, 2) == Some(kind)
                    && it[4..].strip_suffix(&[0]) == Some(text.as_bytes())
            })
        };
        parts(datagram, length).any(|message| {
            number_at(message, 4).is_some_and(|kind| RULE_CHANGED.contains(&kind))
                && has(message, RULE_TABLE, table)
                && has(message, RULE_CHAIN, self.chain)
        })
    }
}

/// Restores an opening after iptables or firewalld has changed a chain that could drop its packets.
async fn watch_firewalls(events: UdpSocket, opening: Opening) {
    let iptables = ["FORWARD", "INPUT"].map(|chain| Table::new("ip filter".to_owned(), chain));
    let firewalld = Table::new("inet firewalld".to_owned(), "filter_FORWARD");
    let mut datagram = vec![0; DATAGRAM_BYTES];
    // `None` if it concerns no firewall, otherwise whether it concerns firewalld.
    let read = |received: io::Result<usize>, datagram: &[u8]| match received {
        Ok(length) if firewalld.is_named_in(&datagram[..length]) => Ok(Some(true)),
        Ok(length) => {
            Ok(iptables.iter().any(|it| it.is_named_in(&datagram[..length])).then_some(false))
        }
        Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => Ok(Some(true)),
        Err(error) => Err(error),
    };
    while let Ok(change) = read(events.recv(&mut datagram).await, &datagram) {
        let Some(mut is_of_firewalld) = change else { continue };
        // A firewall loads its rules in many steps.
        tokio::time::sleep(PAUSE).await;
        let next = |datagram: &mut [u8]| recv(events.as_raw_fd(), datagram, MsgFlags::empty());
        while let Ok(change) = read(next(&mut datagram).map_err(io::Error::from), &datagram) {
            is_of_firewalld |= change == Some(true);
        }
        let opening = opening.clone();
        // An error is a panic, which was printed.
        let _ = spawn_blocking(move || opening.restore(is_of_firewalld)).await;
    }
}

/// tokio has no type for netlink, but reads any socket of datagrams as this one.
pub(crate) fn subscribe(protocol: SockProtocol, groups: u32) -> io::Result<UdpSocket> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let events = socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?;
    bind(events.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    UdpSocket::from_std(events.into())
}

/// Messages and attributes both begin with their length, and are padded to four bytes.
fn parts(mut rest: &[u8], length: impl Fn(&[u8]) -> Option<usize>) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let part = rest.get(..length(rest).filter(|it| *it >= 4)?)?;
        rest = rest.get(part.len().next_multiple_of(4)..).unwrap_or_default();
        Some(part)
    })
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}
