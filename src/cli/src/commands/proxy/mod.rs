//! `meros proxy`: the ports of Mesos, Marathon, Chronos and Metronome in plain HTTP on loopback, for programs that
//! know neither TLS nor tokens.

mod admission;
mod forward;
mod program;

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::id as own_pid;

use futures_util::future::join_all;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::allow_many_connections;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::which;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::Method;
use tokio::net::TcpListener;

use self::admission::Clients;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The local port of the Mesos master's API [default: 5050 if that is free]
    #[arg(long, value_name = "PORT")]
    mesos_port: Option<u16>,
    /// That of Marathon's [default: 8080 if that is free]
    #[arg(long, value_name = "PORT")]
    marathon_port: Option<u16>,
    /// That of Chronos's [default: 4400 if that is free]
    #[arg(long, value_name = "PORT")]
    chronos_port: Option<u16>,
    /// That of Metronome's [default: 9000 if that is free]
    #[arg(long, value_name = "PORT")]
    metronome_port: Option<u16>,
    /// Serve this agent's API too, at the address in MESOS_AGENT: its id, its end (S1) or its host name
    #[arg(long)]
    agent: Option<String>,
    /// The local port of that [default: 5051 if that is free]
    #[arg(long, value_name = "PORT", requires = "agent")]
    agent_port: Option<u16>,
    /// Run this program, serve only it and its children, and end with it. It finds the addresses in MESOS_MASTER,
    /// MARATHON_URL, CHRONOS_URL and METRONOME_URL
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
}

/// One of the old systems.
struct Port {
    variable: &'static str,
    /// What its clients expect before `HOST:PORT`.
    scheme: &'static str,
    usual: u16,
    chosen: Option<u16>,
    upstream: Api,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let Cluster { master, marathon } = &flags.cluster;
    // Otherwise a wrong address or token would show only in the old program.
    Api::master(master).call(Method::GET, "/version", None).await?;
    let port = |variable, scheme, usual, chosen, upstream: Api| Port {
        variable,
        scheme,
        usual,
        chosen,
        upstream: upstream.without_timeout(),
    };
    let mut ports = vec![
        port("MESOS_MASTER", "", 5050, flags.mesos_port, Api::master(master)),
        port("MARATHON_URL", "http://", 8080, flags.marathon_port, Api::marathon(marathon)),
        port("CHRONOS_URL", "http://", 4400, flags.chronos_port, flags.batch.api()),
        port("METRONOME_URL", "http://", 9000, flags.metronome_port, flags.batch.api()),
    ];
    if let Some(name) = &flags.agent {
        let agent = which::find(Agents::of(&Api::master(master)).await?.slaves, name)?;
        ports.push(port("MESOS_AGENT", "", 5051, flags.agent_port, agent.api()));
    }
    let clients = match flags.command.is_empty() {
        true => Clients::OwnUser,
        false => Clients::DescendantsOf(own_pid().cast_signed()),
    };
    let (mut variables, mut serving) = (Vec::new(), Vec::new());
    for port in &ports {
        let (listener, address) = port.listen().await?;
        variables.push((port.variable, format!("{}{address}", port.scheme)));
        serving.push(forward::serve(listener, clients, &port.upstream));
    }
    let program = program::start(&flags.command, &variables)?;
    // After the start: programs that use `select` fail with more than 1,024 descriptors.
    allow_many_connections();
    let Some(program) = program else {
        variables.iter().for_each(|(name, address)| outln!("{name}={address}"));
        join_all(serving).await;
        return Ok(());
    };
    tokio::select! {
        _ = join_all(serving) => Ok(()),
        ended = program.wait() => ended,
    }
}

impl Port {
    async fn listen(&self) -> Result<(TcpListener, SocketAddr), Failure> {
        let number = self.chosen.unwrap_or(self.usual);
        let failed = |error| Failure::new(format!("listen on port {number}: {error}"));
        let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, number)).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && self.chosen.is_none() => {
                errln!("warning: port {number} is taken, so {} has another one", self.variable);
                TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
            }
            bound => bound,
        };
        let listener = listener.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok((listener, address))
    }
}
