//! Gathers what HTTP/2 writes in one turn of its task.
//!
//! h2 flushes after every DATA frame that isn't tiny. That would cost a TLS record and a system call for each answer.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::socket::Socket;

/// A batch of this size is sent at once.
const BATCH_BYTES: usize = 32 << 10;

/// It ignores flushes: the task must call [`Batch::poll_send`] before it sleeps.
pub(super) struct Batch<'a>(RefCell<(&'a mut Socket, Vec<u8>)>);

impl<'a> Batch<'a> {
    pub(super) fn new(socket: &'a mut Socket) -> Self {
        Self(RefCell::new((socket, Vec::new())))
    }

    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (socket, bytes) = &mut *self.0.borrow_mut();
        while !bytes.is_empty() {
            match ready!(Pin::new(&mut *socket).poll_write(cx, bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => *bytes = bytes.split_off(count),
            }
        }
        Pin::new(socket).poll_flush(cx)
    }
}

impl AsyncRead for &Batch<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for &Batch<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.0.borrow().1.len() >= BATCH_BYTES {
            ready!(self.poll_send(cx))?;
        }
        let bytes = &mut self.0.borrow_mut().1;
        bytes.reserve((BATCH_BYTES / 2).saturating_sub(bytes.len()));
        Poll::Ready(io::Write::write_vectored(bytes, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// [`Socket::close`] does the rest.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }
}
