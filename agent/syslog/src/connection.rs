//! One connection to the receiver, whose orderly end confirms all that was written to it.
//!
//! A successful write says nothing: the bytes may wait in either host's kernel when the receiver dies. But a receiver
//! sees the end of a connection only after all that came before, and then closes its own side. If it closes with
//! unread bytes, or dies with some, its kernel resets the connection instead.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use meros_runtime::backoff::Backoff;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::flags::Address;
use crate::tls::Tls;

const CONNECT_SECS_MAX: u64 = 10;
/// For one write, and for the receiver to read the rest of a connection.
const WAIT_SECS_MAX: u64 = 60;

#[derive(Debug)]
pub(crate) struct Connection(Either<TcpStream, Box<TlsStream<TcpStream>>>);

impl Connection {
    pub(crate) async fn open(address: &Address, tls: Option<&Tls>) -> io::Result<Self> {
        within(CONNECT_SECS_MAX, "accept a connection", async {
            let socket = TcpStream::connect((&*address.host.to_str(), address.port)).await?;
            socket.set_nodelay(true)?;
            let Some(tls) = tls else { return Ok(Self(Either::Left(socket))) };
            let connector = TlsConnector::from(Arc::clone(&tls.config));
            let stream = connector.connect(address.host.clone(), socket).await?;
            Ok(Self(Either::Right(Box::new(stream))))
        })
        .await
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        within(WAIT_SECS_MAX, "read", async {
            self.0.write_all(bytes).await?;
            self.0.flush().await
        })
        .await
    }

    /// Returns when the receiver has ended the connection unasked. Cancel-safe.
    pub(crate) async fn lost(&mut self) -> io::Error {
        let closed = || io::Error::other("the receiver closed the connection");
        self.read_to_end().await.err().unwrap_or_else(closed)
    }

    /// Succeeds once the receiver has read all.
    pub(crate) async fn confirm(mut self) -> io::Result<()> {
        if let Some(error) = self.lost().now_or_never() {
            return Err(error);
        }
        within(WAIT_SECS_MAX, "read to the end and close the connection", async {
            self.0.shutdown().await?;
            self.read_to_end().await?;
            // The receiver may have closed while our last bytes were on their way, and then a reset is yet to come.
            // The socket has a peer until that or the acknowledgement of its own end arrives. No event tells.
            let socket = self.socket();
            let mut backoff = Backoff::new(Duration::from_millis(1), Duration::from_secs(1));
            while socket.peer_addr().is_ok() {
                tokio::time::sleep(backoff.next_pause()).await;
            }
            socket.take_error()?.map_or(Ok(()), Err)
        })
        .await
    }

    /// Receivers send nothing but the records of TLS. Many leave out its last one.
    async fn read_to_end(&mut self) -> io::Result<()> {
        loop {
            match self.0.read(&mut [0; 256]).await {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    fn socket(&self) -> &TcpStream {
        match &self.0 {
            Either::Left(socket) => socket,
            Either::Right(stream) => stream.get_ref().0,
        }
    }
}

async fn within<T>(
    seconds: u64,
    what: &str,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout(Duration::from_secs(seconds), work).await.unwrap_or_else(|_| {
        let why = format!("the receiver didn't {what} within {seconds} s");
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Our end, and the receiver's.
    async fn connect() -> (Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = format!("tcp://{}", listener.local_addr().expect("it listens"));
        let address = Address::parse(&address).expect("it is valid");
        let connection = Connection::open(&address, None).await.expect("it listens");
        (connection, listener.accept().await.expect("a connection").0)
    }

    #[tokio::test]
    async fn only_a_receiver_that_has_read_all_confirms() {
        for (read, is_confirmed) in [(3, true), (2, false), (0, false)] {
            let (mut connection, mut receiver) = connect().await;
            connection.write(b"abc").await.expect("there is room");
            let mut confirming = Box::pin(connection.confirm());
            assert!((&mut confirming).now_or_never().is_none());
            receiver.readable().await.expect("the bytes arrive");
            receiver.read_exact(&mut vec![0; read]).await.expect("they are there");
            drop(receiver);
            assert_eq!(confirming.await.is_ok(), is_confirmed, "{read} bytes were read");
        }
    }

    #[tokio::test]
    async fn a_receiver_that_closed_before_the_last_write_confirms_nothing() {
        let (mut connection, receiver) = connect().await;
        drop(receiver);
        let written = connection.write(b"abc").await;
        written.and(connection.confirm().await).expect_err("nobody has read it");
    }
}
