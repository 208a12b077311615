//! HTTP/1 byte by byte, without the corrections and retries of a real client.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};

use crate::leader::PATIENCE;

pub(crate) const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

pub(crate) struct Wire(pub(crate) BufReader<TcpStream>);

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Wire {
    pub(crate) fn new(stream: TcpStream) -> Self {
        stream.set_nodelay(true).unwrap();
        Self(BufReader::new(stream))
    }

    /// From `127.0.0.HOST`.
    pub(crate) async fn open(host: u8, to: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        Self::new(socket.connect(to).await.unwrap())
    }

    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        soon(self.0.write_all(bytes.as_ref())).await.unwrap();
    }

    pub(crate) async fn until(&mut self, end: &str) -> String {
        let mut text = String::new();
        while !text.ends_with(end) {
            text.push(
                soon(self.0.read_u8())
                    .await
                    .unwrap_or_else(|error| panic!("{error} after {text:?}"))
                    .into(),
            );
        }
        text
    }

    /// All until the other side closes.
    pub(crate) async fn rest(&mut self) -> String {
        let mut bytes = Vec::new();
        let _ = soon(self.0.read_to_end(&mut bytes)).await;
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(crate) async fn reply(&mut self) -> Reply {
        let head = self.until("\r\n\r\n").await;
        let reply = Reply { status: head[9..12].parse().unwrap(), head, body: String::new() };
        let mut body = vec![0; reply.header("content-length").parse().unwrap_or(0)];
        soon(self.0.read_exact(&mut body)).await.unwrap();
        Reply { body: String::from_utf8(body).unwrap(), ..reply }
    }

    pub(crate) async fn ask(&mut self, request: impl AsRef<[u8]>) -> Reply {
        self.send(request).await;
        self.reply().await
    }
}

impl Reply {
    /// Empty if there is none.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.head
            .lines()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix(": "))
            .unwrap_or_default()
    }

    /// The name of the instance, or the gateway's error.
    pub(crate) fn source(&self) -> String {
        [self.header("name"), self.header("meros-gateway-error")].concat()
    }
}

/// `url` has no scheme.
pub(crate) fn get(url: &str, headers: &[&str]) -> String {
    let (host, path) = url.split_once('/').unwrap_or((url, ""));
    let headers = String::from_iter(headers.iter().flat_map(|it| [it, "\r\n"]));
    format!("GET /{path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n")
}

pub(crate) fn with_body(method: &str, url: &str, body: &str) -> String {
    get(url, &[&format!("Content-Length: {}", body.len())]).replacen("GET", method, 1) + body
}

pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it happens in time")
}
