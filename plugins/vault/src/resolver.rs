//! `GET /v1/MOUNT/data/PREFIX/NAMESPACE/PATH`.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use meros_plugin_api::container_runtime::BoxFuture;
use meros_plugin_api::secret_resolver::{Lookup, ResolveError, SecretResolver};
use meros_runtime::tls::connect::root_cause;
use reqwest::header::HeaderValue;
use reqwest::{Client, ClientBuilder, StatusCode, Url};
use serde_json::Value;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest answer: all fields of a secret.
const ANSWER_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct Vault {
    address: Url,
    token_file: PathBuf,
    mount: String,
    prefix: String,
    client: Client,
}

impl Vault {
    pub(crate) fn new(
        address: Url,
        token_file: PathBuf,
        mount: String,
        prefix: String,
        client: ClientBuilder,
    ) -> Result<Self, String> {
        let client = client.no_proxy().timeout(ANSWER_TIMEOUT).build();
        Ok(Self {
            address,
            token_file,
            mount,
            prefix,
            client: client.map_err(|it| root_cause(&it))?,
        })
    }

    async fn read(&self, lookup: Lookup<'_>) -> Result<Bytes, ResolveError> {
        let path = segments([&self.prefix, lookup.namespace, lookup.path]).join("/");
        let mut url = self.address.clone();
        if let Ok(mut own) = url.path_segments_mut() {
            own.pop_if_empty().extend(segments(["v1", &self.mount, "data", &path]));
        }
        url.set_query(lookup.version.map(|it| format!("version={it}")).as_deref());
        let version = lookup.version.map(|it| format!("version {it} of ")).unwrap_or_default();
        let what = format!("{version}{}/{path}", self.mount.trim_matches('/'));
        match self.get(url).await.map_err(ResolveError::Failed)? {
            (StatusCode::OK, body) => value_of(&body, lookup.key, &what),
            (StatusCode::NOT_FOUND, _) => {
                Err(ResolveError::Missing(format!("Vault has no {what}")))
            }
            (status, _) => Err(ResolveError::Failed(format!("Vault answers {status} for {what}"))),
        }
    }

    async fn get(&self, url: Url) -> Result<(StatusCode, Vec<u8>), String> {
        let failed =
            |error: reqwest::Error| format!("Vault doesn't answer: {}", root_cause(&error));
        let request = self.client.get(url).header("x-vault-token", self.token().await?);
        let mut response =
            request.header("x-vault-request", "true").send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(format!("Vault's answer has more than {} MiB", ANSWER_BYTES_MAX >> 20));
            }
        }
        Ok((response.status(), body))
    }

    async fn token(&self) -> Result<HeaderValue, String> {
        let path = self.token_file.clone();
        let read = async { tokio::task::spawn_blocking(|| std::fs::read_to_string(path)).await? };
        let text = read
            .await
            .map_err(|error| format!("the master can't read its --vault-token-file: {error}"))?;
        let token = HeaderValue::from_str(text.trim_start_matches('\u{feff}').trim()).ok();
        let mut token = token
            .filter(|it| !it.is_empty())
            .ok_or("the master's --vault-token-file has no token")?;
        token.set_sensitive(true);
        Ok(token)
    }
}

impl SecretResolver for Vault {
    fn scheme(&self) -> &str {
        "vault"
    }

    fn resolve<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Bytes, ResolveError>> {
        Box::pin(self.read(lookup))
    }
}

fn segments<const COUNT: usize>(paths: [&str; COUNT]) -> Vec<&str> {
    paths.into_iter().flat_map(|it| it.split('/')).filter(|it| !it.is_empty()).collect()
}

/// The field `key`. Without a key, the only field, or else all of them as JSON.
fn value_of(body: &[u8], key: Option<&str>, what: &str) -> Result<Bytes, ResolveError> {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    let all = &answer["data"]["data"];
    let not_kv = || ResolveError::Failed(format!("{what} is not in a KV v2 engine"));
    let fields = all.as_object().ok_or_else(not_kv)?;
    let value = match key {
        Some(key) => fields
            .get(key)
            .ok_or_else(|| ResolveError::Missing(format!("{what} in Vault has no key {key:?}")))?,
        None => fields.values().next().filter(|_| fields.len() == 1).unwrap_or(all),
    };
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned).into())
}
