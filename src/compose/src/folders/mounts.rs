//! What becomes of the project's files and folders that services mount, since the cluster's hosts don't have them.
//!
//! A Compose file doesn't say where a service keeps data. So files, and folders with content that no ignore file
//! excludes, are sent. Missing, empty and ignored folders become volumes, and so does the data of a database. A choice
//! is stored in a label and stays, so that a file that appears in `./data` never detaches a database from its volume.

use std::path::{Component, Path, PathBuf};

use meros_archive::Selection;
use meros_draft::builds::image_name;
use meros_draft::json::text;
use meros_proto::labels::{COMPOSE_FOLDERS, FILES};
use meros_volumes::{SentFiles, database_with_files, expected_database};
use serde_json::{Value, json};

use crate::files::read_text;
use crate::folder_choice::Choice;
use crate::node::{Node, normalised};
use crate::project::Project;
use crate::report::Checked;
use crate::service::Service;
use crate::sources::Upload;
use crate::storage::source_of;

/// The top-level key that overrides choices.
pub(crate) const KEY: &str = "x-meros-folders";
/// They only keep an empty folder in Git.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".gitignore", ".keep", ".empty", ".DS_Store"];
const SQLITE_ENDINGS: [&str; 3] = ["sqlite", "sqlite3", "db"];
/// Images only read what is mounted there.
const SETTINGS: [&str; 2] = ["/etc", "/docker-entrypoint-initdb.d"];

/// A mount of a service whose source is in the project.
pub(crate) struct Folder<'a> {
    pub(crate) node: &'a Node,
    pub(crate) path: &'a Path,
    pub(crate) target: &'a str,
    pub(crate) is_read_only: bool,
}

impl Folder<'_> {
    /// Decides, and stores and announces the choice. Adds the mount if that is [`Choice::Send`].
    pub(crate) fn choose(&self, service: &mut Service<'_>) -> Checked<Choice> {
        let (name, stored) = (name_of(service.project, self.path), &service.deployed.folders);
        let before = stored.get(&name).copied();
        let (choice, why) = match (self.named_choice(service.project)?, before) {
            (Some(choice), _) => (choice, format!("as {KEY} says")),
            (None, Some(choice)) => (choice, String::new()),
            (None, None) if service.deployed.host_paths.iter().any(|it| it == self.path) => {
                (Choice::Host, "the project's services have their data there".to_owned())
            }
            (None, None) => self.guess(service)?,
        };
        if before != Some(choice) {
            service
                .sources
                .choices
                .entry(name.clone())
                .or_insert_with(|| self.announce(service.project, &name, choice, &why));
        }
        let mut all: Value =
            serde_json::from_str(text(&service.draft.get("labels")[COMPOSE_FOLDERS]))
                .unwrap_or_default();
        all[&name] = choice.name().into();
        service.label(COMPOSE_FOLDERS, &all.to_string());
        match choice {
            Choice::Send => {
                self.warn_if_shared(service);
                self.send(service)?;
            }
            Choice::Volume => self.check_nesting(service.project)?,
            Choice::Host => {}
        }
        Ok(choice)
    }

    fn named_choice(&self, project: &Project) -> Checked<Option<Choice>> {
        let named = project
            .root
            .entries_at(KEY)?
            .iter()
            .find(|(name, node)| node.resolve(name) == self.path);
        named.map(|(_, node)| node.parse(Choice::parse)).transpose()
    }

    /// All services get the same answer for one folder.
    fn guess(&self, service: &Service<'_>) -> Checked<(Choice, String)> {
        let (project, path) = (service.project, self.path);
        let uses = Vec::from_iter(binds(project).filter(|it| it.path == path));
        let writers = || uses.iter().filter(|it| !it.is_read_only && !is_for_settings(it.target));
        let is_sqlite = |file: &Path| {
            file.extension().is_some_and(|it| SQLITE_ENDINGS.iter().any(|ending| it == *ending))
        };
        if writers().next().is_some() && is_sqlite(path) && !path.is_dir() {
            return Err(self.node.message("a database in a single file would lose its changes with each update: mount its folder"));
        }
        let is_file_name = path.extension().is_some_and(|it| it != "d") && !path.is_dir();
        if path.is_file() || writers().next().is_none() && (path.exists() || is_file_name) {
            return Ok((Choice::Send, String::new()));
        }
        if is_file_name {
            return Err(self.node.message(format_args!(
                "{} doesn't exist: create it, as a file or a folder",
                path.display()
            )));
        }
        let content = content(project, path).map_err(|why| self.node.message(why))?;
        let database = writers().find_map(|it| expected_database(it.image, it.target, &[]));
        let database = database.or(database_with_files(|file| path.join(file).exists()));
        let database = database.or(content
            .iter()
            .any(|it| is_sqlite(it) && it.components().count() == 1 && path != project.directory)
            .then_some("SQLite"));
        Ok(match database {
            Some(database) => (Choice::Volume, format!("it is for the data of {database}")),
            None if !path.exists() => (Choice::Volume, "it doesn't exist here".to_owned()),
            None if content.is_empty() => (Choice::Volume, "it is empty or ignored".to_owned()),
            None => (Choice::Send, String::new()),
        })
    }

    fn announce(&self, project: &Project, name: &str, choice: Choice, why: &str) -> String {
        let has_data = || {
            self.path
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
                .any(|it| !is_placeholder(&it.path()))
        };
        let volume = volume_name(project, self.path);
        match choice {
            Choice::Send if self.is_read_only || self.path.is_file() => {
                format!("{name} is sent with each change")
            }
            Choice::Send => format!(
                "{name} is sent with each change, and what a service writes there ends with its task; \
                 `{KEY}: {{{name}: volume}}` keeps that instead"
            ),
            Choice::Volume if has_data() => format!(
                "{name} becomes the volume {volume}, without the files that it has here: {why}; \
                 `meros volume import {volume}` uploads those"
            ),
            Choice::Volume => format!("{name} becomes the volume {volume}: {why}"),
            Choice::Host => format!("{name} stays a path of the agent's host: {why}"),
        }
    }

    fn warn_if_shared(&self, service: &mut Service<'_>) {
        let may_be_written =
            !self.is_read_only && !is_for_settings(self.target) && self.path.is_dir();
        let other =
            binds(service.project).find(|it| it.path == self.path && it.service != service.name);
        if let Some(Bind { service: other, .. }) = other.filter(|_| may_be_written) {
            let why = format_args!(
                "each task has its own copy, so {other} won't see what is written here; add :ro, or use a named volume"
            );
            service.report.warn(self.node, why);
        }
    }

    fn send(&self, service: &mut Service<'_>) -> Checked {
        let (path, is_writable) = (self.path, !self.is_read_only);
        if !path.exists() {
            return Err(self.node.message(format_args!("{} doesn't exist", path.display())));
        }
        let uploads = &mut service.sources.uploads;
        let known = uploads.iter().position(|it| it.path == path && it.is_writable == is_writable);
        let index = known.unwrap_or(uploads.len());
        let placeholder = format!("sha256:{index:064}");
        if known.is_none() {
            uploads.push(Upload {
                path: path.to_owned(),
                selection: self.selection(service.project),
                is_writable,
                placeholder: placeholder.clone(),
            });
        }
        let mut all: Vec<SentFiles> =
            serde_json::from_str(text(&service.draft.get("labels")[FILES])).unwrap_or_default();
        all.push(SentFiles {
            namespace: service.deployed.namespace_of(service.project).to_owned(),
            digest: placeholder,
            target: self.target.to_owned(),
            read_only: self.is_read_only,
        });
        service.label(FILES, &json!(all).to_string());
        Ok(())
    }

    /// Git ignores local settings and keys, which are meant, and folders such as `node_modules`, which aren't.
    fn selection(&self, project: &Project) -> Selection {
        let (path, of_git) = (self.path, Selection::of_git(base_of(project, self.path)));
        let is_only_read = self.is_read_only || is_for_settings(self.target);
        let is_all_ignored =
            || of_git.clone().list(path).is_ok_and(|it| it.iter().all(|file| is_placeholder(file)));
        match !project.directory.starts_with(path)
            && path.is_dir()
            && (is_only_read || is_all_ignored())
        {
            true => Selection::all(path),
            false => of_git.keeping_files(),
        }
    }

    /// Under Docker, the outer mount would show what is written to the inner one.
    fn check_nesting(&self, project: &Project) -> Checked {
        match binds(project).find(|it| it.path != self.path && it.path.starts_with(self.path) && !it.path.is_file()) {
            Some(inner) => Err(self.node.message(format_args!(
                "it becomes a volume, whose part {} can't be mounted by itself: mount all of it, or move that part out",
                name_of(project, &inner.path)
            ))),
            None => Ok(()),
        }
    }
}

/// A mount of a relative path, by any service.
struct Bind<'a> {
    service: &'a str,
    path: PathBuf,
    target: &'a str,
    image: &'a str,
    is_read_only: bool,
}

fn binds(project: &Project) -> impl Iterator<Item = Bind<'_>> {
    project.root.entries_at("services").unwrap_or_default().iter().flat_map(|(service, node)| {
        let image = node.text_at("image").ok().flatten().unwrap_or_default();
        node.items_at("volumes").unwrap_or_default().iter().filter_map(move |item| {
            let (source, mut fields) =
                (source_of(item), item.text().unwrap_or_default().split(':').skip(1));
            let is_relative = source.starts_with(['.', '~'])
                || !source.starts_with('/') && item.text_at("type") == Ok(Some("bind"));
            is_relative.then(|| Bind {
                service,
                path: item.resolve(source),
                target: item.text_at("target").ok().flatten().or(fields.next()).unwrap_or_default(),
                image: image
                    .rsplit('/')
                    .next()
                    .and_then(|it| it.split([':', '@']).next())
                    .unwrap_or_default(),
                is_read_only: item.is_on("read_only") == Ok(true)
                    || fields.any(|it| it.split(',').any(|it| it == "ro")),
            })
        })
    })
}

/// The volumes that the folders of `services`, or of all, may have become.
pub(crate) fn volume_names(project: &Project, services: &[String]) -> Vec<String> {
    let meant = binds(project)
        .filter(|it| services.is_empty() || services.iter().any(|name| name == it.service));
    meant.map(|it| volume_name(project, &it.path)).collect()
}

/// As in `blog_dir_db-data`. Those of the file's `volumes` lack the middle part.
pub(crate) fn volume_name(project: &Project, path: &Path) -> String {
    let name = name_of(project, path).replace("..", "up");
    format!("{}_dir_{:.80}", project.name, image_name(&name))
}

impl Project {
    /// Whether a service is built, or mounts something of the project.
    pub fn has_sources(&self) -> bool {
        let services = self.root.entries_at("services").unwrap_or_default();
        binds(self).next().is_some()
            || services.iter().any(|(_, service)| service.get("build").is_some())
    }
}

/// It is the same in each checkout: `./data`, or `../shared`.
fn name_of(project: &Project, path: &Path) -> String {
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

/// The top of the repository, whose `.gitignore` counts too.
fn base_of<'a>(project: &'a Project, path: &'a Path) -> &'a Path {
    let own = if path.starts_with(&project.directory) { &project.directory } else { path };
    own.ancestors().find(|it| it.join(".git").exists()).unwrap_or(own)
}

/// The files in a folder that no ignore file excludes.
fn content(project: &Project, path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let list = |selection: Selection| match selection.list(path) {
        // Only a container's root may read what it has written.
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => Ok(Vec::new()),
        listed => listed.map_err(|error| error.to_string()),
    };
    let mut all = list(Selection::of_git(base_of(project, path)))?;
    all.retain(|it| !is_placeholder(it) && !normalised(&path.join(it)).is_dir());
    // One that begins with `*` lists what a build needs, and says nothing of other folders.
    let ignored = read_text(&project.directory.join(".dockerignore")).unwrap_or_default();
    let mut of_docker = Selection::all(&project.directory);
    let counts = ignored.lines().all(|it| !matches!(it.trim(), "*" | "**"))
        && of_docker.add_dockerignore(&ignored).is_ok();
    if counts && !ignored.is_empty() && !all.is_empty() && list(of_docker)?.is_empty() {
        all.clear();
    }
    Ok(all)
}

fn is_for_settings(target: &str) -> bool {
    SETTINGS.iter().any(|top| Path::new(target).starts_with(top))
}

fn is_placeholder(file: &Path) -> bool {
    file.file_name().is_some_and(|name| PLACEHOLDERS.iter().any(|it| name == *it))
}
