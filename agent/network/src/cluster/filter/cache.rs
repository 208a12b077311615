//! What rules have allowed lately, so that a connection's packets don't each pass all rules of its groups.
//!
//! Every transaction that takes something away replaces the set. Flushing it wouldn't do: until the commit, packets
//! add what the old rules allow.

use super::script::DESTINATION;
use crate::cluster::TABLE;

/// Allows what is cached, and otherwise returns.
pub(super) const RECALL: &str = "recall";
/// Allows, also if the set is full.
pub(super) const REMEMBER: &str = "remember";
const SET: &str = "judged";

/// Needs the skeleton.
pub(super) fn create() -> String {
    let key = format!("ct original ip saddr . {DESTINATION}");
    let for_protocol = |protocol| {
        format!(
            "add rule {TABLE} {RECALL} ct protocol {protocol} {key} @{SET} goto allow
            add rule {TABLE} {REMEMBER} ct protocol {protocol} add @{SET} {{ {key} }}\n"
        )
    };
    format!(
        "add set {TABLE} {SET} {{
            type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags dynamic, timeout; timeout 1m; size 65536
        }}
        add chain {TABLE} {RECALL}
        add chain {TABLE} {REMEMBER}
        {}add rule {TABLE} {REMEMBER} goto allow\n",
        ["tcp", "udp"].map(for_protocol).concat()
    )
}

pub(super) fn replace() -> String {
    format!(
        "flush chain {TABLE} {RECALL}
        flush chain {TABLE} {REMEMBER}
        delete set {TABLE} {SET}
        {}",
        create()
    )
}
