//! `meros port-forward`: each connection to a local port is a session of the task's agent, which connects to the task.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::{Session, Transfer, allow_many_connections};
use meros_cli_shared::cluster::containers::Running;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::short_id;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_sdk::http::{Method, StatusCode};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

/// Further ones wait. Each is one of the agent's sessions.
const CONNECTIONS_MAX: usize = 256;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// While a connection waits for its agent, that is probed after each pause, and is silent after the timeout.
const PROBE_PAUSE: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// So many instances are tried for one connection.
const TRIED_MAX: usize = 5;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// A task; an app's id means one of its instances, and another when that has ended
    task: String,
    /// The task's TCP ports. LOCAL is the same number by default, and :PORT takes any free one
    #[arg(required = true, value_name = "[LOCAL:]PORT", value_parser = mapping)]
    ports: Vec<Mapping>,
    /// Listen on these addresses instead of loopback. All who reach them can use the task's ports
    #[arg(long, value_name = "IP,...", value_delimiter = ',')]
    address: Vec<IpAddr>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mapping {
    local: u16,
    remote: u16,
}

/// Where connections go.
struct Destination<'a> {
    master: &'a Api,
    name: &'a str,
    instance: RefCell<Rc<Running>>,
}

pub async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let instance = Running::find(&master, &flags.task, flags.confirmation).await?;
    let (container, port) = (&instance.container, flags.ports[0].remote.to_string());
    let session = Session::inside(&container.agent, &container.id)?;
    session.open("port", &[("port", &port), ("check", "true")]).await?;
    let mut listeners = Vec::new();
    for mapping in &flags.ports {
        let bound = listen(&flags.address, mapping.local).await?;
        listeners.extend(bound.into_iter().map(|listener| (listener, mapping.remote)));
    }
    allow_many_connections();
    if instance.is_one_of_several {
        errln!("{} means {}", escape(&flags.task), escape(&short_id(&container.task)));
    }
    for (listener, port) in &listeners {
        outln!("Forwarding from {} -> {port}", listener.local_addr().map_err(broken)?);
    }
    let destination =
        Destination { master: &master, name: &flags.task, instance: Rc::new(instance).into() };
    let mut connections = FuturesUnordered::new();
    loop {
        let accepting = select_all(listeners.iter().map(|(it, _)| Box::pin(it.accept())));
        tokio::select! {
            Some(served) = connections.next() => served?,
            (accepted, index, _) = accepting, if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((client, _)) => connections.push(destination.serve(client, listeners[index].1)),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

/// On the same port of each address. By default IPv6 is optional.
async fn listen(addresses: &[IpAddr], mut port: u16) -> Result<Vec<TcpListener>, Failure> {
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let mut listeners = Vec::new();
    for ip in if addresses.is_empty() { &loopback } else { addresses } {
        match TcpListener::bind((*ip, port)).await {
            Ok(listener) => {
                port = listener.local_addr().map_err(broken)?.port();
                listeners.push(listener);
            }
            Err(_) if addresses.is_empty() && ip.is_ipv6() => {}
            Err(error) => {
                return Err(Failure::new(format!("listen on port {port} of {ip}: {error}"))
                    .hint("choose another with LOCAL:PORT, or any free one with :PORT"));
            }
        }
    }
    Ok(listeners)
}

impl Destination<'_> {
    /// Fails only if no later connection could work either.
    async fn serve(&self, mut client: TcpStream, port: u16) -> Result<(), Failure> {
        let mut instance = Rc::clone(&self.instance.borrow());
        let is_fixed = matches!(instance.target, Target::Task(_) | Target::Part(_));
        let mut tried = Vec::new();
        let opened = loop {
            let is_last = tried.contains(&instance.container.task) || tried.len() + 1 == TRIED_MAX;
            tried.push(instance.container.task.clone());
            let other = tokio::select! {
                opened = open(&instance, port) => match opened {
                    Err(failure) if has_gone(&failure) && !is_last => {
                        instance.find_again(self.master, self.name, &tried).await
                    }
                    opened => break opened,
                },
                other = self.instead_of_silent(&instance, &tried), if !is_last => Ok(other),
            };
            instance = match other {
                Ok(other) => self.move_to(other),
                Err(failure) if is_fixed && !failure.is_unanswered => return Err(failure),
                Err(failure) => break Err(failure),
            };
        };
        let carried = match opened {
            Err(failure) if failure.has_status(StatusCode::UNAUTHORIZED) => return Err(failure),
            Err(failure) => Err(failure),
            Ok((session, transfer)) => carry(&mut client, &session, transfer).await,
        };
        if let Err(failure) = carried {
            // A reset, so that the client doesn't take what it has got for all.
            let _ = rustix::net::sockopt::set_socket_linger(&client, Some(Duration::ZERO));
            errln!("warning: a connection to port {port} failed: {failure}");
        }
        Ok(())
    }

    /// Returns when the agent of `instance` is silent, and there is an instance that wasn't `tried`.
    async fn instead_of_silent(&self, instance: &Running, tried: &[String]) -> Running {
        loop {
            tokio::time::sleep(PROBE_PAUSE).await;
            let probe = instance.container.agent.bytes(Method::GET, "/health");
            let answer = tokio::time::timeout(PROBE_TIMEOUT, probe).await.ok();
            if answer.is_none_or(|it| it.is_err_and(|failure| failure.is_unanswered))
                && let Ok(other) = instance.find_again(self.master, self.name, tried).await
                && !tried.contains(&other.container.task)
            {
                return other;
            }
        }
    }

    fn move_to(&self, other: Running) -> Rc<Running> {
        let other = Rc::new(other);
        if self.instance.replace(Rc::clone(&other)).container.task != other.container.task {
            errln!("{} now means {}", escape(self.name), escape(&short_id(&other.container.task)));
        }
        other
    }
}

/// On the host's network, the port of a pod belongs to one of its containers.
async fn open(instance: &Running, port: u16) -> Result<(Session, Transfer), Failure> {
    let mut refusal = Failure::new("the task has no container");
    for container in std::iter::once(&instance.container).chain(&instance.siblings) {
        let session = Session::inside(&container.agent, &container.id)?;
        match session.open("port", &[("port", &port.to_string())]).await {
            Err(failure) if failure.has_status(StatusCode::CONFLICT) => refusal = failure,
            opened => return opened.map(|transfer| (session, transfer)),
        }
    }
    Err(refusal)
}

fn has_gone(failure: &Failure) -> bool {
    let statuses = [StatusCode::NOT_FOUND, StatusCode::SERVICE_UNAVAILABLE];
    failure.is_unanswered || statuses.iter().any(|status| failure.has_status(*status))
}

/// Each direction waits for its reader, and ends by itself.
async fn carry(
    client: &mut TcpStream,
    session: &Session,
    mut transfer: Transfer,
) -> Result<(), Failure> {
    client.set_nodelay(true).map_err(broken)?;
    let (reader, mut writer) = client.split();
    let send = async {
        session.send_all(reader).await?;
        session.end_input().await?;
        std::future::pending().await
    };
    // The session ends after both directions have, or when the task takes no more.
    let receive = async {
        while let Some(piece) = transfer.next().await? {
            match piece.as_ref() {
                [] => _ = writer.shutdown().await,
                // A client that leaves early is no failure.
                data if writer.write_all(data).await.is_err() => break,
                _ => {}
            }
        }
        Ok(())
    };
    tokio::select! { failed = send => failed, received = receive => received }
}

fn broken(error: io::Error) -> Failure {
    Failure::new(error.to_string())
}

fn mapping(text: &str) -> Result<Mapping, String> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { Ok(0) } else { local.parse() };
    match (local, remote.parse()) {
        (Ok(local), Ok(remote @ 1..)) => Ok(Mapping { local, remote }),
        _ => Err("write 80, 8080:80 or :80".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_port_is_the_same_another_or_any() {
        for (text, local, remote) in
            [("80", 80, 80), ("8080:80", 8080, 80), (":80", 0, 80), ("0:1", 0, 1)]
        {
            assert_eq!(mapping(text), Ok(Mapping { local, remote }));
        }
        for text in ["", "0", "80:", "65536", "a:80", "1:2:3", "53/udp"] {
            assert!(mapping(text).is_err(), "{text}");
        }
    }
}
