//! A web server that answers as a test wants it to, and counts what it is asked for.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use meros_test_kit::until_true;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// What is said to who asks for a path.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Page {
    /// 200 with this text.
    Text(&'static str),
    /// 302 to this path.
    Moved(&'static str),
    /// Nothing but a status.
    Status(u16),
    /// Nothing, for as long as the other side waits.
    Silence,
}

/// The server. It ends with the test's runtime.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pages: Arc<Mutex<HashMap<String, (Page, usize)>>>,
}

impl Server {
    /// Has these pages; all others are 404.
    pub(crate) async fn start<const N: usize>(pages: [(&str, Page); N]) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let pages = pages.map(|(path, page)| (path.to_owned(), (page, 0)));
        let server = Self { address, pages: Arc::new(Mutex::new(pages.into())) };
        let pages = Arc::clone(&server.pages);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, Arc::clone(&pages)));
            }
        });
        server
    }

    /// Says something else from now on.
    pub(crate) fn set(&self, path: &str, page: Page) {
        self.pages().entry(path.to_owned()).or_insert((page, 0)).0 = page;
    }

    /// How often it was asked for a page that it has.
    pub(crate) fn asked(&self, path: &str) -> usize {
        self.pages().get(path).map_or(0, |(_, asked)| *asked)
    }

    pub(crate) async fn until_asked(&self, path: &str, times: usize) {
        until_true(&format!("{times} requests for {path}"), async || self.asked(path) >= times)
            .await;
    }

    fn pages(&self) -> MutexGuard<'_, HashMap<String, (Page, usize)>> {
        self.pages.lock().expect("nobody panics")
    }
}

async fn answer(mut stream: TcpStream, pages: Arc<Mutex<HashMap<String, (Page, usize)>>>) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        match stream.read_u8().await {
            Ok(byte) => request.push(byte),
            Err(_) => return,
        }
    }
    let request = String::from_utf8_lossy(&request).into_owned();
    let path = request.split(' ').nth(1).unwrap_or_default();
    let page = pages.lock().expect("nobody panics").get_mut(path).map(|(page, asked)| {
        *asked += 1;
        *page
    });
    let (status, location, text) = match page {
        Some(Page::Text(text)) => (200, String::new(), text),
        Some(Page::Moved(to)) => (302, format!("Location: {to}\r\n"), ""),
        Some(Page::Status(status)) => (status, String::new(), ""),
        Some(Page::Silence) => {
            let _ = stream.read_u8().await;
            return;
        }
        None => (404, String::new(), ""),
    };
    let length = text.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\n{location}Content-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    let _ = stream.write_all(format!("{head}{text}").as_bytes()).await;
}
