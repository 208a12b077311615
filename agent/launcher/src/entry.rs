//! The launcher process: its arguments, and its setup before it enters the event loop.

use std::{
    ffi::OsString,
    fs, io,
    os::{
        fd::OwnedFd,
        unix::net::{UnixListener, UnixStream},
    },
    process::ExitCode,
    time::Instant,
};

use rustix::fs::{Mode, OFlags};

use super::{
    cgroups,
    connection::Connection,
    event_loop::{self, EventLoop},
    executable,
    options::{Options, Request},
    output::Outputs,
    peers::Peers,
    start::Common,
    state_file::{self, State},
    sys,
    tasks::Tasks,
    upgrade,
    workers::Workers,
};

/// Where Linux keeps a process's priority for being killed when memory runs out.
const OOM_SCORE: &str = "/proc/self/oom_score_adj";
/// How many connections may wait to be accepted.
const BACKLOG: i32 = 16;

/// Runs the launcher process: what `meros launcher` is. Call it before any thread exists.
///
/// Not meant for users: the agent starts it, with the listening socket as descriptor 0 and these
/// arguments: `--work-dir DIR --instance NAME --recovery-timeout-ms N [--hierarchy DIR]...`
///
/// `--can-read FORMAT` only reports, by the exit status, whether this program could replace a
/// launcher that writes its state in this format.
pub fn main(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let options = match Request::parse(args) {
        Ok(Request::Run(options)) => options,
        Ok(Request::CanRead(format)) if state_file::can_read(format) => return ExitCode::SUCCESS,
        Ok(Request::CanRead(format)) => {
            eprintln!("meros launcher: can't read state format {format}");
            return ExitCode::FAILURE;
        }
        Err(message) => {
            eprintln!("meros launcher: {message}");
            return ExitCode::from(2);
        }
    };
    executable::run_read_only();
    let set_up = match options.resume {
        Some(fd) => resume(options, fd),
        None => set_up(options),
    };
    match set_up.and_then(EventLoop::run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("meros launcher: {error}");
            ExitCode::FAILURE
        }
    }
}

fn set_up(options: Options) -> io::Result<EventLoop> {
    sys::use_one_arena();
    sys::hold_signals();
    sys::close_range(3, u32::MAX);
    // A session of its own: Ctrl-C at the agent's terminal must not reach it. Fails for a session
    // leader.
    let _ = rustix::process::setsid();
    rustix::process::chdir("/")?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    for mount in &options.hierarchies {
        let own = event_loop::own_group(mount, &options.instance);
        if let Err(error) = cgroups::join(&own) {
            eprintln!("could not join the cgroup {}: {error}", own.display());
        }
    }
    let common = Common::new(null()?, protect_from_oom(), Outputs::start(&options.work_dir)?);
    let peers = Peers::new(take_listener()?);
    EventLoop::new(options, peers, Tasks::new(Workers::new(common)?))
}

/// Replaces another launcher program in this process.
fn resume(mut options: Options, fd: i32) -> io::Result<EventLoop> {
    sys::use_one_arena();
    sys::hold_signals();
    options.resume = None;
    // Before anything is opened: each descriptor has to have the number that the state names.
    let State { oom_score, listener, agent, tasks: left, queued, ends, pipes } =
        upgrade::read_state(fd)?;
    let listener = UnixListener::from(upgrade::take(listener)?);
    let stream = UnixStream::from(upgrade::take(agent.stream)?);
    let connection = Connection::resume(stream, agent.hello, &agent.unread, agent.unsent)?;
    let now = Instant::now();
    let left = upgrade::take_watches(left)?;
    let pipes = pipes.into_iter().map(upgrade::take).collect::<io::Result<Vec<_>>>()?;
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    let outputs = Outputs::start(&options.work_dir)?;
    drop(pipes);
    let mut tasks = Tasks::new(Workers::new(Common::new(null()?, oom_score, outputs))?);
    upgrade::resume(&mut tasks, left, queued, ends, now);
    let mut resumed = EventLoop::new(options, Peers::new(listener), tasks)?;
    resumed.resume(connection)?;
    Ok(resumed)
}

/// The listening socket that the agent gave as descriptor 0, with `/dev/null` in its place.
fn take_listener() -> io::Result<UnixListener> {
    let listener = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdin(), 3)?;
    rustix::stdio::dup2_stdin(&null()?)?;
    // The agent has called `listen` already, so that it can connect before we run. Calling it again
    // makes the kernel name this process as the peer of clients.
    rustix::net::listen(&listener, BACKLOG)?;
    let listener = UnixListener::from(listener);
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn null() -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open("/dev/null", flags, Mode::empty())?)
}

/// Protects the launcher from being killed for memory, and returns the value that its tasks get
/// instead.
fn protect_from_oom() -> Option<Vec<u8>> {
    let own = fs::read(OOM_SCORE).ok()?;
    cgroups::write(OOM_SCORE.as_ref(), b"-1000").ok()?;
    Some(own)
}
