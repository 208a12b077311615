//! Libraries that a build installs beside the sources, where a mount of those sources would hide them.
//!
//! Under Docker, the developer's own copy takes their place. That one is ignored, and so isn't sent.

use std::path::Path;

use meros_draft::builds::Dockerfile;

use crate::files::read_text;
use crate::folders::content;
use crate::service::Service;

/// The file that lists them, their folder, and the commands of a Dockerfile that fill it.
const KINDS: [(&str, &str, &[&str]); 3] = [
    ("package.json", "node_modules", &["npm ci", "npm i", "yarn", "bun i"]),
    ("composer.json", "vendor", &["composer install"]),
    ("uv.lock", ".venv", &["uv sync"]),
];

/// Their folders in `folder`, if the service is built with them and the project has none to send.
pub(super) fn only_in_image(service: &Service<'_>, folder: &Path) -> Vec<&'static str> {
    let image = service.draft.container.docker.image.as_str();
    let Some(recipe) = service.sources.builds.get(image) else { return Vec::new() };
    let steps = match &recipe.dockerfile {
        Dockerfile::Text(text) => text.clone(),
        Dockerfile::File(file) => read_text(file).unwrap_or_default(),
        Dockerfile::Usual => read_text(&recipe.context.join("Dockerfile")).unwrap_or_default(),
    };
    let applies = |(list, name, commands): &&(&str, &str, &[&str])| {
        folder.join(list).is_file()
            && commands.iter().any(|it| steps.contains(it))
            && content::files(service.project, &folder.join(name)).is_ok_and(|it| it.is_empty())
    };
    KINDS.iter().filter(applies).map(|it| it.1).collect()
}
