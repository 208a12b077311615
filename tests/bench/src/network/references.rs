//! Two containers on two hosts, connected without Meros. Blocks.

use std::path::Path;

use super::hosts::Node;
use super::lab::Tunnel;
use crate::namespace::{Namespace, shell};

/// Of Meros's links on these hosts.
const MTU: u32 = 1_440;

/// A client and a server.
pub(super) struct Reference {
    pub(super) pair: [Node; 2],
    _hosts: [Node; 2],
}

/// Routed veth links and a tunnel, without any packet rule or tracking of connections. `None` without `wg`.
pub(super) fn by_hand(tunnel: Tunnel, keys: &Path) -> anyhow::Result<Option<Reference>> {
    if tunnel == Tunnel::WireGuard {
        if shell("command -v wg").is_err() {
            return Ok(None);
        }
        shell(&format!("umask 077; cd '{}'; wg genkey > 0; wg genkey > 1", keys.display()))?;
    }
    let hosts = [Node::new_host()?, Node::new_host()?];
    let side = |own: usize| {
        let (other, container) = (1 - own, Namespace::new()?);
        let (peer, inside, keys) = (hosts[other].address, container.path(), keys.display());
        let device = format!("tunnel{own}");
        let create = match tunnel {
            Tunnel::Vxlan => format!("ip link add {device} type vxlan id 1 remote {peer} dstport 4789"),
            Tunnel::WireGuard => format!(
                "ip link add {device} type wireguard || wireguard-go {device} >/dev/null 2>&1
                wg set {device} listen-port 51820 private-key '{keys}/{own}' \
                    peer $(wg pubkey < '{keys}/{other}') endpoint {peer}:51820 allowed-ips 10.1.0.0/16"
            ),
        };
        hosts[own].namespace.shell(&format!(
            "echo 1 > /proc/sys/net/ipv4/ip_forward
            {create}
            ip link set {device} mtu {MTU} up; ip address add 10.1.9.{}/24 dev {device}
            ip route add 10.1.{other}.0/24 via 10.1.9.{}
            ip link add inward mtu {MTU} up type veth peer name eth0 mtu {MTU} netns {inside}
            ip address add 10.1.{own}.1/24 dev inward",
            own + 1,
            other + 1
        ))?;
        container.shell(&format!(
            "ip link set eth0 up; ip address add 10.1.{own}.2/24 dev eth0
            ip route add default via 10.1.{own}.1"
        ))?;
        anyhow::Ok(Node { namespace: container, address: format!("10.1.{own}.2").parse()? })
    };
    Ok(Some(Reference { pair: [side(0)?, side(1)?], _hosts: hosts }))
}

/// An unencrypted overlay of two Docker daemons. They end with the benchmark.
pub(super) fn swarm() -> anyhow::Result<Reference> {
    let hosts = [Node::new_host()?, Node::new_host()?];
    let docker = |host: usize| format!("docker -H unix:///run/swarm{host}/socket");
    for (number, host) in hosts.iter().enumerate() {
        let docker = docker(number);
        host.namespace.shell(&format!(
            "command -v dockerd; mkdir -p /run/swarm{number}/image/bin; cd /run/swarm{number}
            cp /bin/busybox image/bin; echo '{{}}' > settings
            dockerd -H unix://$PWD/socket --config-file settings --data-root $PWD/data --exec-root $PWD/exec \
                --pidfile $PWD/pid --storage-driver vfs > log 2>&1 &
            timeout 60 sh -c 'until {docker} version >/dev/null 2>&1; do sleep 0.2; done'
            tar -C image -c . | {docker} import - busybox"
        ))?;
    }
    let ([first, second], [manager, worker]) =
        ([0, 1].map(docker), hosts.each_ref().map(|it| it.address));
    shell(&format!(
        "{first} swarm init --advertise-addr {manager}
        {second} swarm join --advertise-addr {worker} --token $({first} swarm join-token -q worker) {manager}:2377
        {first} network create --driver overlay --attachable --opt com.docker.network.driver.mtu={} overlay",
        // The driver subtracts VXLAN's headers.
        MTU + 50
    ))?;
    let run = |docker: &str| {
        let pid = shell(&format!(
            "id=$({docker} run --detach --network overlay busybox /bin/busybox sleep 86400)
            {docker} inspect --format '{{{{.State.Pid}}}}' $id"
        ))?;
        Node::of_process(pid.parse()?)
    };
    Ok(Reference { pair: [run(&first)?, run(&second)?], _hosts: hosts })
}
