//! The agent's flags for DNS and load balancing.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;
use meros_services::addresses::DEFAULT_RANGE;
use meros_services::names;

#[derive(Debug, Clone, clap::Args)]
#[group(id = "services")]
#[command(next_help_heading = "DNS and load balancing")]
pub struct Flags {
    /// Don't answer DNS queries, and leave the resolvers of containers alone.
    #[arg(long, env = "MEROS_NO_DNS")]
    pub no_dns: bool,

    /// The loopback address of the DNS server and of the HTTP API of mesos-dns.
    #[arg(long, env = "MEROS_DNS_ADDRESS", value_name = "IP", default_value = "127.0.0.153", value_parser = loopback)]
    pub dns_address: Ipv4Addr,

    /// Containers can use the server only on port 53 [default: 53, or 8053 without the permission for it].
    #[arg(long, env = "MEROS_DNS_PORT", value_name = "PORT")]
    pub dns_port: Option<u16>,

    /// The port of the HTTP API of mesos-dns; 0 turns it off.
    #[arg(long, env = "MEROS_DNS_HTTP_PORT", value_name = "PORT", default_value_t = 8123)]
    pub dns_http_port: u16,

    /// The domain with the names of mesos-dns.
    #[arg(long, env = "MEROS_DNS_DOMAIN", value_name = "NAME", default_value = "mesos", value_parser = zone)]
    pub dns_domain: String,

    /// For how many seconds clients may keep an answer.
    #[arg(long, env = "MEROS_DNS_TTL", value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u32).range(..=86_400))]
    pub dns_ttl: u32,

    /// Servers for all other names, or for those of one zone [default: those in /etc/resolv.conf].
    #[arg(long, env = "MEROS_DNS_UPSTREAM", value_name = "[ZONE=]IP[:PORT][,...]", value_delimiter = ',', value_parser = upstream)]
    pub dns_upstream: Vec<Upstream>,

    /// Which tasks get this server in their /etc/resolv.conf. With `all`, plain commands get a mount
    /// namespace for it, in which other users than root can't run setuid programs.
    #[arg(long, env = "MEROS_DNS_FOR_TASKS", value_enum, default_value_t)]
    pub dns_for_tasks: DnsForTasks,

    /// The bridge on whose address Docker's containers reach the DNS server.
    #[arg(long, env = "MEROS_DOCKER_BRIDGE", value_name = "DEVICE", default_value = "docker0")]
    pub docker_bridge: String,

    /// What forwards connections to virtual addresses and published ports.
    #[arg(long, env = "MEROS_LOAD_BALANCER", value_enum, default_value_t)]
    pub load_balancer: LoadBalancer,

    /// Open the service ports of apps with one of these values in HAPROXY_GROUP, as marathon-lb's
    /// --group does. `*` opens those of all apps.
    #[arg(
        long,
        env = "MEROS_SERVICE_PORT_GROUPS",
        value_name = "GROUP[,...]",
        value_delimiter = ','
    )]
    pub service_port_groups: Vec<String>,

    /// Who may connect to tasks' private ports, beside the hosts of agents and masters.
    #[arg(long, env = "MEROS_PRIVATE_PORT_CLIENTS", value_name = "SUBNET[,...]", value_delimiter = ',', value_parser = clients)]
    pub private_port_clients: Vec<Ipv4Net>,

    /// Unused addresses for the names of VIP labels. The proxy uses 127.128.0.0/9 instead.
    #[arg(long, env = "MEROS_VIRTUAL_IP_RANGE", value_name = "SUBNET", default_value = DEFAULT_RANGE, value_parser = range)]
    pub virtual_ip_range: Ipv4Net,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum DnsForTasks {
    /// No task.
    None,
    /// Tasks with an image or a network of their own.
    #[default]
    Containers,
    /// Plain commands too.
    All,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum LoadBalancer {
    /// nftables where it works, else the proxy.
    #[default]
    Auto,
    /// The agent's own process.
    Proxy,
    /// Nothing.
    None,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upstream {
    /// With a final dot; empty for all names.
    pub(crate) zone: String,
    pub(crate) server: SocketAddr,
}

fn loopback(text: &str) -> Result<Ipv4Addr, String> {
    let address = text.trim().parse().ok().filter(Ipv4Addr::is_loopback);
    address.ok_or_else(|| "expecting an address in 127.0.0.0/8".to_owned())
}

fn zone(text: &str) -> Result<String, String> {
    let name = format!("{}.", text.trim().trim_matches('.').to_ascii_lowercase());
    names::is_valid(&name).then_some(name).ok_or_else(|| format!("{text:?} is not a domain name"))
}

fn upstream(text: &str) -> Result<Upstream, String> {
    let (zone, server) = match text.split_once('=') {
        Some((name, server)) => (zone(name)?, server.trim()),
        None => (String::new(), text.trim()),
    };
    let server = server.parse().or_else(|_| server.parse().map(|ip: IpAddr| (ip, 53).into()));
    let server =
        server.map_err(|_| "expecting an address, as in 10.0.0.2 or consul=127.0.0.1:8600")?;
    Ok(Upstream { zone, server })
}

fn clients(text: &str) -> Result<Ipv4Net, String> {
    let subnet = text.trim().parse().or_else(|_| text.trim().parse().map(|it: Ipv4Addr| it.into()));
    let subnet: Ipv4Net =
        subnet.map_err(|_| "expecting an IPv4 address or subnet, as in 10.0.0.0/8")?;
    Ok(subnet.trunc())
}

fn range(text: &str) -> Result<Ipv4Net, String> {
    let range =
        text.trim().parse::<Ipv4Net>().ok().filter(|it| (4..=20).contains(&it.prefix_len()));
    range.map(|it| it.trunc()).ok_or_else(|| "expecting an IPv4 subnet from /4 to /20".to_owned())
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::Parser;

    use super::*;

    pub(crate) fn parse(line: &str) -> Result<Flags, String> {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            flags: Flags,
        }
        let words = ["agent"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).map(|line| line.flags).map_err(|error| error.to_string())
    }

    #[test]
    fn values_are_read_as_people_type_them_or_refused_with_an_example() {
        let flags =
            parse("--dns-domain .Lab.Example. --dns-upstream 192.0.2.9,Consul=[::1]:8600").unwrap();
        assert_eq!(flags.dns_domain, "lab.example.");
        let upstreams = flags.dns_upstream.iter().map(|it| format!("{}{}", it.zone, it.server));
        assert_eq!(Vec::from_iter(upstreams), ["192.0.2.9:53", "consul.[::1]:8600"]);
        for (line, says) in [
            ("--dns-address 0.0.0.0", "127.0.0.0/8"),
            ("--dns-upstream dns.example", "as in 10.0.0.2"),
            ("--dns-domain a..b", "not a domain name"),
            ("--private-port-clients lb.example", "as in 10.0.0.0/8"),
            ("--virtual-ip-range 10.0.0.0/30", "/4 to /20"),
        ] {
            assert!(parse(line).unwrap_err().contains(says), "{line}");
        }
    }
}
