//! Apps with images of the cluster's own registry: a revision names the digest that the tag had when it was made.
//!
//! A tag is looked up when an app gets it, and again if the label [`IMAGE`] says `resolve`. So sending an unchanged
//! definition upgrades nothing, unless it has `forcePullImage`: then the tag is also looked up for each change and
//! restart. For other registries the client sets the label, which stays likewise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use meros_api::images::Digests;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, PutApp, RootChange};
use meros_marathon_core::view::View;
use meros_objects::kinds::image::Image;
use meros_objects::{DEFAULT_NAMESPACE, Spec, check_label_name};
use meros_plugin_api::authz::Action;
use meros_proto::image_name::{ImageName, sha256_digits_in};
use meros_proto::labels::{FILES, IMAGE};
use meros_service::http::{ApiError, Reply, Request, render};

use super::context::Api;

const RESOLVE: &str = "resolve";
const FIELD: &str = "/container/docker/image";

/// Gives each app of `change` the label that it is to have.
pub(super) async fn pin(api: &Api, view: &View, change: &mut RootChange) -> Result<(), ApiError> {
    if let RootChange::RestartApp(id) = &*change
        && let Some(stored) = view.root.apps.get(id)
        && let Some(spec) = with_current_build(api, stored).await?
    {
        // Another build makes a new revision too.
        *change =
            RootChange::PutApps(vec![PutApp { spec, expect: Expect::Version(stored.version) }]);
        return Ok(());
    }
    let specs = match change {
        RootChange::PutApps(puts) | RootChange::PreviewApps(puts) => {
            Vec::from_iter(puts.iter_mut().map(|put| &mut put.spec))
        }
        RootChange::PutGroup(put) => put.apps.values_mut().collect(),
        _ => return Ok(()),
    };
    // The apps of one request get the same build.
    let mut resolved = BTreeMap::new();
    for spec in specs {
        let stored = view.root.apps.get(&spec.id);
        let pinned = stored.and_then(|stored| stored.pinned_image());
        let is_renewed = spec.pulls_anew()
            && spec.pinned_image() == pinned
            && stored.is_some_and(|stored| spec.config_differs(stored));
        if spec.pinned_image().is_some() && !is_renewed {
            continue;
        }
        let image = spec.container.as_ref().and_then(|it| it.image()).unwrap_or_default();
        let is_asked = spec.pulls_anew() || spec.labels.get(IMAGE).is_some_and(|it| it == RESOLVE);
        let kept = pinned.filter(|it| !is_asked && it.split('@').next() == Some(image));
        let label = match (tag_in_cluster(api, spec, image), kept) {
            (None, kept) | (_, kept @ Some(_)) => kept.map(str::to_owned),
            (Some(tag), None) => {
                if !resolved.contains_key(&tag) {
                    resolved.insert(tag.clone(), digest_of(api, &tag).await?);
                }
                Some(format!("{image}@{}", resolved[&tag]))
            }
        };
        if let Some(label) = label {
            Arc::make_mut(spec).labels.insert(IMAGE.to_owned(), label);
        } else if spec.labels.contains_key(IMAGE) {
            Arc::make_mut(spec).labels.remove(IMAGE);
        }
    }
    Ok(())
}

/// An app with `forcePullImage` and a tag of the cluster, if that has moved.
async fn with_current_build(api: &Api, spec: &RunSpec) -> Result<Option<Arc<RunSpec>>, ApiError> {
    let image = spec.container.as_ref().and_then(|it| it.image()).unwrap_or_default();
    let Some(tag) = tag_in_cluster(api, spec, image).filter(|_| spec.pulls_anew()) else {
        return Ok(None);
    };
    let mut next = spec.clone();
    next.labels.insert(IMAGE.to_owned(), format!("{image}@{}", digest_of(api, &tag).await?));
    Ok((next.labels != spec.labels).then(|| Arc::new(next)))
}

/// GET `/v2/digests`: what the masters must keep.
pub(super) async fn digests(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    let view = api.view().await?;
    let may_view = |app: &&Arc<RunSpec>| {
        api.term.gate.check(&request.caller, Action::ViewRunSpec, app.id.as_str()).is_ok()
    };
    let apps = Vec::from_iter(view.root.apps.values().filter(may_view).cloned());
    render(move || {
        let mut found = BTreeSet::new();
        for app in &apps {
            add_digests(app, &mut found);
            view.history_of(&app.id).iter().for_each(|it| add_digests(&it.spec, &mut found));
        }
        Ok(Reply::ok(&Digests { digests: found.into_iter().collect() }))
    })
    .await
}

fn add_digests(spec: &RunSpec, found: &mut BTreeSet<String>) {
    let labels = [IMAGE, FILES].into_iter().filter_map(|key| Some(spec.labels.get(key)?.as_str()));
    for text in labels.chain(spec.container.as_ref().and_then(|it| it.image())) {
        found.extend(sha256_digits_in(text.as_bytes()).map(|digits| format!("sha256:{digits}")));
    }
    spec.containers().iter().for_each(|it| add_digests(&it.task, found));
}

/// The namespace and the name of the tag. `None` also for another namespace's, which the core refuses.
fn tag_in_cluster(api: &Api, spec: &RunSpec, image: &str) -> Option<(String, String)> {
    let image = ImageName::parse(image).ok().filter(|it| it.digest().is_none())?;
    let (namespace, name) = image.in_cluster()?;
    let own = api.term.objects.read(|it| it.table().namespace_of_role(&spec.role).to_owned());
    let tag = (namespace.to_owned(), format!("{name}:{}", image.tag()?));
    (own == namespace || own == DEFAULT_NAMESPACE || name.is_empty()).then_some(tag)
}

async fn digest_of(api: &Api, (namespace, name): &(String, String)) -> Result<String, ApiError> {
    if check_label_name(namespace).and_then(|()| (Image::KIND.check_name)(name)).is_err() {
        return Err(ApiError::invalid(
            FIELD,
            "name an image of the cluster as meros.internal/NAMESPACE/NAME",
        ));
    }
    let found = api.term.objects.fetch(Image::KIND, namespace, name).await.map_err(|why| {
        let message = format!("No master has said which digest {name} has ({why}): try again.");
        ApiError::Message(StatusCode::SERVICE_UNAVAILABLE, message)
    })?;
    let missing = || {
        format!(
            "the namespace {namespace} has no image {name}; `meros image list` shows those that it has"
        )
    };
    let image = found.and_then(|it| it.spec::<Image>());
    image.map(|it| it.digest).ok_or_else(|| ApiError::invalid(FIELD, missing()))
}
