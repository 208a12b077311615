//! Decides what each mounted path becomes. All services get the same answer for one path.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use meros_archive::{Selection, is_sqlite_name};
use meros_proto::time::Timestamp;
use meros_volumes::database_with_files;

use super::binds::{Bind, binds, volume_name};
use super::content;
use crate::defaults::Deployed;
use crate::folder_choice::Choice;
use crate::node::normalised;
use crate::project::Project;
use crate::report::Checked;

/// The top-level key that overrides choices.
const KEY: &str = "x-meros-folders";
/// Each host has its own, with no data of a service.
const OF_SYSTEM: [&str; 13] = [
    "/dev",
    "/proc",
    "/sys",
    "/run",
    "/var/run",
    "/lib",
    "/usr",
    "/tmp",
    "/var/log",
    "/var/lib/docker",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/hosts",
];

/// Empty unless the project's files leave the user's machine.
#[derive(Debug, Default)]
pub(crate) struct Plan(pub(crate) BTreeMap<PathBuf, Checked<Decision>>);

#[derive(Debug, Clone)]
pub(crate) struct Decision {
    /// As the label has it.
    pub(crate) name: String,
    pub(crate) choice: Choice,
    /// What is sent, if anything is.
    pub(crate) selection: Option<Selection>,
    /// For the user, if the choice is new.
    pub(crate) notice: Option<String>,
}

/// One path while it is decided.
struct Case<'a> {
    project: &'a Project,
    deployed: &'a Deployed,
    path: &'a Path,
    name: String,
    /// At least one.
    own: Vec<&'a Bind<'a>>,
    /// The mounts of folders around it.
    outer: Vec<&'a Bind<'a>>,
}

impl Plan {
    pub(crate) fn of(project: &Project, deployed: &Deployed) -> Self {
        if !deployed.sends_folders {
            return Self::default();
        }
        let (all, mut plan) = (Vec::from_iter(binds(project)), Self::default());
        let mut by_path = BTreeMap::<&Path, Vec<&Bind<'_>>>::new();
        for bind in &all {
            by_path.entry(&bind.path).or_default().push(bind);
        }
        let mut volumes = BTreeMap::new();
        for (&path, own) in &by_path {
            let around = path.ancestors().skip(1).filter_map(|it| by_path.get(it)).flatten();
            let outer = around.filter(|it| it.is_absolute == own[0].is_absolute).copied().collect();
            let name = own[0].name.clone();
            let case = Case { project, deployed, path, name, own: own.clone(), outer };
            let decision = case.decide(&plan).and_then(|it| case.take_volume(it, &mut volumes));
            plan.0.insert(path.to_owned(), decision);
        }
        plan.keep_parts(project, deployed);
        plan
    }

    /// A part of a mounted folder keeps its own volume when no service names it any more.
    fn keep_parts(&mut self, project: &Project, deployed: &Deployed) {
        for (name, &choice) in deployed.folders.iter().filter(|it| *it.1 == Choice::Merge) {
            let path = match name.starts_with('~') {
                true => project.root.resolve(name),
                false => normalised(&project.directory.join(name)),
            };
            self.0.entry(path).or_insert_with_key(|path| {
                let has_files = content::files(project, path).is_ok_and(|it| !it.is_empty());
                let selection = has_files.then(|| content::of_git(project, path).keeping_files());
                Ok(Decision { name: name.clone(), choice, selection, notice: None })
            });
        }
    }

    /// When a file was last changed that `service` mounts from the project itself. What another service may write there is
    /// data, and doesn't count.
    pub(crate) fn last_change_in_place(
        &self,
        project: &Project,
        service: &str,
    ) -> Option<Timestamp> {
        let all = Vec::from_iter(binds(project));
        let is_data = |path: &Path| {
            all.iter().any(|it| it.service != service && it.path == path && it.may_write())
        };
        let is_in_place = |path: &Path| {
            self.0.get(path).is_none_or(|it| it.as_ref().is_ok_and(|it| it.choice == Choice::Host))
        };
        let own = all
            .iter()
            .filter(|it| it.service == service && !it.is_absolute && !it.node.is_pasted());
        let paths = own.map(|it| &it.path).filter(|path| is_in_place(path) && !is_data(path));
        paths.filter_map(|path| content::last_change(project, path)).max()
    }

    /// The folders below `top` that a mount of it must show as the others see them.
    pub(crate) fn parts<'a>(
        &'a self,
        top: &'a Path,
    ) -> impl Iterator<Item = (&'a Path, &'a Decision)> {
        let below = self.0.range(top.to_owned()..).skip(1);
        let below = below.map_while(move |(path, it)| Some((path.strip_prefix(top).ok()?, it)));
        let decided = below.filter_map(|(path, decision)| Some((path, decision.as_ref().ok()?)));
        decided.filter(|it| matches!(it.1.choice, Choice::Merge | Choice::Tied))
    }
}

impl Case<'_> {
    /// `earlier` has the folders around it.
    fn decide(&self, earlier: &Plan) -> Checked<Decision> {
        let (named, stored) = (self.named()?, self.deployed.folders.get(&self.name).copied());
        let has_data_on_hosts = self.deployed.host_paths.contains(self.path)
            && (!self.own[0].is_absolute || self.guess_for_hosts() == Choice::Tied);
        // Sent files have no data to lose.
        let (choice, why) = match (named, stored.filter(|it| *it != Choice::Send)) {
            (Some(choice), _) => (choice, format!("as {KEY} says")),
            (None, Some(choice)) => (choice, String::new()),
            (None, None) if has_data_on_hosts => {
                (Choice::Host, "the project's services have their data there".to_owned())
            }
            (None, None) if self.own[0].is_absolute => (self.guess_for_hosts(), String::new()),
            (None, None) => self.guess_for_project(earlier)?,
        };
        self.check(choice, earlier)?;
        let mut notice = (stored != Some(choice)).then(|| self.notice(choice, &why)).flatten();
        let selection = self.selection(choice, named.is_some())?;
        if let (Some(notice), Some(selection)) = (&mut notice, &selection) {
            let left = content::left_out(self.path, selection.clone());
            if !left.is_empty() {
                *notice = format!(
                    "{notice}. Git ignores its folders {}, which aren't sent",
                    left.join(", ")
                );
            }
        }
        Ok(Decision { name: self.name.clone(), choice, selection, notice })
    }

    /// Names of volumes have fewer characters to choose from. `taken` has the path of each.
    fn take_volume(
        &self,
        decision: Decision,
        taken: &mut BTreeMap<String, String>,
    ) -> Checked<Decision> {
        let volume = decision.choice.is_volume().then(|| volume_name(self.project, &self.name));
        match volume.and_then(|it| taken.insert(it, self.name.clone())) {
            Some(other) => {
                Err(self.refusal(format_args!("it would have the volume of {other}: rename one")))
            }
            None => Ok(decision),
        }
    }

    fn named(&self) -> Checked<Option<Choice>> {
        let mut all = self.project.root.entries_at(KEY)?.iter();
        let named = all.find(|(name, node)| node.resolve(name) == self.path);
        named.map(|(_, node)| node.parse(Choice::parse)).transpose()
    }

    fn refusal(&self, why: impl std::fmt::Display) -> String {
        self.own[0].node.message(why)
    }

    /// What is mounted as a service's settings isn't written through a folder around it.
    fn may_be_written(&self) -> bool {
        self.own.iter().any(|it| it.may_write())
            || self.outer.iter().any(|it| it.may_write())
                && !self.own.iter().all(|it| it.is_for_settings())
    }

    fn guess_for_hosts(&self) -> Choice {
        let is_of_system = OF_SYSTEM.iter().any(|top| self.path.starts_with(top))
            || self.path.parent().is_none()
            || self.path.extension().is_some_and(|it| it == "sock");
        let is_written = self.own.iter().any(|it| !it.is_read_only)
            || self.outer.iter().any(|it| !it.is_read_only && it.path.parent().is_some());
        match is_written && !is_of_system && !self.own.iter().any(|it| it.is_on_each_agent) {
            true => Choice::Tied,
            false => Choice::Host,
        }
    }

    fn guess_for_project(&self, earlier: &Plan) -> Checked<(Choice, String)> {
        let path = self.path;
        let is_file_name = path.extension().is_some_and(|it| it != "d") && !path.is_dir();
        if path.is_file() || is_file_name {
            return self.check_file().map(|()| (Choice::Send, String::new()));
        }
        let is_written = self.may_be_written();
        let is_only_read = !is_written && self.own.iter().all(|it| it.is_read_only);
        if path.exists() && (is_only_read || !is_written && content::has_any(path)) {
            return Ok((Choice::Send, String::new()));
        }
        let files = content::files(self.project, path).map_err(|why| self.refusal(why))?;
        let database = self.own.iter().find_map(|it| it.database());
        let database = database.or(database_with_files(|file| path.join(file).exists())
            .filter(|_| path != self.project.directory));
        let is_in_volume = self.volumes_around(earlier).next().is_some();
        let services = BTreeSet::from_iter(self.own.iter().map(|it| it.service));
        let why = if path.exists() { "it is empty or ignored" } else { "it doesn't exist here" };
        Ok(match database {
            Some(database) => (Choice::Volume, format!("it is for the data of {database}")),
            None if !files.is_empty() && self.own.iter().any(|it| it.is_on_each_agent) => {
                (Choice::Send, String::new())
            }
            None if !files.is_empty() => (Choice::Merge, String::new()),
            None if !is_in_volume && content::has_content(path) => {
                let name = &self.name;
                return Err(self.refusal(format_args!(
                    "{name} has only ignored files, which may be a build or local data: add :ro or \
                     `{KEY}: {{{name}: merge}}` to send them, or `{KEY}: {{{name}: volume}}` to begin without them"
                )));
            }
            // Any of its users can write to such a volume, whichever starts first.
            None if is_in_volume || services.len() > 1 => (Choice::Merge, why.to_owned()),
            None => (Choice::Volume, why.to_owned()),
        })
    }

    fn check_file(&self) -> Checked {
        let (path, is_written) = (self.path, self.own.iter().any(|it| it.may_write()));
        let instead =
            "would be replaced whenever your own copy changes: mount its folder, or add :ro";
        match path.metadata() {
            _ if is_written && is_sqlite_name(path) => {
                Err(self.refusal(format_args!("a database in a single file {instead}")))
            }
            Ok(found) if is_written && found.len() == 0 && !self.name.ends_with(".env") => {
                Err(self.refusal(format_args!("an empty file is usually for data, and {instead}")))
            }
            Ok(_) => Ok(()),
            Err(_) => Err(self.refusal(format_args!(
                "{} doesn't exist: create it, as a file or a folder",
                path.display()
            ))),
        }
    }

    fn volumes_around<'a>(&'a self, earlier: &'a Plan) -> impl Iterator<Item = &'a Decision> {
        let around = self.outer.iter().filter_map(|it| earlier.0.get(&it.path)?.as_ref().ok());
        around.filter(|it| it.choice.is_volume())
    }

    fn check(&self, choice: Choice, earlier: &Plan) -> Checked {
        let (name, stored) = (&self.name, &self.deployed.folders);
        let has_volume = |name: &str| stored.get(name).is_some_and(|it| it.is_volume());
        let hidden = self.volumes_around(earlier).find(|it| has_volume(&it.name));
        let on_each_agent = self.own.iter().find(|it| it.is_on_each_agent);
        let why = match (choice, on_each_agent, hidden) {
            (Choice::Send | Choice::Merge, ..) if self.own[0].is_absolute => {
                "only a relative path can be sent".to_owned()
            }
            (Choice::Send, ..) if !self.path.exists() => format!("{name} doesn't exist"),
            (Choice::Merge, ..) if self.path.is_file() => "only a folder can be merged".to_owned(),
            (_, Some(Bind { service, .. }), _) if choice.is_volume() => format!(
                "{service} runs on each agent, and so has no volume for what it writes: add :ro, \
                 or set `{KEY}: {{{name}: send}}` or host"
            ),
            (Choice::Merge, _, Some(Decision { name: outer, .. }))
                if !has_volume(name) && self.named()?.is_none() =>
            {
                format!(
                    "its own volume would hide what the volume of {outer} has there; \
                     `{KEY}: {{{name}: merge}}` accepts that"
                )
            }
            _ => return Ok(()),
        };
        Err(self.refusal(why))
    }

    /// Git ignores local settings and keys, which are meant, and folders such as `node_modules`, which aren't.
    fn selection(&self, choice: Choice, is_named: bool) -> Checked<Option<Selection>> {
        let (project, path) = (self.project, self.path);
        if !matches!(choice, Choice::Send | Choice::Merge) || !path.exists() {
            return Ok(None);
        }
        if path.is_file() {
            return Ok(Some(Selection::all(path)));
        }
        let is_ignored = content::files(project, path).map_err(|why| self.refusal(why))?.is_empty();
        let is_whole = is_ignored || choice == Choice::Send && !self.may_be_written();
        Ok(match is_whole && !project.directory.starts_with(path) {
            true => (choice == Choice::Send || is_named).then(|| Selection::all(path)),
            false => Some(content::of_git(project, path).keeping_files()),
        })
    }

    fn notice(&self, choice: Choice, why: &str) -> Option<String> {
        let (name, volume) = (&self.name, volume_name(self.project, &self.name));
        let is_merged = why.is_empty() || self.named().is_ok_and(|it| it.is_some());
        Some(match choice {
            Choice::Send if !self.own.iter().any(|it| it.may_write()) => {
                format!("{name} is sent with each change")
            }
            Choice::Send => format!(
                "{name} is sent with each change, and each service writes to its own copy, which keeps it on its \
                 host; mount a folder for shared data, or add :ro"
            ),
            Choice::Merge if is_merged => format!(
                "{name} is merged into the volume {volume} with each change, which keeps what services write; \
                 with :ro they could run on any host"
            ),
            Choice::Merge | Choice::Volume
                if !self.own[0].is_absolute && content::has_any(self.path) =>
            {
                format!(
                    "{name} becomes the volume {volume}, without the files that it has here: {why}; \
                 `{KEY}: {{{name}: merge}}` sends those"
                )
            }
            Choice::Merge | Choice::Volume => format!("{name} becomes the volume {volume}: {why}"),
            Choice::Tied => format!(
                "{name} is a path of the host where it is first used, and its services stay there; \
                 `{KEY}: {{{name}: volume}}` makes it a volume that can move"
            ),
            Choice::Host if why.is_empty() => return None,
            Choice::Host => format!("{name} stays a path of each task's host: {why}"),
        })
    }
}
