//! `meros apply` and `meros diff`: make the cluster equal to files, or show where it isn't.
//!
//! [`files`] sorts the documents into [`objects`], apps and jobs, and Compose projects. A [`set`] remembers what its
//! files have created, for `--prune`.
//!
//! Invariant: nothing changes before all definitions were checked, except that apps, jobs and projects wait for the
//! namespaces and domains by which they are judged.

mod files;
pub(super) mod kinds;
mod objects;
mod prune;
pub(super) mod set;
mod uses;

use std::collections::BTreeSet;
use std::path::PathBuf;

use futures_util::future::{join, join_all};
use meros_api::previews;
use meros_cli_apps::app::apply::{self, Workloads};
use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::terminal::escape;
use meros_cli_shared::output::warnings;
use meros_sdk::http::StatusCode;
use serde_json::json;

use self::files::Contents;
use self::objects::Planned;
use self::prune::{Phase, Pruning};
use self::set::{Item, Set};
use self::uses::Use;
use super::compose::applied::{AppliedProject, Options};

/// As in diff(1), where 1 means that there are differences.
const EXIT_TROUBLE: u8 = 2;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    source: Source,
    /// Only check the files and print the differences
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiffFlags {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
struct Source {
    /// YAML or JSON files or folders of them, with apps, jobs, other objects or Compose projects; `-` reads standard input
    #[arg(short, long = "file", required = true, num_args = 1.., value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also read subfolders, and the Compose projects in folders
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Fail for each warning, such as for an unknown key or a skipped file
    #[arg(long)]
    strict: bool,
    /// Remember under this name what these files create
    #[arg(long, value_name = "NAME", value_parser = set::name)]
    set: Option<String>,
    /// Count all that the files define as created by the set, also what exists already
    #[arg(long, requires = "set")]
    adopt: bool,
    /// Remove what the set has created, and its files no longer define
    #[arg(long, requires = "set")]
    prune: bool,
    /// With --prune: also remove volumes, and apps with persistent ones
    #[arg(long, requires = "prune")]
    volumes: bool,
    #[command(flatten)]
    batch: BatchAddress,
}

/// Files that were checked, and compared with the cluster.
struct Plan<'a> {
    source: &'a Source,
    change: &'a Change,
    objects: Vec<Planned>,
    workloads: Workloads,
    projects: Vec<AppliedProject>,
    /// Those of workloads and projects. `None`: they can be checked only once the objects are stored.
    previews: Option<Vec<previews::Change>>,
    set: Option<Set>,
    pruning: Pruning,
}

pub(crate) async fn run(Flags { source, dry_run, mut change }: Flags) -> Result<(), Failure> {
    change.is_of_files = true;
    let plan = Plan::make(&source, &change).await?;
    plan.print(dry_run);
    if dry_run { Ok(()) } else { plan.carry_out().await }
}

pub(crate) async fn diff(DiffFlags { source, cluster, format }: DiffFlags) -> Result<(), Failure> {
    let change = Change::with_defaults(cluster, format);
    let plan = Plan::make(&source, &change).await.map_err(|it| it.exit_code(EXIT_TROUBLE))?;
    plan.print(false);
    match plan.changes().is_empty() {
        true => Ok(()),
        false => Err(Failure::new("the cluster differs from the files")),
    }
}

impl<'a> Plan<'a> {
    async fn make(source: &'a Source, change: &'a Change) -> Result<Self, Failure> {
        let addresses = (&change.cluster, &source.batch);
        let Contents { objects, mut workloads, projects, skipped } =
            Contents::read(&source.files, source.recursive)?;
        if let Some(path) = skipped.first().filter(|_| source.prune) {
            let what = format!(
                "--prune could remove what {} defines, since that is skipped",
                path.display()
            );
            return Err(Failure::new(what)
                .hint("add --recursive, correct or move it, or name only the other files"));
        }
        // Only an empty list ends a set, since an empty file or folder may be a mistake.
        workloads.retain(|file| {
            !(source.prune && matches!(&file.documents[..], [(only, _)] if *only == json!([])))
        });
        let objects = objects::plan(addresses, objects).await?;
        if !objects.iter().any(Planned::creates_current_namespace) {
            namespace::require(&change.cluster.master).await?;
        }
        let workloads = Workloads::of(workloads, &change.cluster).await?;
        let projects = AppliedProject::read_all(&projects)?;
        let mut plan = Self {
            source,
            change,
            objects,
            workloads,
            projects,
            previews: None,
            set: None,
            pruning: Pruning::default(),
        };
        let of_projects = plan.projects.iter().map(AppliedProject::definitions);
        let wanted = uses::of(&plan.workloads.definitions().chain(of_projects).collect());
        plan.warn_of_likely_mistakes(&wanted);
        if let Some(name) = &source.set {
            let set = Set::read(name, plan.items(), addresses, source.adopt).await?;
            if source.prune {
                plan.pruning = Pruning::plan(&set, wanted, source.volumes).await?;
            }
            plan.set = Some(set);
        }
        match plan.preview().await {
            Err(failure)
                if failure.has_status(StatusCode::UNPROCESSABLE_ENTITY)
                    && plan.objects.iter().any(Planned::changes_rules) =>
            {
                plan.check_warnings()?;
                errln!(
                    "apps and jobs are checked again once namespaces and domains are stored; so far, {failure}"
                );
            }
            previews => plan.previews = Some(previews?),
        }
        Ok(plan)
    }

    fn warn_of_likely_mistakes(&self, wanted: &BTreeSet<Use>) {
        if let Some(current) = namespace::current() {
            let ids = self.workloads.app_ids().into_iter();
            for id in ids.filter(|it| it.split('/').nth(1) != Some(current)) {
                warnings::warn(&format!(
                    "{id} is outside the namespace {current}: its id begins with /"
                ));
            }
        }
        let defined =
            BTreeSet::from_iter(self.objects.iter().filter_map(|it| Use::of_object(&it.key)));
        for missing in wanted.difference(&defined) {
            if let Use::Secret(name) = missing
                && defined.contains(&Use::Config(name.clone()))
            {
                warnings::warn(&format!(
                    "{name} is named as a secret; the config is `config:{name}`"
                ));
            }
        }
    }

    fn print(&self, dry_run: bool) {
        let (changes, format) = (self.changes(), self.change.format);
        let hidden = self.objects.iter().filter(|it| it.is_sent_uncompared());
        let hidden = Vec::from_iter(hidden.map(|it| objects::title(&it.key)));
        let names = escape(&hidden.join(", ")).into_owned();
        if format.is_data() {
            format.print(&json!({"changes": changes, "uncompared": hidden}));
        } else if hidden.is_empty() {
            apply::print(&changes, dry_run);
        } else if changes.is_empty() {
            outln!(
                "no differences, except perhaps in hidden values, which `apply` always sends: {names}"
            );
        } else {
            apply::print(&changes, dry_run);
            outln!("hidden values may differ too, and `apply` always sends them: {names}");
        }
    }

    fn items(&self) -> Vec<Item> {
        let objects = self.objects.iter().map(|it| Item::Object(it.key.clone()));
        let apps = self.workloads.app_ids().into_iter().map(Item::App);
        let jobs = self.workloads.job_ids().into_iter().map(Item::Job);
        let projects = self.projects.iter().map(|it| Item::Project(it.id().to_owned()));
        objects.chain(apps).chain(jobs).chain(projects).collect()
    }

    async fn preview(&self) -> Result<Vec<previews::Change>, Failure> {
        let (cluster, batch) = (&self.change.cluster, self.source.batch.api());
        let mut changes = self.workloads.preview(cluster, &batch, self.source.prune).await?;
        self.check_warnings()?;
        for project in &self.projects {
            changes.extend(project.preview(&self.options_for(project)).await?);
        }
        Ok(changes)
    }

    fn check_warnings(&self) -> Result<(), Failure> {
        match warnings::count() {
            count @ 1.. if self.source.strict => {
                Err(Failure::new(format!("--strict allows no warning, but there are {count}")))
            }
            _ => Ok(()),
        }
    }

    fn options_for(&self, project: &AppliedProject) -> Options<'_> {
        let is_own =
            self.set.as_ref().is_some_and(|it| it.owns(&Item::Project(project.id().to_owned())));
        let is_foreign = self.set.is_some() && !is_own;
        Options {
            is_foreign,
            prunes: self.source.prune && is_own,
            ..self.source.options(self.change)
        }
    }

    fn changes(&self) -> Vec<previews::Change> {
        let objects = self.objects.iter().filter_map(|it| it.change.clone());
        objects
            .chain(self.previews.iter().flatten().cloned())
            .chain(self.pruning.changes())
            .collect()
    }

    /// Also after a failure, the set's record says what it has really created.
    async fn carry_out(mut self) -> Result<(), Failure> {
        let result = self.change_cluster().await;
        let Some(set) = &mut self.set else { return result };
        let addresses = (&self.change.cluster, &self.source.batch);
        result.and(set.settle(self.pruning.ceded(), addresses).await)
    }

    async fn change_cluster(&mut self) -> Result<(), Failure> {
        let (source, change) = (self.source, self.change);
        let master = &change.cluster.master;
        self.pruning.confirm(change)?;
        let was_deploying = self.workloads.are_deploying(&change.cluster).await;
        if let Some((item, _)) = self.pruning.apps(Phase::BeforeSuccessors).next()
            && was_deploying
            && !change.is_forced()
        {
            let what = format!(
                "{item} has to go before its successor starts, but a running deployment may keep that from starting"
            );
            return Err(Failure::new(what)
                .hint("`meros deployment list` shows it, and --force overrides it"));
        }
        // The set is stored in its namespace, and before the rest, so that an interruption leaves nothing unrecorded.
        let (namespaces, others) =
            self.objects.split_at(self.objects.partition_point(Planned::is_namespace));
        objects::store(namespaces, master).await?;
        if let Some(set) = &mut self.set {
            set.store().await?;
        }
        let has_new_values = objects::store(others, master).await?;
        if self.previews.is_none() {
            print(&self.preview().await?, change.format, false);
        } else if self.objects.iter().any(Planned::changes_rules) {
            self.workloads.preview(&change.cluster, &source.batch.api(), source.prune).await?;
        }
        self.workloads.store_jobs(&source.batch.api()).await?;
        let jobs_removed = self.pruning.remove_jobs(&source.batch.api()).await;
        self.pruning.remove_apps(Phase::BeforeSuccessors, &source.options(change)).await?;
        // A new value starts an update of the apps that use it, which the update from the files replaces.
        let overriding =
            if has_new_values && !was_deploying { change.clone().forced() } else { change.clone() };
        // Side by side, since a service may be healthy only once an app is, or the reverse.
        let projects = self.projects.iter().map(async |it| it.up(&self.options_for(it)).await);
        let (apps, projects) = join(self.workloads.deploy(&overriding), join_all(projects)).await;
        projects.into_iter().fold(apps, Result::and)?;
        self.pruning.remove_apps(Phase::AfterSuccessors, &source.options(change)).await?;
        jobs_removed?;
        self.pruning.remove_objects(master).await
    }
}

impl Source {
    fn options<'a>(&'a self, change: &'a Change) -> Options<'a> {
        Options {
            change,
            batch: &self.batch,
            is_strict: self.strict,
            prunes: self.prune,
            is_foreign: false,
            deletes_data: self.volumes,
        }
    }
}

fn print(changes: &[previews::Change], format: Format, dry_run: bool) {
    match format.is_data() {
        true => format.print(&json!({"changes": changes})),
        false => apply::print(changes, dry_run),
    }
}
