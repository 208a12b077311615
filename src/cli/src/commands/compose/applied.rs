//! A project as one of the things in the files of `meros apply`, which prints the differences itself.

use std::path::PathBuf;

use meros_api::previews;
use meros_cli_apps::app::change::Change;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_compose::{Deployed, Fabric, Project, ProjectFlags, Report, Selection, Sources, Stack};
use serde_json::Value;

use super::changes::{self, ChangeFlags};
use super::running::Running;
use super::up::{self, UpFlags};

pub(crate) struct AppliedProject {
    project: Project,
    report: Report,
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Options<'a> {
    pub(crate) change: &'a Change,
    pub(crate) batch: &'a BatchAddress,
    pub(crate) is_strict: bool,
    pub(crate) prunes: bool,
    /// The set didn't create the project.
    pub(crate) is_foreign: bool,
    pub(crate) deletes_data: bool,
}

impl AppliedProject {
    /// Each path is a Compose file, or a folder with one.
    pub(crate) fn read_all(paths: &[PathBuf]) -> Result<Vec<Self>, Failure> {
        let mut flags = ProjectFlags::default();
        flags.namespace = namespace::current();
        let mut all: Vec<Self> = Vec::new();
        for path in paths {
            let sources = Sources::read(
                std::slice::from_ref(path),
                &flags,
                super::shell_variables().collect(),
            );
            let (project, report) =
                sources.and_then(Sources::into_project).map_err(Failure::new)?;
            if let Some(other) = all.iter().position(|it| it.id() == project.id) {
                let (id, one, other) = (project.id, path.display(), paths[other].display());
                return Err(Failure::new(format!(
                    "the project {id} is defined in {other} and in {one}"
                ))
                .hint("give one another `name`"));
            }
            all.push(Self { project, report });
        }
        Ok(all)
    }

    pub(crate) fn id(&self) -> &str {
        &self.project.id
    }

    /// Its apps and jobs, as a new cluster with networks would have them.
    pub(crate) fn definitions(&self) -> Value {
        let mut deployed = Deployed::default();
        deployed.fabric = Some(Fabric::ClusterNetworks);
        Stack::of(&self.project, &Selection::default(), &deployed, &mut Report::default()).group()
    }

    pub(crate) async fn preview(
        &self,
        options: &Options<'_>,
    ) -> Result<Vec<previews::Change>, Failure> {
        self.run(options, ChangeFlags { dry_run: true, ..options.flags() }).await
    }

    pub(crate) async fn up(&self, options: &Options<'_>) -> Result<(), Failure> {
        self.run(options, options.flags()).await.map(drop)
    }

    async fn run(
        &self,
        options: &Options<'_>,
        flags: ChangeFlags,
    ) -> Result<Vec<previews::Change>, Failure> {
        let (cluster, batch) = (&options.change.cluster, options.batch.api());
        let running = Running::read(cluster, &batch, self.id()).await?;
        let (deployed, mut report) =
            (running.deployed(cluster, &self.project).await?, self.report.clone());
        let stack = Stack::of(&self.project, &Selection::default(), &deployed, &mut report);
        // The preview has printed them.
        report.warnings.retain(|_| flags.dry_run);
        super::finish(report, options.is_strict)?;
        let mut up = UpFlags::pruning_if(options.prunes);
        up.needs_adoption = options.is_foreign;
        Box::pin(up::run(stack, running, &batch, &up, flags)).await
    }
}

impl Options<'_> {
    fn flags(&self) -> ChangeFlags {
        ChangeFlags {
            dry_run: false,
            volumes: self.deletes_data,
            hides_changes: true,
            change: self.change.clone(),
        }
    }
}

/// The definitions of a project's apps and jobs in the cluster.
pub(crate) async fn services(
    cluster: &Cluster,
    batch: &Api,
    id: &str,
) -> Result<Vec<Value>, Failure> {
    let mut running = Running::read(cluster, batch, id).await?;
    running.missed_jobs(cluster).await.map_or(Ok(()), Err)?;
    Ok(running.definitions())
}

/// Its named volumes stay, since only its files say which are its own.
pub(crate) async fn down(id: &str, options: &Options<'_>) -> Result<(), Failure> {
    let batch = options.batch.api();
    let running = Running::read(&options.change.cluster, &batch, id).await?;
    changes::down(running, &batch, true, &options.flags()).await
}
