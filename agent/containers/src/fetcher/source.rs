//! Where things are read from: files of this host, servers, and the URI itself.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use meros_runtime::client::outside;
use reqwest::{Client, Response, StatusCode, Url, redirect};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::archive;
use super::reach::Reach;
use super::rights::{self, Rights};
use super::uri::Source;

/// So many redirections lead nowhere.
const REDIRECTIONS_MAX: usize = 50;
/// Pieces of an answer that may wait for the disk.
const PIECES_AHEAD: usize = 8;

/// Reads from servers. Proxies are those of the agent's environment: `http_proxy`, `https_proxy`,
/// `all_proxy`, `no_proxy`.
#[derive(Debug)]
pub(super) struct Sources {
    /// A server may say nothing for so long.
    patience: Duration,
    /// Made when it is needed: it reads all certificates of the host.
    client: OnceLock<Client>,
    /// It is for confined tasks: see [`Reach`].
    reach: Option<Reach>,
    /// For the servers that those may use wherever they are.
    shared_client: OnceLock<Client>,
}

/// Something that is about to be read.
#[derive(Debug)]
pub(super) struct Content {
    /// Its length in bytes, if that is known before.
    pub(super) size: Option<u64>,
    from: From,
}

#[derive(Debug)]
enum From {
    File(File),
    Http(Box<Response>),
    Data(Vec<u8>),
}

impl Sources {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, client: OnceLock::new(), reach: None, shared_client: OnceLock::new() }
    }

    pub(super) fn confined(patience: Duration, reach: Reach) -> Self {
        Self { reach: Some(reach), ..Self::new(patience) }
    }

    /// Finds what is to be read, as far as `rights` permit.
    ///
    /// # Errors
    /// Why there is nothing, for the framework.
    pub(super) async fn open(&self, source: &Source, rights: &Rights) -> Result<Content, String> {
        match source {
            Source::File(_) if self.reach.is_some() => {
                Err("a task of a namespace can't fetch files of the host".to_owned())
            }
            Source::File(path) => {
                let at = path.clone();
                let opened = rights::with(rights, move || {
                    // Not to wait for the other end of a pipe.
                    let file =
                        File::options().read(true).custom_flags(libc::O_NONBLOCK).open(at)?;
                    let there = file.metadata()?;
                    if !there.is_file() {
                        return Err(io::Error::other("it is no file"));
                    }
                    Ok((file, there.len()))
                });
                let (file, size) =
                    opened.await.map_err(|error| format!("open {}: {error}", path.display()))?;
                Ok(Content { size: Some(size), from: From::File(file) })
            }
            Source::Data(data) => {
                Ok(Content { size: Some(data.len() as u64), from: From::Data(data.clone()) })
            }
            Source::Http(url) => {
                let mut is_shared = false;
                if let Some(reach) = &self.reach {
                    let url = Url::parse(url).map_err(|error| error.to_string())?;
                    is_shared = reach.is_shared(&url);
                    if !is_shared {
                        reach.prepare(&url).await?;
                    }
                }
                let answer =
                    self.client(is_shared).get(url).send().await.map_err(|error| reason(&error))?;
                match answer.status() {
                    StatusCode::OK => {}
                    status => {
                        let code = status.as_u16();
                        let why = "Error downloading resource, received HTTP return code";
                        return Err(format!("{why} {code}"));
                    }
                }
                Ok(Content { size: answer.content_length(), from: From::Http(Box::new(answer)) })
            }
        }
    }

    fn client(&self, is_shared: bool) -> &Client {
        let client = if is_shared { &self.shared_client } else { &self.client };
        client.get_or_init(|| {
            let builder = outside::builder(meros_runtime::tls::public::client_config())
                .user_agent(concat!("meros-agent/", env!("CARGO_PKG_VERSION")))
                .redirect(redirect::Policy::limited(REDIRECTIONS_MAX))
                .connect_timeout(self.patience)
                .read_timeout(self.patience);
            let builder = match &self.reach {
                Some(reach) => reach.confine(builder, is_shared, REDIRECTIONS_MAX),
                None => builder,
            };
            builder.build().expect("what it is made with is constant")
        })
    }
}

impl Content {
    /// Writes all of it to `file`, with these rights, as quotas of the disk go by them; how many bytes that
    /// were.
    ///
    /// # Errors
    /// What broke off, for the framework.
    pub(super) async fn save(
        self,
        mut file: File,
        rights: &Rights,
        stop: &CancellationToken,
    ) -> Result<u64, String> {
        let mut answer = match self.from {
            From::Http(answer) => answer,
            From::Data(data) => {
                let write = move || file.write_all(&data).map(|()| data.len() as u64);
                return rights::with(rights, write).await.map_err(|error| error.to_string());
            }
            From::File(from) => {
                let stop = stop.clone();
                let copied = rights::with(rights, move || archive::copy(from, &mut file, &stop));
                return copied.await.map_err(|error| error.to_string());
            }
        };
        let (pieces, mut came) = mpsc::channel::<Bytes>(PIECES_AHEAD);
        let write = rights::with(rights, move || {
            let mut written = 0;
            while let Some(piece) = came.blocking_recv() {
                file.write_all(&piece)?;
                written += piece.len() as u64;
            }
            Ok(written)
        });
        let read = async move {
            while let Some(piece) = answer.chunk().await.map_err(|error| reason(&error))? {
                if pieces.send(piece).await.is_err() {
                    // Why it isn't written any more is told by who wrote.
                    break;
                }
            }
            Ok(())
        };
        let (written, read): (_, Result<(), String>) = tokio::join!(write, read);
        read.and(written.map_err(|error| error.to_string()))
    }
}

/// The innermost cause: those around it only repeat what was asked for.
fn reason(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::TcpListener;
    use std::thread;

    #[tokio::test]
    async fn a_server_that_falls_silent_is_given_up() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let sources = Sources::new(Duration::from_millis(200));
        for said in ["", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nsome"] {
            let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
            let address = listener.local_addr().expect("it is bound");
            // It ends when the other side has had enough.
            thread::spawn(move || {
                let (mut stream, _) = listener.accept().expect("somebody asks");
                // An answer before the question would be another fault.
                stream.read_exact(&mut [0; 4]).expect("it is asked");
                stream.write_all(said.as_bytes()).expect("it is open");
                let _ = stream.read_to_end(&mut Vec::new());
            });
            let source = Source::Http(format!("http://{address}/"));
            let fetched = async {
                let content = sources.open(&source, &None).await?;
                let file = File::create(dir.path().join("file")).expect("writable");
                content.save(file, &None, &CancellationToken::new()).await
            };
            let fetched = tokio::time::timeout(Duration::from_secs(60), fetched).await;
            let refused = fetched.expect("it has given up").expect_err("the server is silent");
            assert!(refused.contains("timed out"), "{said:?}: {refused}");
        }
    }
}
