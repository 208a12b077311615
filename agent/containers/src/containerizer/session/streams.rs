//! Copies between a session's channels and pipes or terminals.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;

use bytes::{Buf, Bytes};
use meros_plugin_api::container_runtime::{Output, TerminalSize};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

use crate::containerizer::isolators::resize_terminal;
use crate::launcher::watch::register;

pub(super) const PIECE_BYTES: usize = 32 << 10;
/// The most that a pipe holds.
const BUFFERED_BYTES_MAX: usize = 1 << 20;

/// Makes [`Output::Stdout`] or [`Output::Stderr`].
pub(super) type Stream = fn(Bytes) -> Output;

/// Closes `stdin` at the end of the input. Without one, the input is discarded.
pub(super) async fn write_input(
    stdin: Option<OwnedFd>,
    mut input: mpsc::Receiver<Bytes>,
    mut sizes: mpsc::UnboundedReceiver<TerminalSize>,
) -> Infallible {
    let mut stdin = stdin.and_then(|it| register(it).ok());
    loop {
        tokio::select! {
            biased;
            Some(size) = sizes.recv() => drop(stdin.as_ref().map(|it| resize_terminal(it, size))),
            data = input.recv() => match (data, &stdin) {
                (Some(data), Some(open)) if write_and_resize(open, data.clone(), &mut sizes).await.is_ok() => {}
                (Some(_), _) => stdin = None,
                (None, _) => break,
            },
        }
    }
    drop((stdin, sizes));
    std::future::pending().await
}

/// A program may never read its input, and nothing else bounds the queue of sizes.
async fn write_and_resize(
    stdin: &AsyncFd<OwnedFd>,
    data: Bytes,
    sizes: &mut mpsc::UnboundedReceiver<TerminalSize>,
) -> io::Result<()> {
    let mut writing = std::pin::pin!(write_all(stdin, data));
    loop {
        tokio::select! {
            written = &mut writing => return written,
            Some(size) = sizes.recv() => drop(resize_terminal(stdin, size)),
        }
    }
}

async fn write_all(stdin: &AsyncFd<OwnedFd>, mut data: Bytes) -> io::Result<()> {
    // A task's terminal has to stay blocking for its relay. When it is writable, it takes at least one byte.
    let is_blocking = !rustix::fs::fcntl_getfl(stdin)?.contains(rustix::fs::OFlags::NONBLOCK);
    while !data.is_empty() {
        let write = |file: &OwnedFd| match is_blocking {
            true if poll(&mut [PollFd::new(file, PollFlags::OUT)], Some(&Timespec::default()))?
                == 0 =>
            {
                Err(io::ErrorKind::WouldBlock.into())
            }
            true => Ok(rustix::io::write(file, &data[..1])?),
            false => Ok(rustix::io::write(file, &data)?),
        };
        let length = stdin.async_io(Interest::WRITABLE, write).await?;
        data.advance(length);
    }
    Ok(())
}

/// Returns at the end of the output, which a terminal reports as an error. Also returns once `end` is ready and what
/// was written before is read: a process in the background may keep the output open.
pub(super) async fn read_output_until(
    end: impl Future,
    source: OwnedFd,
    stream: Stream,
    output: &mpsc::Sender<Output>,
) {
    let Ok(source) = register(source) else { return };
    let (mut buffer, mut end) = (vec![0; PIECE_BYTES], std::pin::pin!(end));
    let mut bytes_left = None;
    while bytes_left != Some(0) {
        let mut read = |it: &OwnedFd| Ok(rustix::io::read(it, &mut buffer[..])?);
        let length = match bytes_left {
            Some(_) => read(source.get_ref()),
            None => tokio::select! {
                biased;
                _ = &mut end => {
                    bytes_left = Some(BUFFERED_BYTES_MAX);
                    continue;
                }
                length = source.async_io(Interest::READABLE, read) => length,
            },
        };
        let Ok(length @ 1..) = length else { return };
        bytes_left = bytes_left.map(|left: usize| left.saturating_sub(length));
        if output.send(stream(Bytes::copy_from_slice(&buffer[..length]))).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustix::fs::{Mode, OFlags, open};
    use rustix::termios::tcgetwinsize;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_terminal_is_resized_while_nothing_reads_its_input() {
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let terminal = open("/dev/ptmx", flags, Mode::empty()).unwrap();
        let ((write, input), (resize, sizes)) = (mpsc::channel(1), mpsc::unbounded_channel());
        tokio::spawn(write_input(Some(terminal.try_clone().unwrap()), input, sizes));
        // The second waits until the first is being written.
        for _ in 0..2 {
            write.send(vec![b'\n'; BUFFERED_BYTES_MAX].into()).await.unwrap();
        }

        resize.send(TerminalSize { rows: 50, columns: 132 }).unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(write.capacity(), 0, "the input is stuck");
        assert_eq!(tcgetwinsize(&terminal).unwrap().ws_col, 132);
    }
}
