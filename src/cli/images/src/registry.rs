//! The images of a namespace in the masters' registry.

use std::ops::Deref;

use meros_cli_shared::failure::Failure;
use meros_cli_tasks::blobs::{Blobs, digest_of, repeated};
use meros_sdk::http::{Method, StatusCode};
use serde_json::Value;

use crate::Tag;
use crate::manifest::{MEDIA_TYPE, Manifest};

const DOCUMENT_BYTES_MAX: usize = 4 << 20;

pub struct Registry(Blobs);

impl Deref for Registry {
    type Target = Blobs;

    fn deref(&self) -> &Blobs {
        &self.0
    }
}

impl Registry {
    /// Fails if the masters have no registry, or can't be reached.
    pub async fn open(master: &str, namespace: &str) -> Result<Self, Failure> {
        Blobs::open(master, namespace).await.map(Self)
    }

    /// With its digest. `None`: there is no such tag, or no server has its manifest.
    pub(crate) async fn manifest(&self, tag: &Tag) -> Result<Option<(String, Manifest)>, Failure> {
        match self.read(&self.path(&tag.name, &format!("manifests/{}", tag.tag))).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(None),
            read => read.map(|(digest, manifest)| Some((digest, Manifest(manifest)))),
        }
    }

    /// The configuration of an image.
    pub(crate) async fn config(&self, manifest: &Manifest) -> Result<Value, Failure> {
        Ok(self.read(&self.path("any", &format!("blobs/{}", manifest.config()))).await?.1)
    }

    /// Returns its digest.
    pub(crate) async fn put(&self, tag: &Tag, manifest: &Manifest) -> Result<String, Failure> {
        let (path, text) =
            (self.path(&tag.name, &format!("manifests/{}", tag.tag)), manifest.0.to_string());
        let headers = [("Content-Type", MEDIA_TYPE)];
        repeated(async || self.ask(Method::PUT, &path, &headers, text.clone().into()).await)
            .await?;
        Ok(digest_of(text.as_bytes()))
    }

    /// Removes a tag, if it exists.
    pub(crate) async fn untag(&self, tag: &Tag) -> Result<(), Failure> {
        let path = self.path(&tag.name, &format!("manifests/{}", tag.tag));
        match repeated(async || self.ask(Method::DELETE, &path, &[], Vec::new()).await).await {
            Err(failure) if !failure.has_status(StatusCode::NOT_FOUND) => Err(failure),
            _ => Ok(()),
        }
    }

    /// Returns a JSON document with its digest.
    async fn read(&self, path: &str) -> Result<(String, Value), Failure> {
        let whole = async || {
            let answer = self.ask(Method::GET, path, &[], Vec::new()).await?;
            answer.whole(DOCUMENT_BYTES_MAX).await.map_err(|error| Failure::from_http(&error))
        };
        let body = repeated(whole).await?.body;
        Ok((digest_of(&body), serde_json::from_slice(&body).unwrap_or_default()))
    }
}
