//! HTTP/1.1 over a plain TCP connection (RFC 9112), without the project's own HTTP client.

use std::net::SocketAddr;

use meros_test_kit::within_patience;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// A complete answer.
#[derive(Debug)]
pub(crate) struct Raw {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Sends bytes and reads the complete answer.
///
/// # Panics
/// When the answer isn't HTTP.
pub(crate) async fn exchange(address: SocketAddr, request: &[u8]) -> Raw {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    stream.write_all(request).await.expect("it is read");
    let mut answer = Vec::new();
    let read = within_patience("the answer's end", stream.read_to_end(&mut answer)).await;
    read.expect("the answer is whole");
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let (head, body) =
        answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no HTTP: {answer:?}"));
    Raw { status: status(head), head: head.to_owned(), body: body.to_owned() }
}

/// An endless answer: RecordIO in chunks.
pub(crate) struct Records {
    connection: BufReader<TcpStream>,
    /// The status line and headers.
    pub(crate) head: String,
    unread: Vec<u8>,
}

impl Records {
    /// Sends a request and reads the answer's head.
    pub(crate) async fn open(address: SocketAddr, request: &[u8]) -> Self {
        let mut connection = BufReader::new(TcpStream::connect(address).await.expect("it listens"));
        connection.write_all(request).await.expect("it is read");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = within_patience("the answer's head", connection.read_line(&mut head)).await;
            assert_ne!(read.expect("text"), 0, "the connection was closed: {head}");
        }
        Self { connection, head, unread: Vec::new() }
    }

    /// The next record. `None`: the stream has ended.
    pub(crate) async fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(record) = self.record() {
                return Some(record);
            }
            let chunk = within_patience("a record", self.chunk()).await?;
            self.unread.extend(chunk);
        }
    }

    fn record(&mut self) -> Option<Vec<u8>> {
        let end = self.unread.iter().position(|byte| *byte == b'\n')?;
        let length = std::str::from_utf8(&self.unread[..end]).expect("a length is digits");
        let length: usize = length.parse().unwrap_or_else(|_| panic!("{length:?} is no length"));
        if self.unread.len() < end + 1 + length {
            return None;
        }
        Some(self.unread.drain(..end + 1 + length).skip(end + 1).collect())
    }

    async fn chunk(&mut self) -> Option<Vec<u8>> {
        let mut size = String::new();
        if self.connection.read_line(&mut size).await.ok()? == 0 {
            return None;
        }
        let size = usize::from_str_radix(size.trim(), 16).expect("a chunk begins with its size");
        let mut data = vec![0; size + 2];
        self.connection.read_exact(&mut data).await.ok()?;
        data.truncate(size);
        (size > 0).then_some(data)
    }
}

/// The value of a header.
pub(crate) fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = head.lines().filter_map(|line| line.split_once(':'));
    pairs.find(|(given, _)| given.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// The status code of an answer's head.
pub(crate) fn status(head: &str) -> u16 {
    let code = head.split_whitespace().nth(1).and_then(|code| code.parse().ok());
    code.unwrap_or_else(|| panic!("no HTTP answer: {head:?}"))
}
