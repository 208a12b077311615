//! The images of the cluster's registry, and the builds that are under way.

use maud::{Html, html};
use meros_objects::Spec;
use meros_objects::kinds::image::Image;
use meros_proto::image_name::CLUSTER_REGISTRY;
use meros_proto::labels::BUILD_DESCRIPTION;
use meros_web::{Link, Page, cells, show};

use super::context::Context;
use super::{live, objects};

pub(super) fn list(cx: &Context) -> Page {
    let none = html! { "No images yet. " code { "meros deploy" } " and " code { "meros build" } " add them." };
    let columns = ["Image", "Digest", "Size", "Built or pushed", "Actions"];
    let table = cx.table("Images", &columns).searchable(&[]).or(none);
    let images = table.rows(objects::found(cx, Image::KIND.name), |image| {
        let (key, digest) = (&image.key, image.spec["digest"].as_str().unwrap_or_default());
        cells![
            show::code(&format!("{CLUSTER_REGISTRY}/{}/{}", key.namespace, key.name)),
            html! { code title=(digest) { (format!("{digest:.19}")) } },
            show::list(image.status["bytes"].as_u64().map(show::bytes)),
            objects::time(Some(&image.updated)),
            show::list(objects::may_change(cx, key).then(|| objects::remove(key))),
        ]
    });
    Page::section("Images and builds")
        .follows(live::OF_ALL)
        .with(cx.remote_notices())
        .with(images)
        .with(builds(cx))
}

/// A build is a job, which its command deletes when it has ended.
fn builds(cx: &Context) -> Html {
    let all = cx.remote.jobs.iter().filter_map(|job| {
        let image = job["description"].as_str()?.strip_prefix(BUILD_DESCRIPTION)?;
        let is_build =
            job["deleteAfterSeconds"].is_number() && cx.scope.includes_id(job["id"].as_str()?);
        is_build.then_some((image, job["status"].get("lastRun")?))
    });
    let table = cx.table("Builds", &["Image and output", "State", "Created", "User"]);
    table.or("No build is under way.").rows(all, |(image, run)| {
        cells![
            Link::to(image, "/ui/run", &run["id"].to_string()),
            show::state(run["state"].as_str().unwrap_or_default()),
            objects::time(run["createdAt"].as_str()),
            run["submitter"].as_str().unwrap_or_default(),
        ]
    })
}
