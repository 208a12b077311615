//! A project as `meros deploy` takes it: all of it is built, and its files are sent.

use std::path::PathBuf;

use meros_cli_apps::app::change::Change;
use meros_cli_images::build::Options;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_compose::{Deployed, Project, ProjectFlags, Selection, Sources, Stack};

use super::changes::ChangeFlags;
use super::running::{Running, may_have_docker};
use super::up::{self, UpFlags};

pub(crate) struct Deployment {
    /// Compose files, or their folder.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) project: ProjectFlags,
    /// Each is `[SERVICE=]NAME`.
    pub(crate) added_domains: Vec<String>,
    pub(crate) removed_domains: Vec<String>,
    pub(crate) prunes: bool,
    pub(crate) is_dry_run: bool,
    pub(crate) build_options: Options,
    pub(crate) change: Change,
}

impl Deployment {
    /// Returns the ids of its apps.
    pub(crate) async fn run(mut self, batch: &Api) -> Result<Vec<String>, Failure> {
        self.project.namespace = namespace::current();
        let sources = Sources::read(&self.files, &self.project, super::shell_variables().collect());
        let (project, mut report) =
            sources.and_then(Sources::into_project).map_err(Failure::new)?;
        let running = Running::read(&self.change.cluster, batch, &project.id).await?;
        let mut deployed = running.deployed(&self.change.cluster, &project).await?;
        (deployed.builds_all, deployed.sends_folders) = (true, true);
        deployed.has_docker = may_have_docker(&self.change.cluster).await;
        self.change_domains(&project, &mut deployed)?;
        let stack = Stack::of(&project, &Selection::default(), &deployed, &mut report);
        super::finish(report, false)?;
        let (ids, mut up) = (stack.ids(), UpFlags::pruning_if(self.prunes));
        up.build_options = self.build_options;
        let flags = ChangeFlags {
            dry_run: self.is_dry_run,
            volumes: false,
            hides_changes: false,
            change: self.change,
        };
        Box::pin(up::run(stack, running, batch, &up, flags)).await.map(|_| ids)
    }

    fn change_domains(&self, project: &Project, deployed: &mut Deployed) -> Result<(), Failure> {
        // Without its port.
        let name_of = |text: &str| text.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let mut take_away = |name: &str| {
            let had = deployed.domains.values().flatten().any(|it| name_of(it) == name);
            deployed.domains.values_mut().for_each(|all| all.retain(|it| name_of(it) != name));
            deployed.domains.retain(|_, all| !all.is_empty());
            had
        };
        if let Some(unknown) = self.removed_domains.iter().find(|it| !take_away(&name_of(it))) {
            return Err(Failure::new(format!("--domain-rm {unknown}: no --domain has added it")));
        }
        let mut added = Vec::new();
        for text in &self.added_domains {
            let (service, domain) =
                text.split_once('=').map_or((None, &**text), |it| (Some(it.0), it.1));
            let domain = meros_draft::domains::domain(domain)
                .map_err(|why| Failure::new(format!("--domain {text}: {why}")))?;
            let domain = domain.with_port();
            take_away(&name_of(&domain));
            added.push((project.service_for_domain(service).map_err(Failure::new)?, domain));
        }
        for (service, domain) in added {
            let all = deployed.domains.entry(service.to_owned()).or_default();
            all.push(domain);
            all.sort();
        }
        Ok(())
    }
}
