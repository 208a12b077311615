//! A client's socket, with or without TLS, which notes what passes through it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::state::{Client, Protocol};

const LINGER_MAX: Duration = Duration::from_secs(2);

pub(super) struct Socket {
    pub(super) stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    pub(super) client: Rc<Client>,
}

impl Socket {
    /// Ready when reading is worth a try.
    pub(super) fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Either::Left(stream) => stream.poll_read_ready(cx),
            Either::Right(stream) => Pin::new(stream).poll_fill_buf(cx).map_ok(|_| ()),
        }
    }

    /// Reads on for a moment if the client may be sending: closing would reset the connection, and the client
    /// could lose the last answer.
    pub(super) async fn close(&mut self) {
        let may_be_sending = !self.client.is_http1() || !self.client.is_settled();
        let closing = async {
            if self.stream.shutdown().await.is_ok() && may_be_sending {
                let _ = tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await;
            }
        };
        let _ = timeout(LINGER_MAX, closing).await;
    }

    fn note_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.client.is_flushed.set(false);
        self.client.is_congested.set(written.is_pending());
        // Answers to HTTP/2's pings are no progress.
        if written.is_ready() && self.client.protocol.get() != Protocol::Http2 {
            self.client.progress.set(Instant::now());
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        match self.client.protocol.get() {
            Protocol::Http1 => self.client.framing.borrow_mut().observe(&buffer.filled()[before..]),
            Protocol::Http2 => {}
            Protocol::Tunnel => self.client.progress.set(Instant::now()),
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.client.is_flushed.get() {
            let flushed = Pin::new(&mut self.stream).poll_flush(cx);
            self.client.is_congested.set(flushed.is_pending());
            ready!(flushed)?;
            self.client.is_flushed.set(true);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
