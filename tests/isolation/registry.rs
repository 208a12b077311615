//! A registry with bearer tokens that redirects blobs to a storage server, and misbehaves on request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::image::Image;

pub(crate) const REGISTRY: &str = "127.0.0.1:5000";
const STORAGE: &str = "127.0.0.1:5001";
/// `ann:secret`
pub(crate) const LOGIN: &str = "YW5uOnNlY3JldA==";

#[derive(Clone, Default)]
pub(crate) struct Registry(Arc<Mutex<Contents>>);

#[derive(Default)]
pub(crate) struct Contents {
    /// By tag or digest.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// The offsets from which large files were sent.
    pub(crate) downloads: Vec<usize>,
    /// For the next large file.
    pub(crate) fault: Option<Fault>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fault {
    Disconnect,
    Stall,
    FlipByte,
}

impl Registry {
    pub(crate) fn start() -> Self {
        let registry = Self::default();
        for address in [REGISTRY, STORAGE] {
            let (listener, registry) =
                (TcpListener::bind(address).expect("the network is ours"), registry.clone());
            std::thread::spawn(move || {
                for (stream, registry) in
                    listener.incoming().flatten().zip(std::iter::repeat(registry))
                {
                    let origins = [REGISTRY, STORAGE].map(|it| format!("http://{it}"));
                    std::thread::spawn(move || registry.answer(stream, &origins));
                }
            });
        }
        registry
    }

    /// Also serves HTTPS at `host`, with tokens and storage. Returns the certificate as PEM.
    pub(crate) fn serve_https(&self, host: &str) -> String {
        let made = rcgen::generate_simple_self_signed([host.to_owned()]).expect("a valid name");
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let config = ServerConfig::builder_with_provider(meros_runtime::tls::provider().into())
            .with_safe_default_protocol_versions()
            .expect("it has suites for both versions")
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key.into());
        let (config, registry) = (Arc::new(config.expect("they match")), self.clone());
        let listener = TcpListener::bind((host, 443)).expect("the network is ours");
        let origins = [host, host].map(|it| format!("https://{it}"));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let tls = ServerConnection::new(Arc::clone(&config)).expect("a valid config");
                let (registry, origins) = (registry.clone(), origins.clone());
                std::thread::spawn(move || {
                    registry.answer(StreamOwned::new(tls, stream), &origins)
                });
            }
        });
        let encoded = STANDARD.encode(made.cert.der());
        format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n")
    }

    /// Returns the image's name. Every repository has it; `private` needs [`LOGIN`].
    pub(crate) fn push(&self, tag: &str, image: &Image) -> String {
        let (index, blobs) = image.blobs();
        let blobs = blobs.into_iter().map(|(digest, bytes)| (digest.to_string(), bytes));
        self.contents().files.extend(blobs.chain([(tag.to_owned(), index.into())]));
        format!("{REGISTRY}/public:{tag}")
    }

    pub(crate) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().expect("no panic")
    }

    fn answer(
        &self,
        mut stream: impl Read + Write,
        [own, storage]: &[String; 2],
    ) -> io::Result<()> {
        let mut reader = BufReader::new(&mut stream);
        if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
            return Ok(());
        }
        let head = Vec::from_iter(
            reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
        );
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let path = head[0].split(' ').nth(1).unwrap_or_default();
        let name = path.rsplit('/').next().unwrap_or_default();
        let mut reply = |status: &str, body: &[u8]| send(&mut stream, status, body.len(), body);
        match (path.split(['/', '?']).nth(1), header("authorization: ")) {
            _ if head[0].starts_with("HEAD") => reply("405 No", b""),
            (Some("token"), login)
                if !path.contains("private") || login == Some(&format!("Basic {LOGIN}")) =>
            {
                reply("200 OK", br#"{"token":"t"}"#)
            }
            (Some("v2"), Some("Bearer t")) if path.contains("/blobs/") => {
                reply(&format!("307 Moved\r\nLocation: {storage}/storage/{name}"), b"")
            }
            // Clients keep the token only if the storage is the registry itself.
            (Some(part @ ("v2" | "storage")), token)
                if token == (part == "v2" || own == storage).then_some("Bearer t") =>
            {
                let offset =
                    header("range: bytes=").and_then(|it| it.trim_end_matches('-').parse().ok());
                self.send_file(stream, name, offset.unwrap_or(0))
            }
            _ => reply(
                &format!(
                    "401 No\r\nWWW-Authenticate: Bearer scope=\"a,realm=b\",realm=\"{own}/token\""
                ),
                b"",
            ),
        }
    }

    fn send_file(
        &self,
        mut stream: impl Read + Write,
        name: &str,
        offset: usize,
    ) -> io::Result<()> {
        let mut contents = self.contents();
        let Some(mut file) = contents.files.get(name).cloned() else {
            return send(stream, "404 No", 0, b"");
        };
        let (length, is_large) = (file.len(), file.len() > 500_000);
        contents.downloads.extend(is_large.then_some(offset));
        let fault = contents.fault.take_if(|_| is_large);
        drop(contents);
        match fault {
            Some(Fault::FlipByte) => file[length / 2] ^= 1,
            Some(_) => file.truncate(offset + 100_000),
            None => {}
        }
        send(
            &mut stream,
            if offset == 0 { "200 OK" } else { "206 Partial" },
            length - offset,
            &file[offset..],
        )?;
        if fault == Some(Fault::Stall) { stream.read_exact(&mut [0]) } else { Ok(()) }
    }
}

fn send(mut stream: impl Write, status: &str, length: usize, body: &[u8]) -> io::Result<()> {
    write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n")?;
    stream.write_all(body)?;
    stream.flush()
}
