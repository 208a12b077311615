//! Turns IP forwarding on without making the host a router. Everything here blocks.
//!
//! A host that forwarded before is left alone. Otherwise one nftables table, which all agents of the host
//! share, drops what neither comes from containers, nor is an answer, nor was translated.
//!
//! That Meros turned forwarding on is noted in the kernel's [`NOTE`]. Like the setting, and unlike a file or the
//! table, it lasts until the next boot.

use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::process::{Command, Stdio};

use tracing::{info, warn};

use crate::cluster::{self, DEVICES};
use crate::devices;
use crate::order::{ALLOWED, FORWARDED};
use crate::settings::{FORWARDS, OfDevices, Wanted};
use crate::table_guard::{Table, TableGuard};
use crate::tools::run_nft;

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
const DEVICE_SETTINGS: &str = "/proc/sys/net/ipv4/conf";
/// A number without a meaning to the kernel. Ours is [`OURS`] plus the highest index of a device at the time.
const NOTE: &str = "/proc/sys/net/ipv4/conf/lo/tag";
const OURS: u32 = 0x4d00_0000;
const INDEX_MASK: u32 = 0x00ff_ffff;
const TABLE: &str = "ip meros_forwarding";
/// How the host's ends begin of the links that CNI's `ptp`, and Calico, put into no bridge.
const CNI_LINKS: [&str; 2] = ["veth", "cali"];
/// How the bridges of Meros, Docker, Podman, CNI, libvirt, LXC, LXD and Incus begin.
const GUEST_BRIDGES: [&str; 8] =
    ["meros", "docker", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr"];

/// Call it after creating a table that needs forwarding. The table's guard keeps it on until the table is removed.
///
/// # Errors
/// It is off, and can't be changed or guarded.
pub fn keep_forwarding(table: &Table) -> io::Result<()> {
    keep_forwarding_with(table, Vec::new(), None)
}

/// The same with the settings of the table's devices. The `uplink` is kept forwarding only behind our table, since
/// the host's own setting may be what keeps it from being a router.
pub(crate) fn keep_forwarding_with(
    table: &Table,
    mut of_devices: OfDevices,
    uplink: Option<String>,
) -> io::Result<()> {
    turn_on()?;
    if let Some(uplink) = uplink.filter(|_| noted().is_some()) {
        of_devices.push((uplink, &[FORWARDS]));
    }
    let restore_host = || if is_on(FORWARDING) { Ok(()) } else { turn_on() };
    table.settings.keep(Wanted { restore_host, of_devices })
}

/// Says what is wrong if the host's `uplink` passes nothing on to containers.
pub(crate) fn problem_of_uplink(uplink: &str) -> Option<String> {
    let is_off = fs::read(format!("{DEVICE_SETTINGS}/{uplink}/forwarding"))
        .is_ok_and(|it| it.starts_with(b"0"));
    is_off.then(|| {
        format!(
            "Forwarding is off on {uplink}, so containers get nothing that arrives there. \
             Run `sysctl net/ipv4/conf/{uplink}/forwarding=1`, and correct /etc/sysctl.d."
        )
    })
}

/// Writes only if it is off, since the setting is read-only in many containers.
fn turn_on() -> io::Result<()> {
    let _turn = take_turn()?;
    let (is_on, devices) = (is_on(FORWARDING), devices::all()?);
    // Our own devices always forward.
    let forwards = |(_, name): &(u32, String)| {
        !name.starts_with("meros")
            && !name.starts_with(DEVICES)
            && self::is_on(&format!("{DEVICE_SETTINGS}/{name}/forwarding"))
    };
    let newest = match noted() {
        None if is_on => return Ok(()),
        None if devices.iter().any(forwards) => return fs::write(FORWARDING, "1"),
        // Also if another program has turned it off: the bridges that have come since stay those of guests.
        Some(newest) => newest,
        None => devices.iter().map(|(index, _)| *index).max().unwrap_or(0).min(INDEX_MASK),
    };
    // An older agent may have written the one that exists.
    write_table(&devices, newest)?;
    if !is_on {
        fs::write(NOTE, (OURS | newest).to_string())?;
        fs::write(FORWARDING, "1")?;
        info!(table = TABLE, "turned IP forwarding on, only for containers and published ports");
    }
    Ok(())
}

/// Restores the table for as long as forwarding is on because of Meros.
pub fn guard_forwarding() -> TableGuard {
    let restore = || {
        let _turn = take_turn()?;
        match noted().filter(|_| is_on(FORWARDING) && !table().is_intact()) {
            Some(newest) => write_table(&devices::all()?, newest),
            None => Ok(()),
        }
    };
    table().guard(move || {
        if let Err(error) = restore() {
            warn!(%error, "could not restore the rules that keep this host from being a router");
        }
    })
}

/// Call it after removing such a table. Turns forwarding off again if Meros turned it on, unless another
/// agent, or a program that has come since, may rely on it.
pub fn release_forwarding() {
    let (Ok(_turn), Some(newest), Ok(devices)) = (take_turn(), noted(), devices::all()) else {
        return;
    };
    let may_rely =
        |(index, name): &(u32, String)| is_for_guests(name) || (*index > newest && !is_veth(name));
    if devices.iter().any(may_rely) || may_have_other_tables() {
        return;
    }
    if fs::write(FORWARDING, "0").and_then(|()| fs::write(NOTE, "0")).is_ok() {
        // Somebody may have flushed it.
        table().remove();
    }
}

/// Rules with this verdict for packets of this host's containers and of the cluster network's members.
/// A device that has the agent's address `here` leads to other hosts.
pub fn for_containers(here: IpAddr, verdict: &str) -> String {
    let own = devices::with_address(here).and_then(|device| quoted(&device));
    let others = own.map(|it| format!(" iifname != {it}")).unwrap_or_default();
    let links = CNI_LINKS.map(|start| format!("iifname \"{start}*\"{others} {verdict}\n")).concat();
    format!("meta iifkind \"bridge\"{others} {verdict}\n{links}iifname \"{DEVICES}*\" {verdict}")
}

/// Any agent of the host may have written it, and a saved copy is as good.
fn table() -> Table {
    Table::new(TABLE.to_owned(), "forwarded")
}

/// Devices up to the index `newest` may lead to other hosts. A bridge that is created later is taken for one of guests.
fn write_table(devices: &[(u32, String)], newest: u32) -> io::Result<()> {
    let older = devices.iter().filter(|(index, _)| *index <= newest).map(|(_, name)| &**name);
    let closed = older.filter(|name| !is_for_guests(name) && !is_veth(name));
    let closed = Vec::from_iter(closed.filter_map(quoted));
    let pairs = Vec::from_iter(closed.iter().map(|name| format!("{name} . {name}"))).join(", ");
    let closed = closed.join(", ");
    // With br_netfilter, frames that only cross a bridge pass this hook, too. The table of each of our bridges
    // decides who reaches its containers.
    let script = format!(
        "add table {TABLE}
        delete table {TABLE}
        table {TABLE} {{
            chain forwarded {{
                type filter hook forward priority {FORWARDED}; policy drop
                ct state established,related accept
                ct status dnat accept
                meta mark & {ALLOWED} != 0 accept
                meta iifkind \"bridge\" iifname != {{ {closed} }} accept
                meta iifkind \"bridge\" iifname . oifname {{ {pairs} }} accept
                oifname \"meros*\" accept
            }}
        }}\n"
    );
    run_nft(&[], &script)
}

/// `None` if nft can't read the name.
fn quoted(device: &str) -> Option<String> {
    (!device.contains(['"', '\\', '*'])).then(|| format!("\"{device}\""))
}

fn is_for_guests(device: &str) -> bool {
    GUEST_BRIDGES.iter().any(|start| device.starts_with(start))
        || devices::is_docker_network(device)
}

/// The host's end of a container's link. It stays for a moment after its container.
fn is_veth(device: &str) -> bool {
    device.starts_with("veth")
}

fn may_have_other_tables() -> bool {
    let listed = Command::new("nft").args(["list", "tables"]).stdin(Stdio::null()).output();
    !listed.is_ok_and(|it| {
        let tables = String::from_utf8_lossy(&it.stdout);
        it.status.success()
            && !tables.contains("meros_services")
            && !tables.contains(cluster::TABLE)
    })
}

fn noted() -> Option<u32> {
    let number: u32 = fs::read_to_string(NOTE).ok()?.trim().parse().ok()?;
    (number & !INDEX_MASK == OURS).then_some(number & INDEX_MASK)
}

fn is_on(setting: &str) -> bool {
    fs::read(setting).is_ok_and(|value| value.starts_with(b"1"))
}

/// Agents of one host take turns until the file is dropped.
fn take_turn() -> io::Result<File> {
    let namespace = File::open("/proc/thread-self/ns/net")?;
    namespace.lock()?;
    Ok(namespace)
}
