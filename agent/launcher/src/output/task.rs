//! Copies the output of one task from its pipes to its sandbox. Blocks on the disk, never on a pipe.
//!
//! Each task costs the launcher two open files, or four without root. These count toward the limit
//! that the launcher inherits from the agent.

use std::fs::File;
use std::io::{self, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;

use meros_runtime::clock::Clock;
use meros_runtime::task_output::{OutputFile, STREAMS, open_sandbox};
use rustix::event::epoll;
use rustix::io::Errno;

use super::pipes::Ends;

/// So much of a stream is copied before it is another's turn.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// The size of a pipe that is in use: so much output can wait for the next launcher.
const PIPE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct TaskOutput {
    /// Without links.
    sandbox: PathBuf,
    /// `None` once all writers have closed it.
    streams: [Option<Stream>; 2],
}

#[derive(Debug)]
struct Stream {
    pipe: OwnedFd,
    file: OutputFile,
    /// The file, if a task could take from the launcher the right to open it again.
    kept: Option<File>,
    is_used: bool,
    is_dropping: bool,
}

impl TaskOutput {
    pub(super) fn new(sandbox: PathBuf, pipes: Ends, files: [Option<File>; 2]) -> Self {
        let mut streams = pipes.into_iter().zip(files).zip(STREAMS).map(|((pipe, kept), name)| {
            Stream { pipe, file: OutputFile::new(name), kept, is_used: false, is_dropping: false }
        });
        Self { sandbox, streams: [streams.next(), streams.next()] }
    }

    pub(super) fn pipes(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.streams.iter().flatten().map(|stream| stream.pipe.as_fd())
    }

    /// Each open pipe with the index of its stream.
    pub(super) fn numbered_pipes(&self) -> impl Iterator<Item = (usize, BorrowedFd<'_>)> {
        let streams = self.streams.iter().enumerate();
        streams.filter_map(|(index, stream)| Some((index, stream.as_ref()?.pipe.as_fd())))
    }

    /// Copies a piece of a stream, and returns its length. A pipe that has ended is removed from
    /// `epoll` and closed.
    fn copy_piece(&mut self, index: usize, epoll: &OwnedFd) -> usize {
        let mut buffer = [MaybeUninit::uninit(); PIECE_BYTES];
        let Some(stream) = &mut self.streams[index] else { return 0 };
        match rustix::io::read(&stream.pipe, &mut buffer) {
            Err(Errno::AGAIN | Errno::INTR) => 0,
            Ok(([], _)) | Err(_) => {
                // A child that is being started may have a copy, which would keep it in the set.
                let _ = epoll::delete(epoll, &stream.pipe);
                self.streams[index] = None;
                0
            }
            Ok((piece, _)) => {
                stream.write(&self.sandbox, piece);
                self.streams[1 - index].iter_mut().for_each(|other| other.file.interrupt());
                piece.len()
            }
        }
    }

    /// Copies a piece of a stream that has become readable, and returns its length. If the other stream waits, it
    /// copies all that is in the pipe: a crash's message must not overtake the output before it.
    pub(super) fn copy_next(&mut self, index: usize, epoll: &OwnedFd) -> usize {
        let length = self.copy_piece(index, epoll);
        if length == PIECE_BYTES && self.waiting(1 - index) > 0 {
            self.copy_waiting(index, epoll);
        }
        length
    }

    /// Copies what is in the pipes now, and notices their end. A process that goes on writing
    /// doesn't prolong this.
    pub(super) fn copy_rest(&mut self, epoll: &OwnedFd) {
        (0..STREAMS.len()).for_each(|index| self.copy_waiting(index, epoll));
    }

    fn copy_waiting(&mut self, index: usize, epoll: &OwnedFd) {
        for _ in 0..=self.waiting(index).div_ceil(PIECE_BYTES as u64) {
            self.copy_piece(index, epoll);
        }
    }

    /// The bytes in a stream's pipe.
    fn waiting(&self, index: usize) -> u64 {
        let stream = self.streams[index].as_ref();
        stream.and_then(|it| rustix::io::ioctl_fionread(&it.pipe).ok()).unwrap_or(0)
    }
}

impl Stream {
    fn write(&mut self, sandbox: &std::path::Path, piece: &[u8]) {
        // Other users than root have a small allowance for all their pipes.
        if !std::mem::replace(&mut self.is_used, true) && rustix::process::geteuid().is_root() {
            let _ = rustix::pipe::fcntl_setpipe_size(&self.pipe, PIPE_BYTES);
        }
        let now = Clock::start().now().wall;
        let mut written = open_sandbox(sandbox).and_then(|it| self.file.append(&it, piece, now));
        if let (Err(error), Some(kept)) = (&written, &mut self.kept)
            && error.kind() == io::ErrorKind::PermissionDenied
        {
            written = kept.write_all(piece);
        }
        if let (Err(error), false) = (&written, self.is_dropping) {
            eprintln!("dropping output for {}: {error}", sandbox.display());
        }
        self.is_dropping = written.is_err();
    }
}
