//! Connects to a container's main process. Its output is read from the sandbox, so a slow client never blocks it.

use std::io::{self, SeekFrom};
use std::os::fd::OwnedFd;
use std::path::Path;

use meros_agent_base::sandbox::logs;
use meros_launcher::pidfd;
use meros_plugin_api::container_runtime::{Output, Session};
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn;
use rustix::fs::{Mode, OFlags, inotify};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};
use tokio::fs::File;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncReadExt, AsyncSeekExt, Interest};
use tokio::sync::mpsc;

use super::streams::{self, PIECE_BYTES, Stream};
use crate::containerizer::handle::Containerizer;
use crate::containerizer::isolators::fd_path;
use crate::containerizer::live::LiveContainer;
use crate::launcher::watch::register;

/// A sandbox's output from now on.
struct Follower {
    changes: AsyncFd<OwnedFd>,
    files: Vec<(File, Stream)>,
}

impl Containerizer {
    /// The session has no input if the container's is `/dev/null`.
    pub fn attach(&self, id: &ContainerId, sandbox: &Path) -> io::Result<Session> {
        let live = self
            .get(id)
            .filter(|it| it.pid().is_some())
            .ok_or_else(|| io::Error::other("the container is not running"))?;
        let (follower, stdin) = (Follower::open(sandbox)?, open_input(&live)?);
        let (mut session, end) = Session::open();
        session.input = session.input.filter(|_| stdin.is_some());
        spawn(async move {
            tokio::select! {
                _ = follower.copy(&live, &end.output) => {}
                () = end.output.closed() => {}
                never = streams::write_input(stdin, end.input, end.resize) => match never {},
            }
            if let Some(Ok(exit)) = live.end.get() {
                let _ = end.exit.send(exit.status);
            }
        });
        Ok(session)
    }
}

fn open_input(live: &LiveContainer) -> io::Result<Option<OwnedFd>> {
    let Some(state) = live.state() else { return Ok(None) };
    let opened = match state.terminal_relay {
        Some((pid, identity)) => pidfd::open_same(pid, identity)?
            .map(|relay| pidfd_getfd(relay, 0, PidfdGetfdFlags::empty())),
        None => state.stdin.as_ref().map(|pipe| {
            rustix::fs::open(pipe, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())
        }),
    };
    Ok(opened.transpose()?)
}

impl Follower {
    fn open(sandbox: &Path) -> io::Result<Self> {
        let changes =
            inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK)?;
        let mut files = Vec::new();
        for (name, stream) in [("stdout", Output::Stdout as Stream), ("stderr", Output::Stderr)] {
            let file = OwnedFd::from(logs::open(&sandbox.join(name))?);
            inotify::add_watch(&changes, fd_path(&file), inotify::WatchFlags::MODIFY)?;
            rustix::fs::seek(&file, rustix::fs::SeekFrom::End(0))?;
            files.push((File::from_std(file.into()), stream));
        }
        Ok(Self { changes: register(changes)?, files })
    }

    async fn copy(mut self, live: &LiveContainer, output: &mpsc::Sender<Output>) -> io::Result<()> {
        loop {
            let has_ended = live.released.is_cancelled();
            while self.copy_pieces(output).await? {}
            let drain = |events: &OwnedFd| Ok(rustix::io::read(events, &mut [0; 512])?);
            let changed = self.changes.async_io(Interest::READABLE, drain);
            match has_ended {
                true => return Ok(()),
                false => live.released.run_until_cancelled(changed).await.transpose()?,
            };
        }
    }

    /// One piece of each file; false if there was none.
    async fn copy_pieces(&mut self, output: &mpsc::Sender<Output>) -> io::Result<bool> {
        let mut has_more = false;
        for (file, stream) in &mut self.files {
            // It was rotated.
            if file.metadata().await?.len() < file.stream_position().await? {
                file.seek(SeekFrom::Start(0)).await?;
            }
            let mut piece = Vec::with_capacity(PIECE_BYTES);
            if file.read_buf(&mut piece).await? > 0 {
                output.send(stream(piece.into())).await.map_err(io::Error::other)?;
                has_more = true;
            }
        }
        Ok(has_more)
    }
}
