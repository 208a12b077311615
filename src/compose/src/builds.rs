//! A service's `build`. Its image is one of the cluster's own, named after the project and the service.

use std::collections::{BTreeMap, BTreeSet};

use meros_draft::builds::{BuildSecret, Dockerfile, Recipe, check_secret_id, image_name};
use meros_proto::image_name::CLUSTER_REGISTRY;

use crate::node::{Content, Node};
use crate::report::Checked;
use crate::service::{Service, definition};

const KEYS: &str = "context dockerfile dockerfile_inline args target labels secrets platforms";
const IGNORED: &str = "cache_from cache_to tags network no_cache pull shm_size ulimits extra_hosts isolation \
    provenance sbom privileged entitlements";
/// A build would fail without them.
const REFUSED: [&str; 2] = ["additional_contexts", "ssh"];

/// The image that is built for the service, if one is: its own, or that of a service whose `image` it names.
pub(crate) fn map(service: &mut Service<'_>) -> Checked<Option<String>> {
    let (project, named) = (service.project, service.node.text_at("image")?.map(with_tag));
    let builds_it = |(_, other): &&(String, Node)| {
        other.get("build").is_some()
            && named.is_some()
            && other.text_at("image").ok().flatten().map(with_tag) == named
    };
    let other = project
        .root
        .entries_at("services")?
        .iter()
        .find(builds_it)
        .map(|(name, node)| (name.as_str(), node));
    let own = service.node.get("build").map(|_| (service.name, service.node));
    let Some((name, node)) = own.or(other) else { return Ok(None) };
    let build = node.required("build")?;
    // The copy of `compose run` has its service's image.
    let name = name
        .rsplit_once("-run-")
        .filter(|_| project.one_off.as_deref() == Some(name))
        .map_or(name, |it| it.0);
    let sibling_images = sibling_images(service, name, node)?;
    let name = image_name(&format!("{}-{name:.40}", project.name));
    let image =
        format!("{CLUSTER_REGISTRY}/{}/{name}:latest", service.deployed.namespace_of(project));
    let is_wanted = service.deployed.builds_all || service.deployed.images.contains(&image);
    if node.get("image").is_some() && node.text_at("pull_policy")? != Some("build") && !is_wanted {
        service.report.warn(build, "is ignored: agents pull 'image', unless --build is given");
        return Ok(None);
    }
    let recipe = Recipe { sibling_images, ..recipe(service, node, build)? };
    match service.sources.builds.insert(image.clone(), recipe.clone()) {
        Some(other) if other != recipe => {
            Err(build.message(format_args!("another service's image would be named {name} too")))
        }
        _ => Ok(Some(image)),
    }
}

/// The names of the images that the project builds, apart from that of the service `own_name`.
fn sibling_images(service: &Service<'_>, own_name: &str, own: &Node) -> Checked<BTreeSet<String>> {
    let project = service.project;
    let image_of = |name: &str, node: &Node| -> Checked<String> {
        let named = node.text_at("image")?.map(|image| with_tag(image).to_owned());
        Ok(named.unwrap_or_else(|| format!("{}-{name}", project.name)))
    };
    let mut images = BTreeSet::new();
    for (name, node) in project.root.entries_at("services")? {
        if node.get("build").is_some() {
            images.insert(image_of(name, node)?);
        }
    }
    images.remove(&image_of(own_name, own)?);
    Ok(images)
}

fn with_tag(image: &str) -> &str {
    image.trim().trim_end_matches(":latest")
}

fn recipe(service: &mut Service<'_>, node: &Node, build: &Node) -> Checked<Recipe> {
    if build.is_pasted() {
        return Err(build.message(crate::files::PASTED_HAS_NO_FILES));
    }
    let context = build.get("context");
    let folder = context.map_or(Ok("."), Node::text)?;
    if folder.contains("://") || folder.starts_with("git@") {
        return Err(build.message(
            "only a local folder can be built: clone the repository, and name its folder",
        ));
    }
    let context = context.unwrap_or(build).resolve(folder);
    let platform = node.text_at("platform")?.map(str::to_owned);
    if let Some(refused) = REFUSED.iter().find_map(|key| build.get(key)) {
        return Err(
            refused.message("isn't supported: build this image elsewhere, and name it in 'image'")
        );
    }
    service.report.keys(build, KEYS, IGNORED)?;
    let dockerfile = match (build.text_at("dockerfile_inline")?, build.text_at("dockerfile")?) {
        (Some(text), _) => Dockerfile::Text(text.to_owned()),
        (None, Some(file)) => Dockerfile::File(context.join(file)),
        (None, None) => Dockerfile::Usual,
    };
    let only = match build.items_at("platforms")? {
        [only] => Some(only.text()?.to_owned()),
        _ => None,
    };
    Ok(Recipe {
        context,
        dockerfile,
        args: pairs(service, build.get("args"))?,
        labels: pairs(service, build.get("labels"))?,
        target: build.text_at("target")?.filter(|it| !it.is_empty()).map(str::to_owned),
        platform: platform.or(only),
        secrets: build
            .items_at("secrets")?
            .iter()
            .map(|item| secret(service, item))
            .collect::<Checked<_>>()?,
        ..Recipe::default()
    })
}

/// One without a value has that of the project's variable, or is left out.
fn pairs(service: &Service<'_>, node: Option<&Node>) -> Checked<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for (name, value) in node.map_or(Ok(&[][..]), Node::entries)? {
        let value = match value.content {
            Content::Null => service.project.variables.get(name).cloned(),
            _ => Some(value.text()?.to_owned()),
        };
        all.extend(value.map(|value| (name.clone(), value)));
    }
    Ok(all)
}

fn secret(service: &Service<'_>, item: &Node) -> Checked<(String, BuildSecret)> {
    let name = if item.is_map() { item.required("source")? } else { item }.text()?;
    let (id, defined) =
        (item.text_at("target")?.unwrap_or(name), definition(service, "secrets", name, item)?);
    check_secret_id(id).map_err(|why| item.message(why))?;
    let source = match (defined.get("file"), defined.get("environment")) {
        (Some(file), _) => BuildSecret::File(file.resolve(file.text()?)),
        (None, Some(variable)) => {
            let value = service.project.variables.get(variable.text()?);
            BuildSecret::Value(
                value.ok_or_else(|| variable.message("this variable isn't set"))?.clone(),
            )
        }
        (None, None) => BuildSecret::Stored(defined.text_at("name")?.unwrap_or(name).to_owned()),
    };
    Ok((id.to_owned(), source))
}
