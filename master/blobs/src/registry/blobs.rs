//! Downloads and uploads of blobs.

use std::sync::Arc;

use http::header::CONTENT_RANGE;
use http::{Method, StatusCode};
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_objects::kinds::blob::Blob;
use meros_objects::{Key, Object};
use meros_plugin_api::authz::Action;
use serde_json::Value;
use warp::reply::Response;

use super::refused::upload_of;
use super::{DIGEST_HEADER, Repository, created, with};
use crate::download::Download;
use crate::store::key_of;
use crate::uploads::Upload;
use crate::{BlobError, Blobs, Digest};

pub(super) async fn get(
    blobs: &Arc<Blobs>,
    repository: &Repository<'_>,
    digest: &Digest,
    request: &Request,
) -> Result<Response, BlobError> {
    let namespace = repository.namespace;
    let unknown = || BlobError::UnknownBlob(format!("the namespace {namespace} has no {digest}"));
    let blob = blobs.find(&key_of(namespace, digest)).await?.ok_or_else(unknown)?;
    if request.method == Method::GET {
        let download = open(blobs, digest, blob.blob_bytes()).await?;
        return Ok(with(download.answer(request), DIGEST_HEADER, digest));
    }
    // A client that is told 404 uploads it again.
    if !blobs.files.has(digest) {
        blobs.find_holder(digest, &[]).await.map_err(|_| unknown())?;
    }
    if !blob.status.is_null()
        && blobs.check(&request.caller, Action::UpdateObject, namespace).is_ok()
    {
        unmark(blobs, &blob.key).await?.ok_or_else(unknown)?;
    }
    let response = with(respond::empty(StatusCode::OK), "content-length", blob.blob_bytes());
    Ok(with(response, DIGEST_HEADER, digest))
}

/// Opens this master's copy, which it first fetches if that is missing or has another size than `bytes`.
pub(super) async fn open(
    blobs: &Arc<Blobs>,
    digest: &Digest,
    bytes: u64,
) -> Result<Download, BlobError> {
    blobs.fetch(digest).await?;
    let download = Download::open(blobs, digest).await?;
    if download.bytes == bytes {
        return Ok(download);
    }
    blobs.files.discard(digest);
    blobs.fetch(digest).await?;
    Download::open(blobs, digest).await
}

/// A request to mount another repository's blob gets an upload too: within a namespace, a HEAD has found it before.
pub(super) async fn begin(
    blobs: &Arc<Blobs>,
    repository: &Repository<'_>,
    mut request: Request,
) -> Result<Response, BlobError> {
    let Some(digest) = request.query.filled("digest").map(Digest::parse).transpose()? else {
        let upload = blobs.begin_upload(repository.namespace).await?;
        return Ok(progress(StatusCode::ACCEPTED, repository, &upload, 0));
    };
    blobs.store(repository.namespace, &digest, upload_of(&mut request)?, Blob::default()).await?;
    Ok(created(repository.path(format_args!("blobs/{digest}")), &digest))
}

pub(super) async fn go_on(
    blobs: &Arc<Blobs>,
    repository: &Repository<'_>,
    id: &str,
    mut request: Request,
) -> Result<Response, BlobError> {
    let upload = blobs.find_upload(repository.namespace, id).await?;
    let range = request.headers.get(CONTENT_RANGE).and_then(|it| it.to_str().ok());
    let offset =
        range.and_then(|it| it.trim_start_matches("bytes ").split('-').next()?.parse().ok());
    let body = upload_of(&mut request)?;
    match request.method {
        Method::GET | Method::HEAD => {
            Ok(progress(StatusCode::NO_CONTENT, repository, &upload, upload.lock().await?.bytes))
        }
        Method::PATCH => {
            let bytes = blobs.append(&upload, offset, body).await?.bytes;
            Ok(progress(StatusCode::ACCEPTED, repository, &upload, bytes))
        }
        Method::PUT => {
            let digest = Digest::parse(request.query.get("digest").unwrap_or_default())?;
            let partial = blobs.append(&upload, offset, body).await?;
            let kept = blobs.keep(repository.namespace, &digest, partial, Blob::default()).await;
            blobs.end_upload(&upload).await;
            kept.map(|()| created(repository.path(format_args!("blobs/{digest}")), &digest))
        }
        Method::DELETE => {
            blobs.end_upload(&upload).await;
            Ok(respond::empty(StatusCode::NO_CONTENT))
        }
        _ => Err(BlobError::Unsupported),
    }
}

/// As in other registries, an empty upload has the range `0-0`.
fn progress(
    status: StatusCode,
    repository: &Repository<'_>,
    upload: &Upload,
    bytes: u64,
) -> Response {
    let location = repository.path(format_args!("blobs/uploads/{}", upload.id));
    let response = with(respond::empty(status), "location", location);
    let response = with(response, "range", format_args!("0-{}", bytes.saturating_sub(1)));
    with(response, "docker-upload-uuid", upload.id)
}

/// Gives an unused blob its grace period again. `None`: it was removed just now.
async fn unmark(blobs: &Blobs, key: &Key) -> Result<Option<Object>, BlobError> {
    let change = blobs.objects.change(|transaction| {
        let blob = transaction
            .table
            .get(key)
            .map(|it| Object { status: Value::Null, ..Object::clone(it) });
        Ok(blob.map(|blob| transaction.put(blob)))
    });
    Ok(change.await?.0)
}
