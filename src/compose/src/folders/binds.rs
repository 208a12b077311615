//! The mounts of paths by all services of a project, and the names of those paths.

use std::path::{Component, Path, PathBuf};

use meros_draft::builds::image_name;
use meros_volumes::expected_database;
use meros_volumes::known_paths::{has_pages, has_settings};

use crate::node::{Node, normalised};
use crate::project::Project;
use crate::service_keys::{is_on_each_agent, name_and_tag, source_of};

pub(super) struct Bind<'a> {
    pub(super) service: &'a str,
    pub(super) node: &'a Node,
    pub(super) path: PathBuf,
    /// As [`name_of`] gives it.
    pub(super) name: String,
    /// The file names it so, and means a path of the cluster's hosts.
    pub(super) is_absolute: bool,
    pub(super) is_read_only: bool,
    /// Its service can't have a volume.
    pub(super) is_on_each_agent: bool,
    target: &'a str,
    image: &'a str,
}

impl Bind<'_> {
    pub(super) fn is_for_settings(&self) -> bool {
        has_settings(self.target)
    }

    /// Another service may generate them.
    pub(super) fn is_for_pages(&self) -> bool {
        has_pages(self.target)
    }

    pub(super) fn may_write(&self) -> bool {
        !self.is_read_only && !self.is_for_settings() && !self.is_for_pages()
    }

    pub(super) fn database(&self) -> Option<&'static str> {
        expected_database(self.image, self.target, &[], &[]).filter(|_| !self.is_read_only)
    }
}

/// Whatever the services' profiles. The copy of `compose run` adds nothing to its service.
pub(super) fn binds(project: &Project) -> impl Iterator<Item = Bind<'_>> {
    let services = project.root.entries_at("services").unwrap_or_default().iter();
    services.filter(|it| project.one_off.as_ref() != Some(&it.0)).flat_map(
        move |(service, node)| {
            node.items_at("volumes").unwrap_or_default().iter().filter_map(move |item| {
                let (source, mut fields) =
                    (source_of(item), item.text().unwrap_or_default().split(':').skip(1));
                let target = item.text_at("target").ok().flatten().or_else(|| fields.next())?;
                let is_bind = match item.is_map() {
                    true => item.text_at("type") == Ok(Some("bind")),
                    false => source.starts_with(['.', '~', '/']),
                };
                is_bind.then(|| Bind {
                    service,
                    node: item,
                    path: item.resolve(source),
                    name: name_of(project, &item.resolve(source), source),
                    is_absolute: source.starts_with('/'),
                    is_read_only: item.is_on("read_only") == Ok(true)
                        || fields.any(|it| it.split(',').any(|it| it == "ro")),
                    is_on_each_agent: is_on_each_agent(node),
                    target,
                    image: name_and_tag(node).0,
                })
            })
        },
    )
}

/// The volumes that the folders of `services`, or of all, may have become.
pub(crate) fn volume_names(project: &Project, services: &[String]) -> Vec<String> {
    let meant = binds(project)
        .filter(|it| services.is_empty() || services.iter().any(|name| name == it.service));
    meant.map(|it| volume_name(project, &it.name)).collect()
}

/// As in `blog_dir_db-data` or `blog_host_srv-media`. Those of the file's `volumes` lack the middle part.
pub(crate) fn volume_name(project: &Project, name: &str) -> String {
    if name == "." {
        return format!("{}_dir", project.name);
    }
    let kind = if name.starts_with('/') { "host" } else { "dir" };
    format!(
        "{}_{kind}_{:.80}",
        project.name,
        image_name(&name.replace("..", "up").replace('~', "home"))
    )
}

/// It is the same in each checkout: `./data`, `../shared`, `~/photos` or `/srv/media`. `source` is as in the file.
fn name_of(project: &Project, path: &Path, source: &str) -> String {
    if source.starts_with(['/', '~']) {
        return normalised(source.as_ref()).display().to_string();
    }
    let mut above = project.directory.ancestors().enumerate();
    let (steps, rest) = above
        .find_map(|(steps, base)| Some((steps, path.strip_prefix(base).ok()?)))
        .unwrap_or((0, path));
    let start =
        if steps == 0 { vec![Component::CurDir] } else { vec![Component::ParentDir; steps] };
    let parts =
        start.into_iter().chain(rest.components()).map(|it| it.as_os_str().to_string_lossy());
    Vec::from_iter(parts).join("/")
}

impl Project {
    /// Whether a service is built, or mounts something of the project.
    pub fn has_sources(&self) -> bool {
        let services = self.root.entries_at("services").unwrap_or_default();
        binds(self).any(|it| !it.is_absolute)
            || services.iter().any(|(_, service)| service.get("build").is_some())
    }
}
