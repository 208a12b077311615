//! Rewrites the settings of a role after its host or the servers have got other addresses.

use std::net::{IpAddr, SocketAddr};

use crate::setup::address::Move;
use crate::setup::role::{Role, Settings};

/// Replaces the host's former address wherever the role's settings or the `operators`' have it.
pub(in crate::setup) fn relocate(own: &mut Settings, operators: &Settings, change: Move) {
    let all = operators.under(own);
    for name in ["IP", "ADVERTISE_IP", "HOSTNAME"] {
        if all.get(name).and_then(|it| it.parse().ok()) == Some(change.from) {
            own.set(name, change.to);
        }
    }
    for name in ["MASTER", "JOIN", "API_JOIN", "PEERS"] {
        let Some(list) = all.get(name) else { continue };
        let moved = Vec::from_iter(list.split(',').map(|entry| relocated(entry, change))).join(",");
        if moved != list {
            own.set(name, moved);
        }
    }
}

/// An entry ends with `IP:PORT`, and may begin with a scheme or a token.
fn relocated(entry: &str, Move { from, to }: Move) -> String {
    let (start, address) = entry.split_at(entry.rfind(['/', '@']).map_or(0, |at| at + 1));
    match address.parse::<SocketAddr>() {
        Ok(address) if address.ip() == from => {
            format!("{start}{}", SocketAddr::new(to, address.port()))
        }
        _ => entry.to_owned(),
    }
}

/// Tells the role where the masters of `--servers` are. All have this `port`.
pub(super) fn name_servers(own: &mut Settings, role: Role, servers: &[IpAddr], port: u16) {
    let scheme = if role.is_framework() { "https://" } else { "" };
    let all = servers.iter().map(|ip| format!("{scheme}{}", SocketAddr::new(*ip, port)));
    own.set(if role == Role::Master { "PEERS" } else { "MASTER" }, Vec::from_iter(all).join(","));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_former_address_is_replaced() {
        let change = Move { from: [10, 0, 0, 1].into(), to: "fd00::7".parse().unwrap() };
        let (mut own, mut operators) = (Settings::default(), Settings::default());
        operators.set("IP", "10.0.0.1");
        own.set("HOSTNAME", "db.example.com");
        own.set("MASTER", "https://10.0.0.1:5050,https://10.0.0.11:5050,110.0.0.1:5050");
        own.set("JOIN", "token@10.0.0.1:6060");
        relocate(&mut own, &operators, change);
        assert_eq!(
            ["IP", "HOSTNAME", "MASTER", "JOIN"].map(|name| own.get(name).unwrap()),
            [
                "fd00::7",
                "db.example.com",
                "https://[fd00::7]:5050,https://10.0.0.11:5050,110.0.0.1:5050",
                "token@[fd00::7]:6060"
            ]
        );
    }
}
