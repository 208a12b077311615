//! Pins a project's images of other registries, so that all instances run one build, and a rollback finds it.
//! The same lookup tells which `VOLUME`s have to outlast updates.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use meros_api::images::CurrentDigest;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::objects::namespace_of;
use meros_cli_shared::output::terminal::escape;
use meros_compose::Stack;
use meros_proto::image_name::ImageName;
use meros_proto::labels::IMAGE;

use super::running::Running;

/// Which tags are looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lookup {
    None,
    /// Those that the project doesn't run yet.
    New,
    All,
}

/// Other images keep the digest that the project has for them, or have none.
pub(super) async fn pin(master: &str, stack: &mut Stack, before: &Running, lookup: Lookup) {
    let names = stack.apps.iter().map(|app| app.container.docker.image.as_str());
    let is_foreign = |name: &&str| ImageName::parse(name).is_ok_and(|it| !it.is_of_cluster());
    let (images, id) =
        (BTreeSet::from_iter(names.filter(is_foreign).map(str::to_owned)), &stack.id);
    let find = async |image: &String| {
        let running =
            Vec::from_iter(before.apps().filter(|it| *it.container.docker.image == *image));
        let kept = running.iter().find_map(|it| it.labels.of(IMAGE)?.split_once('@'));
        let found = match lookup == Lookup::All || lookup == Lookup::New && running.is_empty() {
            true => look_up(master, id, image).await.unwrap_or_default(),
            false => CurrentDigest::default(),
        };
        (found.digest.or_else(|| kept.map(|it| it.1.to_owned())), found.volumes)
    };
    let all = join_all(images.iter().map(find)).await;
    for (image, (digest, volumes)) in images.iter().zip(all) {
        if let Some(digest) = digest.filter(|_| !image.contains('@')) {
            stack.pin(image, &digest);
        }
        keep_volumes(stack, image, &volumes);
    }
}

/// `paths` are the image's `VOLUME`s.
pub(super) fn keep_volumes(stack: &mut Stack, image: &str, paths: &[String]) {
    stack.keep_image_volumes(image, paths).iter().for_each(|line| errln!("{}", escape(line)));
}

async fn look_up(master: &str, project: &str, image: &str) -> Option<CurrentDigest> {
    let asking = async {
        let namespace = namespace_of(master, project).await?;
        let path = format!("/images/digest?namespace={namespace}&image={}", encoded(image));
        Api::master(master).get::<CurrentDigest>(&path).await
    };
    let warn = |failure: meros_cli_shared::failure::Failure| {
        errln!(
            "warning: {image} isn't pinned, and its VOLUMEs end with each update: {}",
            escape(failure.what())
        );
    };
    asking.await.map_err(warn).ok()
}
