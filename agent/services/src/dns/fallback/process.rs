//! The fallback's own process. Its standard input is the socket on which agents connect.

use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use meros_networks::View;
use rustix::net::sockopt::{Timeout, set_socket_timeout, socket_peercred};
use tokio::runtime::{self, Runtime};

use super::channel::{Channel, Message, Signal};
use super::keeper::FallbackSettings;
use crate::checkpoint::Checkpoint;
use crate::directory::Directory;
use crate::dns::forwarder::Forwarder;
use crate::dns::listener::{self, Server, Sockets};
use crate::dns::zones::Zones;
use crate::flags::{Flags, LoadBalancer};
use crate::members::Members;
use crate::run::AgentContext;

/// The first argument of the process.
pub const FALLBACK_VERB: &str = "dns-fallback";

/// Answers DNS queries while an agent is down. Only agents start it.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Arguments {
    #[arg(long)]
    journal: PathBuf,
    #[arg(long)]
    checkpoint: PathBuf,
    #[arg(long)]
    host: IpAddr,
    #[arg(long)]
    lifetime_seconds: u64,
    #[command(flatten)]
    flags: Flags,
}

pub(super) fn arguments(
    settings: &FallbackSettings,
    flags: &Flags,
    agent: &AgentContext,
) -> Vec<OsString> {
    let mut texts = vec![
        format!("--host={}", agent.address.ip()),
        format!("--lifetime-seconds={}", settings.lifetime.as_secs()),
        format!("--dns-address={}", flags.dns_address),
        format!("--dns-domain={}", flags.dns_domain),
        format!("--dns-ttl={}", flags.dns_ttl),
    ];
    texts.extend(flags.dns_upstream.iter().map(|it| match &*it.zone {
        "" => format!("--dns-upstream={}", it.server),
        zone => format!("--dns-upstream={zone}={}", it.server),
    }));
    if flags.load_balancer == LoadBalancer::None {
        texts.push("--load-balancer=none".to_owned());
    }
    let mut all = vec![OsString::from(FALLBACK_VERB)];
    all.extend(["--journal".into(), settings.journal.clone().into_os_string()]);
    all.extend(["--checkpoint".into(), agent.checkpoint.clone().into_os_string()]);
    all.extend(texts.into_iter().map(OsString::from));
    all
}

/// Runs until an agent ends it, or none has come for its lifetime. `words` follow the verb.
///
/// # Errors
/// It wasn't started by an agent, or can't serve.
pub fn run_fallback(
    words: impl Iterator<Item = OsString>,
    read_view: impl Fn(&Path) -> io::Result<View>,
) -> io::Result<()> {
    let arguments = Arguments::try_parse_from(words).map_err(io::Error::other)?;
    let agents = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let lifetime = Duration::from_secs(arguments.lifetime_seconds.max(1));
    set_socket_timeout(&agents, Timeout::Recv, Some(lifetime))?;
    let (mut held, mut serving) = (Vec::new(), None);
    loop {
        let channel = match agents.accept() {
            Ok((stream, _)) => Channel(stream),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error),
        };
        if socket_peercred(&channel.0)?.uid != rustix::process::geteuid() {
            continue;
        }
        while let Ok(message) = channel.receive() {
            match message {
                Message::Sockets(sockets) => held.push(sockets),
                // If the agent has died meanwhile, the next read fails.
                Message::Signal(Signal::List) => {
                    let shared = held.iter().try_for_each(|it| channel.share(it));
                    let _ = shared.and_then(|()| channel.signal(Signal::Listed));
                }
                // The agent takes the end of the channel for that of the process.
                Message::Signal(Signal::Quit) => std::process::exit(0),
                Message::Signal(Signal::Listed) => {}
            }
        }
        if serving.is_none() {
            // Without a view, members are refused like strangers.
            let view = read_view(&arguments.journal).unwrap_or_default();
            serving = Some(serve(&arguments, &view, &held)?);
        }
    }
}

fn serve(arguments: &Arguments, view: &View, held: &[Sockets]) -> io::Result<Runtime> {
    let Arguments { checkpoint, host, flags, .. } = arguments;
    let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let context = runtime.enter();
    let (directory, _) = Directory::new(*host, flags.load_balancer != LoadBalancer::None);
    directory.set_offline();
    if let Some(Checkpoint { table: Some(table), addresses, .. }) = Checkpoint::read(checkpoint) {
        directory.apply(table);
        let addresses = addresses.into_iter().map(|(name, bits)| (name, Some(bits.into())));
        directory.set_addresses(addresses.collect());
    }
    let zones = Zones::new(flags, directory);
    let server = Arc::new(Server::new(zones, Forwarder::new(flags), Members::of_saved(view)));
    for sockets in held {
        runtime.spawn(listener::serve(Arc::clone(&server), sockets.try_clone()?)?);
    }
    drop(context);
    Ok(runtime)
}
