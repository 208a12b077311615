//! Configures the kernel's WireGuard by generic netlink.

use std::io;
use std::net::{IpAddr, SocketAddr};

use ipnet::Ipv4Net;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};
use netlink_packet_generic::GenlMessage;
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr as Source,
    WireguardAttribute as Attribute, WireguardCmd, WireguardMessage, WireguardPeer,
    WireguardPeerAttribute as OfPeer, WireguardPeerFlags,
};
use nix::libc::NETLINK_GENERIC;

use super::settings::{KEEPALIVE_SECONDS, PeerSettings, Setting, Status};
use crate::netlink::Netlink;

struct Family {
    netlink: Netlink,
    id: u16,
}

/// Asking has the kernel load its module.
pub(super) fn exists() -> bool {
    Family::open().is_ok()
}

/// One request for each, since an attribute has at most 64 KiB.
pub(super) fn set(device: &str, settings: &[Setting<'_>]) -> io::Result<()> {
    let family = Family::open()?;
    for setting in settings {
        let attributes = vec![Attribute::IfName(device.to_owned()), attribute(setting)];
        family.request(WireguardCmd::SetDevice, attributes, NLM_F_ACK)?;
    }
    Ok(())
}

pub(super) fn status(device: &str) -> io::Result<Status> {
    let name = vec![Attribute::IfName(device.to_owned())];
    Ok(read(Family::open()?.request(WireguardCmd::GetDevice, name, NLM_F_DUMP)?))
}

fn attribute(setting: &Setting<'_>) -> Attribute {
    let source = |net: &Ipv4Net| {
        WireguardAllowedIp(vec![
            Source::Family(WireguardAddressFamily::Ipv4),
            Source::IpAddr(net.network().into()),
            Source::Cidr(net.prefix_len()),
        ])
    };
    let peer = match setting {
        Setting::PrivateKey(key) => return Attribute::PrivateKey(**key),
        Setting::Port(port) => return Attribute::ListenPort(*port),
        Setting::Peer(key, None) => {
            vec![OfPeer::PublicKey(*key), OfPeer::Flags(WireguardPeerFlags::RemoveMe)]
        }
        Setting::Peer(key, Some(PeerSettings { endpoint, sources })) => vec![
            OfPeer::PublicKey(*key),
            OfPeer::Flags(WireguardPeerFlags::ReplaceAllowedIps),
            OfPeer::Endpoint((*endpoint).into()),
            OfPeer::PersistentKeepalive(KEEPALIVE_SECONDS),
            OfPeer::AllowedIps(sources.iter().map(source).collect()),
        ],
    };
    Attribute::Peers(vec![WireguardPeer(peer)])
}

/// A peer with many sources is continued in the next message.
fn read(attributes: Vec<Attribute>) -> Status {
    let mut status = Status::default();
    for attribute in attributes {
        let peers = match attribute {
            Attribute::ListenPort(port) => {
                status.port = port;
                continue;
            }
            Attribute::Peers(peers) => peers,
            _ => continue,
        };
        for WireguardPeer(attributes) in peers {
            let Some(OfPeer::PublicKey(key)) = attributes.first() else { continue };
            let peer = status.peers.entry(*key).or_default();
            for attribute in &attributes {
                match attribute {
                    OfPeer::Endpoint(SocketAddr::V4(endpoint)) => peer.endpoint = Some(*endpoint),
                    OfPeer::LastHandshake(it) => peer.handshake_seconds = it.seconds.unsigned_abs(),
                    OfPeer::AllowedIps(all) => peer.sources.extend(all.iter().filter_map(net_of)),
                    _ => {}
                }
            }
        }
    }
    status
}

fn net_of(WireguardAllowedIp(attributes): &WireguardAllowedIp) -> Option<Ipv4Net> {
    let (mut address, mut length) = (None, None);
    for attribute in attributes {
        match attribute {
            Source::IpAddr(IpAddr::V4(it)) => address = Some(*it),
            Source::Cidr(it) => length = Some(*it),
            _ => {}
        }
    }
    Ipv4Net::new(address?, length?).ok()
}

impl Family {
    fn open() -> io::Result<Self> {
        let netlink = Netlink::of(NETLINK_GENERIC)?;
        let nlas = vec![GenlCtrlAttrs::FamilyName("wireguard".to_owned())];
        let mut question =
            GenlMessage::from_payload(GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas });
        question.finalize();
        let answers: Vec<GenlMessage<GenlCtrl>> = netlink.exchange(question, NLM_F_ACK)?;
        let id = answers.iter().flat_map(|it| &it.payload.nlas).find_map(|it| match it {
            GenlCtrlAttrs::FamilyId(id) => Some(*id),
            _ => None,
        });
        Ok(Self { netlink, id: id.ok_or_else(|| io::Error::other("the kernel has no WireGuard"))? })
    }

    fn request(
        &self,
        cmd: WireguardCmd,
        attributes: Vec<Attribute>,
        flags: u16,
    ) -> io::Result<Vec<Attribute>> {
        let mut request = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        request.set_resolved_family_id(self.id);
        request.finalize();
        let answers: Vec<GenlMessage<WireguardMessage>> = self.netlink.exchange(request, flags)?;
        Ok(answers.into_iter().flat_map(|it| it.payload.attributes).collect())
    }
}
