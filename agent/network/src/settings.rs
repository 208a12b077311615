//! Keeps the kernel settings on which a table's packets depend: IP forwarding, and those of our own devices.
//!
//! `sysctl --system` resets them, and udev applies its patterns to each new device. The kernel announces changes of
//! forwarding and `rp_filter`, and the address that a device gets with IPv6. It has no event for `route_localnet` and
//! `src_valid_mark`, so those are also read every [`PERIOD`].

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use netlink_packet_core::NetlinkBuffer;
use nix::libc;
use nix::sys::socket::SockProtocol;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};

use crate::devices;
use crate::netlink::messages;
use crate::table_guard::{PAUSE, subscribe};

const PERIOD: Duration = Duration::from_secs(10);
/// The bits of `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_IFADDR`.
const GROUPS: u32 = (1 << 23) | (1 << 8);
const DATAGRAM_BYTES: usize = 4 << 10;

/// A device's setting: its protocol, name and value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting(pub(crate) &'static str, pub(crate) &'static str, pub(crate) u8);

pub(crate) const FORWARDS: Setting = Setting("ipv4", "forwarding", 1);
/// For ports on 127.0.0.1.
pub(crate) const ROUTES_LOOPBACK: Setting = Setting("ipv4", "route_localnet", 1);

/// Names of devices, each with their settings. A `*` at the end stands for any rest.
pub(crate) type OfDevices = Vec<(String, &'static [Setting])>;

#[derive(Debug)]
pub(crate) struct Wanted {
    /// Brings the host's own settings back, if they have changed.
    pub(crate) restore_host: fn() -> io::Result<()>,
    pub(crate) of_devices: OfDevices,
}

/// Those of one table. `None` while that needs none. Clones are the same ones, and are locked during a repair.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings(Arc<Mutex<Option<Wanted>>>);

impl Settings {
    /// Sets them, and keeps them from now on. Blocks.
    pub(crate) fn keep(&self, wanted: Wanted) -> io::Result<()> {
        let mut kept = lock(&self.0);
        (wanted.restore_host)()?;
        set_devices(&wanted.of_devices, None)?;
        *kept = Some(wanted);
        Ok(())
    }

    /// Leaves them as they are from now on. Blocks.
    pub(crate) fn release(&self) {
        *lock(&self.0) = None;
    }

    /// Subscribes at once. The future repairs them until it is dropped.
    pub(crate) fn watch(self) -> Option<impl Future<Output = ()>> {
        let events = subscribe(SockProtocol::NetlinkRoute, GROUPS);
        let events = events.inspect_err(|error| debug!(%error, "not watching kernel settings"));
        events.ok().map(|events| self.follow(events))
    }

    async fn follow(self, events: UdpSocket) {
        let (mut next_reading, mut has_failed) = (Instant::now() + PERIOD, false);
        loop {
            let mut changed = None;
            if timeout_at(next_reading, events.readable()).await.is_ok() {
                // Another program may be about to write more, or to take back what it has written.
                sleep(PAUSE).await;
                changed = changed_devices(&events);
            }
            if Instant::now() >= next_reading {
                (changed, next_reading) = (None, Instant::now() + PERIOD);
            }
            if self.0.try_lock().is_ok_and(|kept| kept.is_none()) {
                continue;
            }
            let own = self.clone();
            // The outer error is a panic, which was printed.
            let repaired = spawn_blocking(move || own.repair(changed.as_ref())).await;
            let error = repaired.ok().and_then(Result::err);
            if let Some(error) = error.as_ref().filter(|_| !has_failed) {
                warn!(%error, "could not restore the kernel's settings for containers; trying again");
            }
            has_failed = error.is_some();
        }
    }

    /// `changed`: the indexes of the devices to look at. `None` means all.
    fn repair(&self, changed: Option<&BTreeSet<u32>>) -> io::Result<()> {
        let kept = lock(&self.0);
        let Some(Wanted { restore_host, of_devices }) = &*kept else { return Ok(()) };
        restore_host()?;
        match set_devices(of_devices, changed)? {
            0 => {}
            settings => info!(settings, "restored kernel settings of network devices"),
        }
        Ok(())
    }
}

/// Writes those that differ, and counts them. The device may be gone, and the kernel may lack IPv6.
pub(crate) fn set(device: &str, settings: &[Setting]) -> io::Result<usize> {
    let set_one = |Setting(protocol, name, value): &Setting| {
        let (path, value) =
            (format!("/proc/sys/net/{protocol}/conf/{device}/{name}"), value.to_string());
        let written = fs::read_to_string(&path).and_then(|found| match found.trim() == value {
            true => Ok(0),
            false => fs::write(&path, &value).map(|()| 1),
        });
        match written {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            written => written,
        }
    };
    settings.iter().map(set_one).sum()
}

fn set_devices(wanted: &OfDevices, only: Option<&BTreeSet<u32>>) -> io::Result<usize> {
    if wanted.is_empty() {
        return Ok(0);
    }
    let mut all = devices::all()?;
    all.retain(|(index, _)| only.is_none_or(|only| only.contains(index)));
    let set_device = |(_, name): &(u32, String)| {
        let found = wanted.iter().find(|(pattern, _)| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == pattern,
        });
        found.map_or(Ok(0), |(_, settings)| set(name, settings))
    };
    all.iter().map(set_device).sum()
}

/// Reads all waiting events. `None`: some were lost.
fn changed_devices(events: &UdpSocket) -> Option<BTreeSet<u32>> {
    let (mut datagram, mut changed, mut is_complete) = ([0; DATAGRAM_BYTES], BTreeSet::new(), true);
    loop {
        match events.try_recv(&mut datagram) {
            Ok(length) => changed.extend(messages(&datagram[..length]).filter_map(device_in)),
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => is_complete = false,
            Err(_) => return is_complete.then_some(changed),
        }
    }
}

/// The index is a field of `ifaddrmsg`, and the first attribute after `netconfmsg`.
fn device_in(message: &[u8]) -> Option<u32> {
    let message = NetlinkBuffer::new(message);
    let offset = match message.message_type() {
        libc::RTM_NEWADDR => 4,
        libc::RTM_NEWNETCONF => 8,
        _ => return None,
    };
    Some(u32::from_ne_bytes(*message.payload().get(offset..)?.first_chunk()?))
}
