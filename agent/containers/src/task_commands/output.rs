//! The end of what a check's command writes, which says why it has failed.

use std::ffi::CString;
use std::io;
use std::os::fd::OwnedFd;

use meros_agent_core::checks::Answer;
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

use crate::containerizer::fd_path;

/// It is sent in each status of an unhealthy task.
const CHECK_OUTPUT_BYTES_MAX: usize = 300;
const PIECE_BYTES: usize = 4 << 10;
/// What a pipe holds, unless its writer has enlarged it.
const PIPE_BYTES: usize = 64 << 10;

/// The last bytes of both streams.
#[derive(Debug, Default)]
pub struct Tail(Vec<u8>);

/// Where a command of the built-in runtime writes. The launcher opens it by its number, so it has to
/// stay open until the command has ended.
#[derive(Debug)]
pub struct Sink(OwnedFd);

impl Tail {
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(&bytes[bytes.len().saturating_sub(CHECK_OUTPUT_BYTES_MAX)..]);
        self.0.drain(..self.0.len().saturating_sub(CHECK_OUTPUT_BYTES_MAX));
    }

    /// Adds the output, as one line, to the answer of a command that has failed.
    pub(crate) fn explain(&self, answer: Answer) -> Answer {
        let text = String::from_utf8_lossy(&self.0);
        let words = text.split(|it: char| it.is_whitespace() || it.is_control());
        let line = Vec::from_iter(words.filter(|it| !it.is_empty())).join(" ");
        match answer {
            Answer::Exited(code) if code != 0 && !line.is_empty() => Answer::Complained(code, line),
            other => other,
        }
    }
}

impl Sink {
    pub fn open() -> io::Result<(Self, Receiver)> {
        // The command opens its end anew, so that one blocks.
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // Any user of the container may open it again, as `/dev/stdout`. It has no other name.
        rustix::fs::fchmod(&writer, Mode::from(0o666))?;
        Ok((Self(writer), Receiver::from_owned_fd(reader)?))
    }

    pub fn stdio(&self) -> [Option<(CString, u32)>; 3] {
        let output = || Some((fd_path(&self.0), OFlags::WRONLY.bits()));
        [None, output(), output()]
    }
}

/// Reads a command's output until it has its `answer`.
pub async fn explained(mut output: Receiver, answer: impl Future<Output = Answer>) -> Answer {
    let (mut tail, mut piece) = (Tail::default(), vec![0; PIECE_BYTES]);
    let reading = async {
        while let Ok(count @ 1..) = output.read(&mut piece).await {
            tail.add(&piece[..count]);
        }
        std::future::pending().await
    };
    let answer = tokio::select! {
        answer = answer => answer,
        never = reading => never,
    };
    // A process that it has left behind may write without end.
    for _ in 0..PIPE_BYTES / PIECE_BYTES {
        let Ok(count @ 1..) = rustix::io::read(&output, &mut piece[..]) else { break };
        tail.add(&piece[..count]);
    }
    tail.explain(answer)
}
