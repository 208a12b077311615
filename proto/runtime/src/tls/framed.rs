//! Framed TLS connections between members, used directly by threads.
//!
//! Avoids the latency of waking an async task for each message. The connecting side sends, the
//! other one receives. ALPN tells them from HTTP. After a handshake with [`write_frame`] and
//! [`read_frame`], the sides use a [`FrameWriter`] and a [`FrameReader`]. Each frame is preceded by
//! its length in four bytes.

use std::io::{self, IoSlice, Read as _, Write as _};
use std::net::{self, Shutdown};

use futures_util::future::BoxFuture;
use rustls::{ClientConnection, ServerConnection, StreamOwned};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{client, server};

use super::Party;

/// The ALPN protocol.
pub(super) const PROTOCOL: &[u8] = b"meros-line";
/// The maximum size of a frame.
const FRAME_BYTES_MAX: usize = 256 << 20;
/// The maximum size of the send buffer: two frames.
const BUFFER_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// A framed connection that another member opened to this host.
pub struct FramedConnection {
    /// The other member's kind, according to its certificate.
    pub party: Option<Party>,
    /// For the handshake.
    pub stream: Box<server::TlsStream<TcpStream>>,
    /// Completes when the other member is [shut out](super::shut_out). The receiver must close the connection then.
    pub shut_out: BoxFuture<'static, ()>,
}

/// Whether a connection is framed, according to ALPN.
pub(crate) fn is_framed(stream: &server::TlsStream<TcpStream>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(PROTOCOL)
}

/// Sends a frame of the handshake.
///
/// # Errors
/// The connection broke.
pub async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    stream.write_u32(length_field(frame)?).await?;
    stream.write_all(frame).await?;
    stream.flush().await
}

/// Receives a frame of the handshake.
///
/// # Errors
/// The connection broke, or the frame is invalid.
pub async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = length(stream.read_u32().await?)?;
    let mut frame = Vec::new();
    match stream.take(length).read_to_end(&mut frame).await? as u64 == length {
        true => Ok(frame),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// The sending side. Dropping it closes the connection.
pub struct FrameWriter {
    socket: net::TcpStream,
    tls: ClientConnection,
}

impl FrameWriter {
    /// Also returns a handle that waits for the connection's end.
    ///
    /// # Errors
    /// Too many open files.
    pub fn new(stream: client::TlsStream<TcpStream>) -> io::Result<(Self, Closed)> {
        let (socket, mut tls) = stream.into_inner();
        let socket = socket.into_std()?;
        let closed = Closed(TcpStream::from_std(socket.try_clone()?)?);
        tls.set_buffer_limit(Some(BUFFER_BYTES_MAX));
        Ok((Self { socket, tls }, closed))
    }

    /// Sends a frame without blocking. What the socket doesn't accept now is sent with the next
    /// frame or by [`flush`](Self::flush).
    ///
    /// # Errors
    /// The frame is too large, the connection broke, or the send buffer is full, which closes the
    /// connection.
    pub fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let length = length_field(frame)?.to_be_bytes();
        let written =
            self.tls.writer().write_vectored(&[IoSlice::new(&length), IoSlice::new(frame)])?;
        if written < length.len() + frame.len() {
            self.close();
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.flush()
    }

    /// Sends buffered data without blocking.
    ///
    /// # Errors
    /// The connection broke.
    pub fn flush(&mut self) -> io::Result<()> {
        self.write_buffered().inspect_err(|_| self.close())
    }

    fn close(&self) {
        // It may be closed already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    fn write_buffered(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.socket) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Drop for FrameWriter {
    fn drop(&mut self) {
        self.close();
    }
}

/// Waits for the end of a connection.
pub struct Closed(TcpStream);

impl Closed {
    /// Returns once the other side has closed the connection.
    pub async fn wait(self) {
        // The other side never sends data, so a readable socket means that it was closed.
        let _ = self.0.readable().await;
    }
}

/// The receiving side.
pub struct FrameReader(StreamOwned<ServerConnection, net::TcpStream>);

impl FrameReader {
    /// For a thread that may block.
    ///
    /// # Errors
    /// The socket can't be switched to blocking.
    pub fn new(stream: server::TlsStream<TcpStream>) -> io::Result<Self> {
        let (socket, tls) = stream.into_inner();
        let socket = socket.into_std()?;
        socket.set_nonblocking(false)?;
        Ok(Self(StreamOwned::new(tls, socket)))
    }

    /// The socket. Shutting it down from another thread ends [`read`](Self::read).
    ///
    /// # Errors
    /// Too many open files.
    pub fn socket(&self) -> io::Result<net::TcpStream> {
        self.0.sock.try_clone()
    }

    /// Waits for the next frame.
    ///
    /// # Errors
    /// The connection was closed.
    pub fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = [0; 4];
        self.0.read_exact(&mut bytes)?;
        let length = length(u32::from_be_bytes(bytes))?;
        let mut frame = Vec::new();
        match (&mut self.0).take(length).read_to_end(&mut frame)? as u64 == length {
            true => Ok(frame),
            false => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

fn length_field(frame: &[u8]) -> io::Result<u32> {
    match frame.len() <= FRAME_BYTES_MAX {
        true => Ok(frame.len() as u32),
        false => Err(io::Error::other(format!("a frame of {} bytes is too long", frame.len()))),
    }
}

fn length(field: u32) -> io::Result<u64> {
    match field as usize <= FRAME_BYTES_MAX {
        true => Ok(field.into()),
        false => Err(io::Error::other(format!("a frame of {field} bytes is too long"))),
    }
}
