//! Notices that another program has changed what is ours, and runs timers. It has a thread of its own.

use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use ipnet::Ipv4Net;
use meros_networks::overlap;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use netlink_packet_core::{NetlinkBuffer, NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage as Message;
use nix::libc;
use nix::sys::socket::SockProtocol;
use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::routing::{HOSTS_TABLE, MEMBERS_TABLE, Rule, gateway_in};
use super::wireguard::WireGuard;
use crate::netlink::{Link, MAIN_TABLE, Netlink, Route, messages};
use crate::table_guard::{PAUSE, subscribe};
use crate::{Table, TableGuard};

const GROUPS: i32 =
    libc::RTMGRP_LINK | libc::RTMGRP_IPV4_IFADDR | libc::RTMGRP_IPV4_ROUTE | libc::RTMGRP_IPV4_RULE;
const DATAGRAM_BYTES: usize = 64 << 10;
const HANDSHAKE_TICK: Duration = Duration::from_millis(50);

pub(super) type OnLoss = Arc<dyn Fn() + Send + Sync>;

/// Dropping it ends its thread.
pub(super) struct Guard {
    runtime: Handle,
    on_loss: OnLoss,
    expected: Arc<Mutex<Expected>>,
    retry: Option<AbortOnDropHandle<()>>,
    handshakes: Option<AbortOnDropHandle<()>>,
    probing: Option<AbortOnDropHandle<()>>,
    _table: TableGuard,
    _running: oneshot::Sender<()>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Expected {
    /// As assigned. Without any, nothing is ours.
    pub(super) pools: Vec<Ipv4Net>,
    pub(super) tunnel: Option<Link>,
    /// The device whose MTU the tunnel follows.
    pub(super) uplink: Option<Link>,
}

impl Guard {
    /// What is changed through the sockets with the ports `own` is no loss.
    pub(super) fn start(table: Table, own: [u32; 2], on_loss: OnLoss) -> io::Result<Self> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let (_running, stopped) = oneshot::channel::<()>();
        std::thread::Builder::new().name("network-guard".to_owned()).spawn(move || {
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = sender.send(Ok(runtime.handle().clone()));
                    let _ = runtime.block_on(stopped);
                }
                Err(error) => _ = sender.send(Err(error)),
            }
        })?;
        let runtime: Handle = receiver.recv().map_err(io::Error::other)??;
        let expected = Arc::<Mutex<Expected>>::default();
        let entered = runtime.enter();
        let events = subscribe(SockProtocol::NetlinkRoute, GROUPS.unsigned_abs())?;
        let watcher = Watcher { expected: Arc::clone(&expected), own, netlink: Netlink::open()? };
        runtime.spawn(watcher.run(events, Arc::clone(&on_loss)));
        let of_table = Arc::clone(&on_loss);
        let _table = table.guard(move || of_table());
        drop(entered);
        Ok(Self {
            runtime,
            on_loss,
            expected,
            retry: None,
            handshakes: None,
            probing: None,
            _table,
            _running,
        })
    }

    /// Calls back at once if a device has changed meanwhile.
    pub(super) fn expect(&self, netlink: &Netlink, expected: Expected) {
        *lock(&self.expected) = expected.clone();
        if expected.devices_have_changed(netlink) {
            self.runtime.spawn(call_back(Arc::clone(&self.on_loss), PAUSE));
        }
    }

    /// Calls back after a time. `None` cancels that.
    pub(super) fn retry_after(&mut self, delay: Option<Duration>) {
        let call = |delay| self.runtime.spawn(call_back(Arc::clone(&self.on_loss), delay));
        self.retry = delay.map(|delay| AbortOnDropHandle::new(call(delay)));
    }

    pub(super) fn repeat_handshakes(&mut self, device: &Arc<Mutex<WireGuard>>) {
        let repeating = repeat_handshakes(Arc::downgrade(device), Arc::clone(&self.on_loss));
        self.handshakes = Some(AbortOnDropHandle::new(self.runtime.spawn(repeating)));
    }

    /// Replaces the earlier probing. `None` ends it.
    pub(super) fn probe(&mut self, probing: Option<impl Future<Output = ()> + Send + 'static>) {
        self.probing = probing.map(|it| AbortOnDropHandle::new(self.runtime.spawn(it)));
    }
}

async fn call_back(on_loss: OnLoss, delay: Duration) {
    sleep(delay).await;
    on_loss();
}

async fn repeat_handshakes(device: Weak<Mutex<WireGuard>>, on_loss: OnLoss) {
    loop {
        let Some(device) = device.upgrade() else { return };
        let step = move || {
            let mut device = lock(&device);
            device.repeat_handshakes().map(|()| device.has_pending_handshakes())
        };
        match spawn_blocking(step).await {
            Ok(Ok(true)) => sleep(HANDSHAKE_TICK).await,
            // A peer may have been removed, and not added again.
            Ok(Err(_)) => return on_loss(),
            Ok(Ok(false)) | Err(_) => return,
        }
    }
}

struct Watcher {
    expected: Arc<Mutex<Expected>>,
    /// The ports of the sockets that make our own changes.
    own: [u32; 2],
    netlink: Netlink,
}

impl Watcher {
    async fn run(self, events: UdpSocket, on_loss: OnLoss) {
        let mut datagram = vec![0; DATAGRAM_BYTES];
        loop {
            let is_lost = match events.recv(&mut datagram).await {
                Ok(length) => messages(&datagram[..length]).any(|it| self.is_loss(it)),
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => true,
                Err(_) => return,
            };
            if is_lost {
                // The repair covers these too.
                while events.try_recv(&mut datagram).is_ok() {}
                on_loss();
                sleep(PAUSE).await;
            }
        }
    }

    fn is_loss(&self, message: &[u8]) -> bool {
        let expected = lock(&self.expected).clone();
        let header = NetlinkBuffer::new(message);
        if expected.pools.is_empty() || self.own.contains(&header.port_number()) {
            return false;
        }
        if [libc::RTM_NEWLINK, libc::RTM_DELLINK].contains(&header.message_type()) {
            let index = Link::index_in(header.payload());
            let mut watched = [expected.tunnel, expected.uplink].into_iter().flatten();
            // The event may be older than our last change.
            return watched.any(|it| Some(it.index) == index)
                && expected.devices_have_changed(&self.netlink);
        }
        let Ok(NetlinkPayload::InnerMessage(message)) =
            NetlinkMessage::<Message>::deserialize(message).map(|it| it.payload)
        else {
            return false;
        };
        match message {
            Message::DelRule(rule) => Rule::of(&rule).is_some(),
            Message::DelAddress(address) => {
                gateway_in(&address).is_some()
                    || expected.tunnel.is_some_and(|it| it.index == address.header.index)
            }
            Message::NewRoute(route) | Message::DelRoute(route) => {
                Route::of(&route).is_some_and(|route| match route.table {
                    MEMBERS_TABLE | HOSTS_TABLE => true,
                    MAIN_TABLE if route.is_default() => false,
                    MAIN_TABLE => expected.pools.iter().any(|pool| overlap(*pool, route.to)),
                    _ => false,
                })
            }
            _ => false,
        }
    }
}

impl Expected {
    fn devices_have_changed(&self, netlink: &Netlink) -> bool {
        let mut devices = [self.tunnel, self.uplink].into_iter().flatten();
        devices.any(|link| netlink.link_at(link.index).is_ok_and(|now| now != Some(link)))
    }
}
