//! A client for one repository of a registry (OCI distribution specification).

use std::io;
use std::path::Path;
use std::time::Duration;

use reqwest::header::{ACCEPT, AUTHORIZATION, RANGE, WWW_AUTHENTICATE};
use reqwest::{Client, Response, StatusCode, Url};
use tokio::io::AsyncWriteExt;
use tokio::sync::Mutex;

use crate::credentials::RegistryAuth;
use crate::digest::Digest;
use crate::manifest::{self, DEPTH_MAX, DOCUMENT_BYTES_MAX, Descriptor, MEDIA_TYPES, Manifest};
use crate::name::ImageName;
use crate::registry_auth::{self, Authorization};

const RETRIES: u32 = 4;
/// Before the first retry; it doubles.
const PAUSE: Duration = Duration::from_millis(100);
/// The kind of errors that a retry may cure.
const TRANSIENT: io::ErrorKind = io::ErrorKind::ConnectionAborted;

pub(crate) struct Repository {
    client: Client,
    registry: Url,
    pub(crate) name: String,
    auth: Option<RegistryAuth>,
    authorization: Mutex<Option<String>>,
}

/// The client removes `Authorization` when it is redirected to another host.
pub(crate) fn client(stall_timeout: Duration) -> Client {
    Client::builder()
        .tls_backend_preconfigured(meros_runtime::tls::public::client_config())
        .user_agent(concat!("meros-agent/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(stall_timeout)
        .read_timeout(stall_timeout)
        .build()
        .expect("the settings are constant")
}

impl Repository {
    /// `allows_http`: use plain text if the registry doesn't answer HTTPS.
    pub(crate) async fn connect(
        client: Client,
        mut registry: Url,
        allows_http: bool,
        name: String,
        auth: Option<RegistryAuth>,
    ) -> Self {
        if allows_http && client.get(format!("{registry}v2/")).send().await.is_err() {
            registry.set_scheme("http").expect("https can become http");
        }
        Self { client, registry, name, auth, authorization: Mutex::default() }
    }

    /// Returns the image's configuration and layers.
    pub(crate) async fn resolve(
        &self,
        image: &ImageName,
    ) -> io::Result<(Vec<u8>, Vec<Descriptor>)> {
        let mut digest = image.digest().map(|it| Digest::try_from(it.to_owned())).transpose()?;
        for _ in 0..DEPTH_MAX {
            let reference = digest.as_ref().map_or(image.to_pull().1.to_owned(), Digest::to_string);
            match Manifest::parse(&self.document(&format!("manifests/{reference}"), digest).await?)?
            {
                Manifest::Index(index) => digest = Some(manifest::choose(index)?.digest),
                Manifest::Image { config, layers } => {
                    let path = format!("blobs/{}", config.digest);
                    return Ok((self.document(&path, Some(config.digest)).await?, layers));
                }
            }
        }
        Err(io::Error::other("its indexes are nested too deeply"))
    }

    async fn document(&self, path: &str, digest: Option<Digest>) -> io::Result<Vec<u8>> {
        let bytes = retry(|| async { body(self.get(path, 0).await?).await }).await?;
        digest.map_or(Ok(()), |digest| digest.verify(&Digest::of(&bytes)))?;
        Ok(bytes)
    }

    /// Completes `file`, which may have the beginning of the blob. The caller verifies it.
    pub(crate) async fn download(&self, blob: &Descriptor, file: &Path) -> io::Result<()> {
        retry(|| self.download_rest(blob, file)).await
    }

    async fn download_rest(&self, blob: &Descriptor, file: &Path) -> io::Result<()> {
        let mut file = tokio::fs::File::options().create(true).append(true).open(file).await?;
        let mut length = file.metadata().await?.len();
        if length >= blob.size {
            return Ok(());
        }
        let mut response = self.get(&format!("blobs/{}", blob.digest), length).await?;
        if response.status() != StatusCode::PARTIAL_CONTENT {
            file.set_len(0).await?;
            length = 0;
        }
        while let Some(piece) = response.chunk().await.map_err(transient)? {
            length += piece.len() as u64;
            if length > blob.size {
                return Err(io::Error::other("a layer is longer than its manifest says"));
            }
            file.write_all(&piece).await?;
            file.flush().await?;
        }
        if length < blob.size {
            return Err(io::Error::new(TRANSIENT, "a layer is shorter than its manifest says"));
        }
        Ok(())
    }

    /// Authenticates when the registry asks, which it does again when a token has expired.
    async fn get(&self, path: &str, offset: u64) -> io::Result<Response> {
        let response = self.send(path, offset).await?;
        let challenge = response.headers().get(WWW_AUTHENTICATE).and_then(|it| it.to_str().ok());
        // A host that we were redirected to must not learn the credentials.
        let is_asked = response.status() == StatusCode::UNAUTHORIZED
            && response.url().origin() == self.registry.origin();
        let Some(challenge) = challenge.filter(|_| is_asked) else { return check(response).await };
        let header = match registry_auth::answer(
            &self.client,
            &self.registry,
            &self.name,
            challenge,
            self.auth.as_ref(),
        )? {
            Authorization::Ready(header) => header,
            Authorization::TokenRequest(request) => {
                let response = check(request.send().await.map_err(transient)?).await?;
                registry_auth::bearer(&body(response).await?)?
            }
        };
        *self.authorization.lock().await = Some(header);
        check(self.send(path, offset).await?).await
    }

    async fn send(&self, path: &str, offset: u64) -> io::Result<Response> {
        let url =
            format!("{}/v2/{}/{path}", self.registry.as_str().trim_end_matches('/'), self.name);
        let mut request = self.client.get(url).header(ACCEPT, MEDIA_TYPES);
        if offset > 0 {
            request = request.header(RANGE, format!("bytes={offset}-"));
        }
        if let Some(header) = &*self.authorization.lock().await {
            request = request.header(AUTHORIZATION, header);
        }
        request.send().await.map_err(transient)
    }
}

async fn retry<T, F: Future<Output = io::Result<T>>>(attempt: impl Fn() -> F) -> io::Result<T> {
    for retry in 0..RETRIES {
        match attempt().await {
            Err(error) if error.kind() == TRANSIENT => {
                tokio::time::sleep(PAUSE * (1 << retry)).await;
            }
            result => return result,
        }
    }
    attempt().await
}

async fn check(response: Response) -> io::Result<Response> {
    let status = response.status();
    let reason = match status.as_u16() {
        200..300 => return Ok(response),
        401 | 403 => "the image doesn't exist or needs other credentials",
        404 => "the registry has no such image",
        429 => "the registry's rate limit is reached",
        _ => "the registry failed",
    };
    let details: serde_json::Value =
        serde_json::from_slice(&body(response).await.unwrap_or_default()).unwrap_or_default();
    let details = details["errors"][0]["message"]
        .as_str()
        .map(|it| format!(": {:.200}", it.escape_debug().to_string()));
    let kind = if status.is_server_error() { TRANSIENT } else { io::ErrorKind::Other };
    Err(io::Error::new(kind, format!("{reason} ({status}{})", details.unwrap_or_default())))
}

async fn body(mut response: Response) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(transient)? {
        bytes.extend_from_slice(&piece);
        if bytes.len() as u64 > DOCUMENT_BYTES_MAX {
            return Err(manifest::too_large());
        }
    }
    Ok(bytes)
}

/// Names the host and the cause. The URL may contain a signature.
fn transient(error: reqwest::Error) -> io::Error {
    let host = error.url().map_or("the registry", Url::authority).to_owned();
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
    io::Error::new(TRANSIENT, format!("read from {host}: {}", causes.last().unwrap_or(&error)))
}
