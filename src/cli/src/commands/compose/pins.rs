//! Pins a project's images of other registries, so that all instances run one build, and a rollback finds it.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use meros_api::images::CurrentDigest;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::objects::namespace_of;
use meros_cli_shared::output::terminal::escape;
use meros_compose::Stack;
use meros_draft::json::text;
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
    let engines = stack.apps.iter().map(|app| &app.get("container")["docker"]);
    // One that is pulled at each start is meant to change.
    let names = engines.filter(|it| it["forcePullImage"] != true).map(|it| text(&it["image"]));
    let is_tag = |name: &&str| {
        ImageName::parse(name).is_ok_and(|it| !it.is_of_cluster() && it.digest().is_none())
    };
    let (images, id) = (BTreeSet::from_iter(names.filter(is_tag).map(str::to_owned)), &stack.id);
    let digest_of = async |image: &String| {
        let running = Vec::from_iter(
            before.apps().filter(|it| it["container"]["docker"]["image"] == **image),
        );
        let kept = running.iter().find_map(|it| text(&it["labels"][IMAGE]).split_once('@'));
        let found = match lookup == Lookup::All || lookup == Lookup::New && running.is_empty() {
            true => look_up(master, id, image).await,
            false => None,
        };
        found.or_else(|| kept.map(|it| it.1.to_owned()))
    };
    let digests = join_all(images.iter().map(digest_of)).await;
    for (image, digest) in images.iter().zip(digests) {
        if let Some(digest) = digest {
            stack.pin(image, &digest);
        }
    }
}

async fn look_up(master: &str, project: &str, image: &str) -> Option<String> {
    let asking = async {
        let namespace = namespace_of(master, project).await?;
        let path = format!("/images/digest?namespace={namespace}&image={}", encoded(image));
        Api::master(master).get::<CurrentDigest>(&path).await
    };
    let warn = |failure: meros_cli_shared::failure::Failure| {
        errln!(
            "warning: {image} keeps its tag, since its digest is unknown: {}",
            escape(failure.what())
        );
    };
    asking.await.map_err(warn).ok()?.digest
}
