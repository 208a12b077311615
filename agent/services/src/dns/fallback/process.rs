//! The fallback's own process. Its standard input is the socket on which agents connect.

use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use meros_networks::View;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::socket_peercred;
use tokio::runtime::{self, Runtime};

use super::channel::{Channel, Message, Signal};
use super::keeper::{FallbackSettings, SOCKET};
use crate::checkpoint::Checkpoint;
use crate::context::AgentContext;
use crate::directory::Directory;
use crate::dns::forwarder::Forwarder;
use crate::dns::listener::{self, Server, Sockets};
use crate::dns::zones::Zones;
use crate::flags::{Flags, LoadBalancer};
use crate::members::Members;

/// The first argument of the process.
pub const FALLBACK_VERB: &str = "dns-fallback";

/// Answers DNS queries while an agent is down. Only agents start it.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Arguments {
    #[arg(long)]
    socket: PathBuf,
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
    all.extend(["--socket".into(), agent.work_dir.join(SOCKET).into_os_string()]);
    all.extend(["--journal".into(), settings.journal.clone().into_os_string()]);
    all.extend(["--checkpoint".into(), agent.checkpoint.clone().into_os_string()]);
    all.extend(texts.into_iter().map(OsString::from));
    all
}

/// Runs until an agent ends it, or none comes any more. `words` follow the verb.
///
/// # Errors
/// It wasn't started by an agent, or can't serve.
pub fn run_fallback(
    words: impl Iterator<Item = OsString>,
    read_view: impl Fn(&Path) -> io::Result<View>,
) -> io::Result<()> {
    let arguments = Arguments::try_parse_from(words).map_err(io::Error::other)?;
    let agents = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    agents.set_nonblocking(true)?;
    let (mut held, mut serving) = (Vec::new(), None);
    while let Some(channel) = next_agent(&agents, &arguments)? {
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
    // Dropping the runtime would wait for its blocking work.
    serving.into_iter().for_each(Runtime::shutdown_background);
    Ok(())
}

/// `None` after the lifetime, or once the work directory is deleted: no agent could then get the ports from us.
fn next_agent(agents: &UnixListener, arguments: &Arguments) -> io::Result<Option<Channel>> {
    let (since, lifetime) = (Instant::now(), Duration::from_secs(arguments.lifetime_seconds));
    loop {
        // Without a watch, the lifetime still ends the process.
        let removal = watch_removal(&arguments.socket).ok();
        let left = lifetime.saturating_sub(since.elapsed());
        match agents.accept() {
            Ok((stream, _)) if socket_peercred(&stream)?.uid == rustix::process::geteuid() => {
                return Ok(Some(Channel(stream)));
            }
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ if left.is_zero() || !arguments.socket.exists() => return Ok(None),
            _ => {}
        }
        let files = removal.iter().map(AsFd::as_fd).chain([agents.as_fd()]);
        let mut files = Vec::from_iter(files.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)));
        let left = Timespec::try_from(left).ok();
        retry_on_intr(|| poll(&mut files, left.as_ref()))?;
    }
}

/// Becomes readable when `path` may be gone. An open socket keeps its inode, so only the count of its links changes.
fn watch_removal(path: &Path) -> io::Result<OwnedFd> {
    let events = inotify::init(CreateFlags::CLOEXEC)?;
    inotify::add_watch(&events, path, WatchFlags::ATTRIB | WatchFlags::MOVE_SELF)?;
    inotify::add_watch(&events, path.parent().unwrap_or(path), WatchFlags::MOVE_SELF)?;
    Ok(events)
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
