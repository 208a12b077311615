//! Manifests and their tags.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http::StatusCode;
use meros_master_term::objects::ObjectError;
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::image::Image;
use meros_objects::{Key, Object, Spec, Table};
use serde::Deserialize;
use serde_json::json;
use warp::reply::Response;

use super::{DIGEST_HEADER, Repository, created, with};
use crate::partial::body_of;
use crate::store::key_of;
use crate::{BlobError, Blobs, Digest};

const MANIFEST_BYTES_MAX: usize = 4 << 20;
/// The most layers of an image, or images of an index.
const PARTS_MAX: usize = 256;

const IMAGE_TYPES: [&str; 2] = [
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
];
const INDEX_TYPES: [&str; 2] = [
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    media_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    size: u64,
}

pub(super) async fn get(
    blobs: &Arc<Blobs>,
    repository: &Repository<'_>,
    reference: &str,
) -> Result<Response, BlobError> {
    let Repository { namespace, name } = *repository;
    let unknown = || {
        let separator = if reference.contains(':') { '@' } else { ':' };
        BlobError::UnknownManifest(format!(
            "the namespace {namespace} has no image {name}{separator}{reference:.128}"
        ))
    };
    let digest = if reference.contains(':') {
        Digest::parse(reference)?
    } else {
        blobs.objects.catch_up().await?;
        let tag = blobs
            .objects
            .read(|it| it.table.spec::<Image>(namespace, &format!("{name}:{reference}")));
        Digest::parse(&tag.ok_or_else(unknown)?.digest)?
    };
    let blob = blobs.find(&key_of(namespace, &digest)).await?.and_then(|it| it.spec::<Blob>());
    let Some(Blob { bytes, media_type: Some(media_type), .. }) = blob else {
        return Err(unknown());
    };
    let read = async || {
        let pieces: Vec<Bytes> =
            super::blobs::open(blobs, &digest, bytes).await?.pieces().try_collect().await?;
        Ok::<_, BlobError>(pieces.concat())
    };
    // A damaged copy has been discarded by the first attempt.
    let content = match read().await {
        Err(BlobError::Disk(_)) => read().await,
        Err(BlobError::UnknownBlob(why)) => Err(BlobError::UnknownManifest(why)),
        other => other,
    };
    let response =
        with(respond::body("application/json", content?.into()), "content-type", media_type);
    Ok(with(with(response, "content-length", bytes), DIGEST_HEADER, digest))
}

pub(super) async fn put(
    blobs: &Arc<Blobs>,
    repository: &Repository<'_>,
    reference: &str,
    mut request: Request,
) -> Result<Response, BlobError> {
    let (namespace, tag) = (repository.namespace, tag_of(repository, reference)?);
    let unread = |_| {
        BlobError::TooLarge(format!(
            "a manifest must arrive at once, and have at most {} MiB",
            MANIFEST_BYTES_MAX >> 20
        ))
    };
    let content = request.take_body_up_to(MANIFEST_BYTES_MAX).await.map_err(unread)?;
    let digest = if tag.is_some() { Digest::of(&content) } else { Digest::parse(reference)? };
    blobs.objects.catch_up().await?;
    let spec = blobs.objects.read(|it| parse(&content, &it.table, namespace));
    let body = body_of(stream::iter([Ok::<_, String>(content)]));
    blobs.store(namespace, &digest, body, spec.map_err(BlobError::InvalidManifest)?).await?;
    if let Some(key) = tag {
        let spec = json!(Image { digest: digest.to_string() });
        let change = blobs.objects.change(|transaction| {
            let labels =
                transaction.table.get(&key).map(|it| it.labels.clone()).unwrap_or_default();
            let mut new =
                Object { key: key.clone(), labels, spec: spec.clone(), ..Object::default() };
            let removed = || ObjectError::Missing(key_of(namespace, &digest));
            new.status = transaction.table.image_status(&new).ok_or_else(removed)?;
            transaction.check_room(&new)?;
            Ok(transaction.put(new))
        });
        change.await?;
    }
    Ok(created(repository.path(format_args!("manifests/{digest}")), &digest))
}

/// Removes a tag, or the repository's tags that lead to a digest. The image stays for as long as something uses it.
pub(super) async fn untag(
    blobs: &Blobs,
    repository: &Repository<'_>,
    reference: &str,
) -> Result<Response, BlobError> {
    let change = blobs.objects.change(|transaction| {
        let own = tags_of(transaction.table, repository);
        let meant = Vec::from_iter(
            own.filter(|(tag, it)| *tag == reference || it.spec["digest"] == reference),
        );
        meant.iter().for_each(|(_, it)| transaction.remove(&it.key));
        Ok(meant.len())
    });
    match change.await?.0 {
        0 => Err(BlobError::UnknownManifest("the repository has no such tag".to_owned())),
        _ => Ok(respond::empty(StatusCode::ACCEPTED)),
    }
}

pub(super) async fn tags(
    blobs: &Blobs,
    repository: &Repository<'_>,
    request: &Request,
) -> Result<Response, BlobError> {
    blobs.objects.catch_up().await?;
    let last = request.query.get("last").unwrap_or_default();
    let count = request.query.get("n").and_then(|it| it.parse().ok()).unwrap_or(usize::MAX);
    let mut tags = blobs.objects.read(|it| {
        let later = tags_of(&it.table, repository).map(|it| it.0).filter(|tag| *tag > last);
        Vec::from_iter(later.map(str::to_owned))
    });
    let has_more = tags.len() > count;
    tags.truncate(count);
    let body = json!({"name": format!("images/{}/{}", repository.namespace, repository.name), "tags": tags});
    let response = respond::body("application/json", body.to_string().into());
    Ok(match tags.last().filter(|_| has_more) {
        Some(last) => {
            let next = repository.path(format_args!("tags/list?n={count}&last={last}"));
            with(response, "link", format_args!("<{next}>; rel=\"next\""))
        }
        None => response,
    })
}

/// `None`: the reference is a digest.
fn tag_of(repository: &Repository<'_>, reference: &str) -> Result<Option<Key>, BlobError> {
    if reference.contains(':') {
        return Ok(None);
    }
    let name = format!("{}:{reference}", repository.name);
    (Image::KIND.check_name)(&name).map_err(BlobError::Invalid)?;
    Ok(Some(Key::of::<Image>(repository.namespace, &name)))
}

fn tags_of<'a>(
    table: &'a Table,
    repository: &Repository<'a>,
) -> impl Iterator<Item = (&'a str, &'a Object)> + use<'a> {
    let (name, all) = (repository.name, table.list(Image::KIND.name, Some(repository.namespace)));
    all.filter_map(move |it| Some((it.key.name.strip_prefix(name)?.strip_prefix(':')?, &**it)))
}

/// The spec of a manifest's blob. All that it names must be in the namespace.
fn parse(content: &[u8], table: &Table, namespace: &str) -> Result<Blob, String> {
    let Manifest { media_type, config, layers, manifests } = serde_json::from_slice(content)
        .map_err(|error| format!("the manifest is invalid: {error}"))?;
    let (types, named) = match (config, layers, manifests) {
        (Some(config), layers, None) => {
            (IMAGE_TYPES, Vec::from_iter(layers.into_iter().flatten().chain([config])))
        }
        (None, None, Some(manifests)) => (INDEX_TYPES, manifests),
        _ => {
            return Err(
                "the manifest describes neither an image nor an index of schema 2".to_owned()
            );
        }
    };
    let media_type = media_type.unwrap_or_else(|| types[0].to_owned());
    if !types.contains(&media_type.as_str()) {
        return Err(format!("the manifest's mediaType is none of {}", types.join(" and ")));
    }
    if named.len() > PARTS_MAX {
        return Err(format!("the manifest names more than {PARTS_MAX} parts"));
    }
    let mut parts = BTreeSet::new();
    for Descriptor { digest, size } in named {
        let digest = Digest::parse(&digest).map_err(|error| error.to_string())?;
        let found = table.spec::<Blob>(namespace, digest.digits());
        let found = found.filter(|it| types == IMAGE_TYPES || it.media_type.is_some());
        match found
            .ok_or_else(|| format!("the manifest names {digest}, which wasn't pushed"))?
            .bytes
        {
            bytes if bytes == size => parts.insert(digest.digits().to_owned()),
            bytes => {
                return Err(format!("{digest} has {bytes} bytes, and the manifest says {size}"));
            }
        };
    }
    Ok(Blob { bytes: 0, media_type: Some(media_type), parts: parts.into_iter().collect() })
}
