//! What the chains in another program's nftables table have to accept, worded as `nft list` prints it. The agent
//! doesn't change those.

use crate::cluster::DEVICES;
use crate::order::BALANCED;

/// How the names of the cluster network's devices and of bridges begin.
const OWN_DEVICES: [&str; 2] = [DEVICES, "meros"];

/// At the hook `forward`.
pub fn forwarded_packets() -> Vec<String> {
    let ways = |it| ["iifname", "oifname"].map(|way| format!("{way} \"{it}*\""));
    let balanced = format!("ct mark & {BALANCED:#010x} == {BALANCED:#010x}");
    OWN_DEVICES.into_iter().flat_map(ways).chain([balanced]).collect()
}

/// At the hook `input`.
pub fn incoming_packets(tunnel_port: u16) -> Vec<String> {
    let dns =
        OWN_DEVICES.map(|it| format!("iifname \"{it}*\" meta l4proto {{ tcp, udp }} th dport 53"));
    let tunnel =
        [format!("udp dport {tunnel_port}"), format!("iifname \"{DEVICES}*\" meta l4proto icmp")];
    [dns, tunnel].concat()
}
