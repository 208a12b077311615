//! Debian's `docker-registry` on a Unix socket, and servers in front of it that behave as a test says.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Digest;
use crate::test_images::{Layer, config_of};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

pub(super) struct Registry {
    process: Child,
    directory: TempDir,
}

/// A request or an answer.
#[derive(Debug, Clone, Default)]
pub(super) struct Message {
    pub(super) first_line: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
}

/// A request that a test decides about.
pub(super) struct Call {
    pub(super) request: Message,
    /// How often the same method and target came before.
    pub(super) repeats: usize,
    socket: PathBuf,
}

pub(super) struct Front {
    /// `127.0.0.1:PORT`
    pub(super) host: String,
    requests: Arc<Mutex<Vec<Message>>>,
}

type Behaviour = dyn Fn(Call) -> Message + Send + Sync;

impl Registry {
    pub(super) fn start() -> Option<Self> {
        let directory = tempfile::tempdir().expect("a directory");
        let config = json!({
            "version": "0.1", "log": {"level": "error"}, "storage": {"inmemory": {}},
            "http": {"net": "unix", "addr": directory.path().join("socket")},
        });
        let file = directory.path().join("config.yml");
        std::fs::write(&file, config.to_string()).expect("it is ours");
        let mut command = Command::new("docker-registry");
        let started =
            command.arg("serve").arg(file).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let process = started.inspect_err(|_| eprintln!("skipped: needs docker-registry")).ok()?;
        let (registry, began) = (Self { process, directory }, Instant::now());
        while UnixStream::connect(registry.socket()).is_err() {
            assert!(began.elapsed() < Duration::from_secs(120), "docker-registry doesn't start");
            std::thread::sleep(Duration::from_millis(20));
        }
        Some(registry)
    }

    fn socket(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    /// Pushes `REPOSITORY:latest`, with the file `/id` and one more layer for each of `sizes`.
    pub(super) fn push(&self, repository: &str, id: &str, sizes: &[usize]) {
        let image = self.push_image(repository, id, sizes, "");
        self.put(repository, "latest", INDEX, &json!({"manifests": [image]}));
    }

    /// Returns its entry for an index, without a platform.
    pub(super) fn push_image(
        &self,
        repository: &str,
        id: &str,
        sizes: &[usize],
        architecture: &str,
    ) -> Value {
        let large = sizes.iter().map(|size| Layer::default().file("large", vec![7; *size]));
        let layers = Vec::from_iter(large.chain([Layer::default().file("id", id)]));
        self.push_layers(repository, id, &layers, architecture)
    }

    pub(super) fn push_layers(
        &self,
        repository: &str,
        tag: &str,
        layers: &[Layer],
        architecture: &str,
    ) -> Value {
        let mut config = config_of(layers);
        config["architecture"] = architecture.into();
        let blob = |kind: &str, bytes: &[u8]| {
            let upload = self.send(format!("POST /v2/{repository}/blobs/uploads/"), "", b"");
            let place =
                upload.header("location").split_once("/v2/").expect("a location").1.to_owned();
            self.send(
                format!("PUT /v2/{place}&digest={}", Digest::of(bytes)),
                "application/octet-stream",
                bytes,
            );
            descriptor(&format!("application/vnd.oci.image.{kind}"), bytes)
        };
        let layers = Value::from_iter(layers.iter().map(|layer| blob("layer.v1.tar", &layer.0)));
        let config = blob("config.v1+json", config.to_string().as_bytes());
        self.put(repository, tag, MANIFEST, &json!({"config": config, "layers": layers}))
    }

    pub(super) fn push_index(&self, repository: &str, entries: &[Value]) {
        self.put(repository, "latest", INDEX, &json!({"manifests": entries}));
    }

    fn put(&self, repository: &str, tag: &str, media_type: &str, document: &Value) -> Value {
        let mut document = document.clone();
        (document["schemaVersion"], document["mediaType"]) = (2.into(), media_type.into());
        let bytes = document.to_string().into_bytes();
        self.send(format!("PUT /v2/{repository}/manifests/{tag}"), media_type, &bytes);
        descriptor(media_type, &bytes)
    }

    fn send(&self, line: String, media_type: &str, body: &[u8]) -> Message {
        let request = Message { first_line: line, body: body.to_vec(), ..Message::default() };
        let request = request.with("host", "registry").with("content-type", media_type);
        let request = request.with("content-length", &body.len().to_string());
        let answer = Call { request, repeats: 0, socket: self.socket() }.forward();
        assert!(
            answer.first_line.starts_with('2'),
            "{} {}",
            answer.first_line,
            answer.body.escape_ascii()
        );
        answer
    }

    pub(super) fn front(&self, behave: impl Fn(Call) -> Message + Send + Sync + 'static) -> Front {
        self.front_with(None, behave)
    }

    /// Like Go's servers, it answers the wrong protocol with a 400 in plain text.
    pub(super) fn front_with(
        &self,
        tls: Option<ServerConfig>,
        behave: impl Fn(Call) -> Message + Send + Sync + 'static,
    ) -> Front {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let host = listener.local_addr().expect("an address").to_string();
        let (requests, socket, tls) =
            (Arc::new(Mutex::default()), self.socket(), tls.map(Arc::new));
        let (log, behave): (_, Arc<Behaviour>) = (Arc::clone(&requests), Arc::new(behave));
        let serve = move |mut stream: TcpStream| {
            let mut first = [0];
            stream.peek(&mut first)?;
            match (&tls, first == [0x16]) {
                (None, false) => answer(&mut stream, &log, &socket, &*behave),
                (Some(tls), true) => {
                    let tls = ServerConnection::new(Arc::clone(tls)).map_err(io::Error::other)?;
                    let mut encrypted = StreamOwned::new(tls, stream.try_clone()?);
                    answer(&mut encrypted, &log, &socket, &*behave)
                }
                _ => stream.write_all(b"HTTP/1.0 400 Bad Request\r\nContent-Length: 0\r\n\r\n"),
            }
            .ok();
            // Closing with unread input would reset the connection, and lose the answer.
            stream.shutdown(std::net::Shutdown::Write)?;
            io::copy(&mut stream, &mut io::sink())
        };
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let serve = serve.clone();
                std::thread::spawn(move || serve(stream));
            }
        });
        Front { host, requests }
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn descriptor(media_type: &str, bytes: &[u8]) -> Value {
    json!({"mediaType": media_type, "digest": Digest::of(bytes), "size": bytes.len()})
}

fn answer(
    stream: &mut (impl Read + Write),
    log: &Mutex<Vec<Message>>,
    socket: &std::path::Path,
    behave: &Behaviour,
) -> io::Result<()> {
    let mut reader = BufReader::new(&mut *stream);
    let mut request = Message::read_head(&mut reader)?;
    request.first_line = request.first_line.replace(" HTTP/1.1", "");
    reader
        .take(request.header("content-length").parse().unwrap_or(0))
        .read_to_end(&mut request.body)?;
    let repeats = {
        let mut log = log.lock().expect("no panic");
        log.push(request.clone());
        log.iter().filter(|it| it.first_line == request.first_line).count() - 1
    };
    let mut answer = behave(Call { request, repeats, socket: socket.to_owned() });
    if answer.header("content-length").is_empty() {
        answer.headers.push(("content-length".into(), answer.body.len().to_string()));
    }
    answer.write(&format!("HTTP/1.1 {}", answer.first_line), stream)
}

impl Message {
    /// An answer, as in `404 Not Found`.
    pub(super) fn status(status: &str) -> Self {
        Self { first_line: status.to_owned(), ..Self::default() }
    }

    pub(super) fn with(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map_or("", |it| &it.1)
    }

    fn read_head(reader: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = reader.lines();
        let first_line = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let header = |line: io::Result<String>| {
            line.ok()?.split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        Ok(Self { first_line, headers: lines.map_while(header).collect(), body: Vec::new() })
    }

    fn write(&self, first_line: &str, stream: &mut impl Write) -> io::Result<()> {
        let headers = String::from_iter(
            self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")),
        );
        stream
            .write_all(format!("{first_line}\r\n{headers}connection: close\r\n\r\n").as_bytes())?;
        stream.write_all(&self.body)?;
        stream.flush()
    }
}

impl Call {
    pub(super) fn has(&self, text: &str) -> bool {
        self.request.first_line.contains(text)
    }

    pub(super) fn authorization(&self) -> &str {
        self.request.header("authorization")
    }

    pub(super) fn rewritten(mut self, from: &str, to: &str) -> Self {
        self.request.first_line = self.request.first_line.replacen(from, to, 1);
        self
    }

    /// The registry's answer. HTTP/1.0 has no chunks.
    pub(super) fn forward(self) -> Message {
        let exchange = || {
            let mut stream = UnixStream::connect(&self.socket)?;
            self.request.write(&format!("{} HTTP/1.0", self.request.first_line), &mut stream)?;
            let mut reader = BufReader::new(stream);
            let mut answer = Message::read_head(&mut reader)?;
            answer.first_line = answer.first_line.replace("HTTP/1.0 ", "");
            reader.read_to_end(&mut answer.body).map(|_| answer)
        };
        exchange().unwrap_or_else(|_| Message::status("502 Bad Gateway"))
    }
}

impl Front {
    /// The requests since the last call, without the pings.
    pub(super) fn take(&self) -> Vec<Message> {
        let all = std::mem::take(&mut *self.requests.lock().expect("no panic"));
        all.into_iter().filter(|it| it.first_line != "GET /v2/").collect()
    }

    /// The same as methods and paths, without digests.
    pub(super) fn take_lines(&self) -> Vec<String> {
        let short =
            |it: Message| it.first_line.split("sha256:").next().unwrap_or_default().to_owned();
        self.take().into_iter().map(short).collect()
    }
}
