//! Hosts with addresses of their own: network namespaces, each connected to a bridge. The bridge is
//! in the namespace of the test.
//!
//! A host can be cut off in one direction or both. Everything is removed when the [`Network`] is
//! dropped.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// The last number of the first host's address. The test itself has the one before.
const FIRST_ADDRESS: usize = 2;

/// A bridge and its hosts.
pub(crate) struct Network {
    /// The bridge's name. The names of its hosts begin with it.
    name: String,
    /// The first three numbers of all addresses.
    range: String,
    hosts: Vec<Host>,
}

/// One host, as others see it.
#[derive(Debug, Clone)]
pub(crate) struct Host {
    /// Its network namespace.
    pub(crate) namespace: String,
    pub(crate) address: String,
    /// The end of its virtual Ethernet pair that is at the bridge.
    wire: String,
}

/// How a host is cut off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    /// In both directions.
    Both,
    /// It receives nothing.
    In,
    /// It sends nothing.
    Out,
    /// From the host of this number only. Both reach all others.
    From(usize),
}

impl Network {
    /// Creates a bridge with an address for the test itself. Names and addresses depend on the id
    /// of this process, so that concurrent runs don't conflict.
    ///
    /// # Errors
    /// The system's message if networks can't be created: without root, or in a container.
    pub(crate) fn new() -> Result<Self, String> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let id = std::process::id() * 2 + MADE.fetch_add(1, Ordering::Relaxed);
        let range = format!("10.{}.{}", 128 + (id >> 8) % 128, id % 256);
        let network = Self { name: format!("mc{id}"), range, hosts: Vec::new() };
        run("nft", "--version")?;
        run("ip", &format!("link add {} type bridge", network.name))?;
        run("ip", &format!("address add {}.1/24 dev {}", network.range, network.name))?;
        run("ip", &format!("link set {} up", network.name))?;
        // Docker lets the host drop all forwarded packets, also those between two ports of a bridge.
        // Without iptables there is no such rule.
        let _ = run("iptables", &network.forwarding_rule("-I"));
        Ok(network)
    }

    /// The arguments that insert (`-I`) or delete (`-D`) the rule that lets hosts reach each other.
    fn forwarding_rule(&self, change: &str) -> String {
        format!("{change} FORWARD -i {0} -o {0} -j ACCEPT", self.name)
    }

    /// Adds a host.
    pub(crate) fn host(&mut self) -> Host {
        let number = FIRST_ADDRESS + self.hosts.len();
        let host = Host {
            namespace: format!("{}-{number}", self.name),
            address: format!("{}.{number}", self.range),
            wire: format!("{}v{number}", self.name),
        };
        self.hosts.push(host.clone());
        let Host { namespace, address, wire } = &host;
        for line in [
            format!("netns add {namespace}"),
            format!("link add {wire} type veth peer name eth0 netns {namespace}"),
            format!("link set {wire} master {} up", self.name),
            format!("-n {namespace} address add {address}/24 dev eth0"),
            format!("-n {namespace} link set eth0 up"),
            format!("-n {namespace} link set lo up"),
        ] {
            must("ip", &line);
        }
        host
    }
}

impl Drop for Network {
    /// Deleting a namespace deletes its end of the pair, and that the other one.
    fn drop(&mut self) {
        let _ = run("iptables", &self.forwarding_rule("-D"));
        let hosts = self.hosts.iter().map(|host| format!("netns delete {}", host.namespace));
        for line in hosts.chain([format!("link delete {}", self.name)]) {
            if let Err(why) = run("ip", &line) {
                eprintln!("{why}");
            }
        }
    }
}

impl Host {
    /// A command that runs `program` on this host. Unlike `ip netns exec`, it keeps the view of
    /// cgroups.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace)).arg(program);
        command
    }

    pub(crate) fn cut(&self, cut: Cut) {
        let rules = match cut {
            Cut::Both => return must("ip", &format!("link set {} down", self.wire)),
            Cut::In => "add rule inet chaos in iifname eth0 drop".to_owned(),
            Cut::Out => "add rule inet chaos out oifname eth0 drop".to_owned(),
            Cut::From(number) => {
                let (range, _) = self.address.rsplit_once('.').expect("it is an address");
                let peer = format!("{range}.{}", FIRST_ADDRESS + number);
                format!(
                    "add rule inet chaos in ip saddr {peer} drop; \
                     add rule inet chaos out ip daddr {peer} drop"
                )
            }
        };
        self.nft(&format!(
            "add table inet chaos; \
             add chain inet chaos in {{ type filter hook input priority 0; }}; \
             add chain inet chaos out {{ type filter hook output priority 0; }}; {rules}"
        ));
    }

    pub(crate) fn mend(&self, cut: Cut) {
        match cut {
            Cut::Both => must("ip", &format!("link set {} up", self.wire)),
            _ => self.nft("delete table inet chaos"),
        }
    }

    fn nft(&self, rules: &str) {
        let done = ended(self.command("nft").arg(rules));
        done.unwrap_or_else(|why| panic!("{why}"));
    }
}

/// Runs a command whose arguments contain no spaces.
fn run(program: &str, arguments: &str) -> Result<(), String> {
    ended(Command::new(program).args(arguments.split(' ')))
}

#[track_caller]
fn must(program: &str, arguments: &str) {
    run(program, arguments).unwrap_or_else(|why| panic!("{why}"));
}

fn ended(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("{command:?}: {}", said.trim())) }
}
