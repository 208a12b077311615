//! A namespace's blobs in the masters' registry.

mod part;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::time::{Duration, Instant};

use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::is_outage;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::print::with_progress;
use meros_sdk::http::{Method, StatusCode, Streaming};
use meros_web::show;
use ring::digest::{Context, SHA256};

pub use part::{Part, digest_of};

/// What one request carries, and so the most that is sent twice.
const CHUNK_BYTES: u64 = 16 << 20;
/// An upload is given up when it has made no progress for so long.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The last request of an upload waits for the copies on other servers.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(30);

pub struct Blobs {
    pub master: Api,
    pub namespace: String,
    /// The servers that have refused an upload for lack of room.
    full: RefCell<BTreeSet<String>>,
}

/// How far an upload is.
#[derive(Default)]
struct Upload {
    location: Option<String>,
    sent: u64,
}

impl Blobs {
    /// Fails if the masters have no registry, or can't be reached.
    pub async fn open(master: &str, namespace: &str) -> Result<Self, Failure> {
        let probe = Api::master(master).stream(Method::GET, "/v2/", &[], "").await;
        probe.map_err(|failure| match failure.has_status(StatusCode::NOT_FOUND) {
            true => Failure::new("images, builds and the files of jobs need masters of Meros"),
            false => failure,
        })?;
        let master = Api::master(master).without_timeout();
        Ok(Self { master, namespace: namespace.to_owned(), full: RefCell::default() })
    }

    /// Sends a part unless the namespace has it. Returns whether it was sent.
    pub async fn send(&self, part: &Part) -> Result<bool, Failure> {
        if self.has(&part.digest).await {
            return Ok(false);
        }
        let (mut upload, mut furthest, mut progressed) = (Upload::default(), 0, Instant::now());
        loop {
            let label = format!("sending {}", show::bytes(part.bytes));
            let Err(failure) = with_progress(label, self.upload(part, &mut upload)).await else {
                return Ok(true);
            };
            if upload.sent > furthest {
                (furthest, progressed) = (upload.sent, Instant::now());
            }
            // Another server has answered, or this one has lost the upload.
            let is_unknown = [StatusCode::NOT_FOUND, StatusCode::RANGE_NOT_SATISFIABLE]
                .iter()
                .any(|it| failure.has_status(*it));
            if !(is_unknown || is_outage(&failure)) || progressed.elapsed() >= OUTAGE_MAX {
                return Err(failure);
            }
            upload.location.take_if(|_| is_unknown);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A refusal has no text here, so it is left to the request that follows.
    pub async fn has(&self, digest: &str) -> bool {
        self.ask(Method::HEAD, &self.path("any", &format!("blobs/{digest}")), &[], Vec::new())
            .await
            .is_ok()
    }

    /// Gets a blob into a temporary file.
    pub async fn download(&self, digest: &str) -> Result<File, Failure> {
        let (path, unwritten) = (self.path("any", &format!("blobs/{digest}")), |it: io::Error| {
            Failure::new(it.to_string())
        });
        let whole = async || {
            let mut answer = self.ask(Method::GET, &path, &[], Vec::new()).await?;
            let (mut file, mut hash) =
                (tempfile::tempfile().map_err(unwritten)?, Context::new(&SHA256));
            while let Some(chunk) =
                answer.chunk().await.map_err(|error| Failure::from_http(&error))?
            {
                hash.update(&chunk);
                file.write_all(&chunk).map_err(unwritten)?;
            }
            match digest.strip_prefix("sha256:") == Some(&hex::encode(hash.finish())) {
                true => file.rewind().map(|()| file).map_err(unwritten),
                false => Err(Failure::new("the download was damaged").unanswered()),
            }
        };
        repeated(whole).await
    }

    async fn upload(&self, part: &Part, upload: &mut Upload) -> Result<(), Failure> {
        let read = |offset| {
            part.read(offset, CHUNK_BYTES).map_err(|error| Failure::new(error.to_string()))
        };
        let (begin, end) = (self.path("any", "blobs/uploads/"), format!("?digest={}", part.digest));
        if part.bytes <= CHUNK_BYTES {
            return self.ask(Method::POST, &(begin + &end), &[], read(0)?).await.map(drop);
        }
        let status = match &upload.location {
            Some(location) => self.ask(Method::GET, location, &[], Vec::new()).await?,
            None => self.ask(Method::POST, &begin, &[], Vec::new()).await?,
        };
        let last = status.header("Range").and_then(|it| it.strip_prefix("0-")?.parse::<u64>().ok());
        upload.sent = last.filter(|it| *it > 0).map_or(0, |it| it + 1);
        let location =
            upload.location.insert(status.header("Location").unwrap_or_default().to_owned());
        while upload.sent < part.bytes {
            let chunk = read(upload.sent)?;
            let next = upload.sent + chunk.len() as u64;
            let range = format!("{}-{}", upload.sent, next - 1);
            self.ask(Method::PATCH, location, &[("Content-Range", &range)], chunk).await?;
            upload.sent = next;
        }
        self.ask(Method::PUT, &format!("{location}{end}"), &[], Vec::new()).await.map(drop)
    }

    pub async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<Streaming, Failure> {
        let asking =
            self.master.unless_silent(Box::pin(self.master.stream(method, path, headers, body)));
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, asking).await.ok().flatten();
        match answer {
            None => Err(Failure::new("the server has stopped answering").unanswered()),
            Some(Err(failure)) if failure.has_status(StatusCode::INSUFFICIENT_STORAGE) => {
                Err(self.leave_full_server(failure).await)
            }
            Some(answer) => answer,
        }
    }

    /// The refusal counts as an outage, after which a request is repeated, until each server has been tried.
    async fn leave_full_server(&self, refusal: Failure) -> Failure {
        self.full.borrow_mut().insert(self.master.address());
        self.master.turn_to_next_master().await;
        match self.full.borrow().contains(&self.master.address()) {
            true => refusal,
            false => Failure::new(refusal.what()).unanswered(),
        }
    }

    /// Any repository will do for a blob.
    pub fn path(&self, repository: &str, rest: &str) -> String {
        format!("/v2/images/{}/{repository}/{rest}", self.namespace)
    }
}

/// Outlasts a failover. The request must have the same effect each time.
pub async fn repeated<T>(
    mut request: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match request().await {
            Err(failure) if is_outage(&failure) && began.elapsed() < OUTAGE_MAX => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}
