//! What exists under a namespace's name outside the masters' objects.

use meros_api::workload::Workload;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::frameworks::{Framework, Frameworks};
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::StatusCode;
use serde::Deserialize;

/// The name of the batch framework contains one of these.
const BATCH_NAMES: [&str; 3] = ["batch", "chronos", "metronome"];

/// Where the roles are.
pub type Addresses<'a> = (&'a Cluster, &'a BatchAddress);

#[derive(Default)]
pub(super) struct Contents {
    /// `None` if the cluster has no Marathon, or that didn't answer.
    pub(super) marathon: Option<Api>,
    pub(super) has_group: bool,
    /// With the pods.
    pub(super) apps: Vec<Workload>,
    pub(super) jobs: Vec<Workload>,
    /// Those with its principals, or only with its roles.
    pub(super) frameworks: Vec<String>,
    /// Marathon or the batch framework couldn't be asked.
    pub(super) failures: Vec<Failure>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Group {
    apps: Vec<Workload>,
    pods: Vec<Workload>,
    groups: Vec<Self>,
}

/// What the masters' list of frameworks says about a namespace.
pub(super) struct Listed {
    /// The ids of its own frameworks.
    own: Vec<String>,
    pub(super) has_marathon: bool,
    pub(super) has_batch: bool,
}

impl Listed {
    pub(super) async fn read(name: &str, cluster: &Cluster) -> Result<Self, Failure> {
        let all = Frameworks::without_tasks(&Api::master(&cluster.master)).await?;
        let (own, others): (Vec<_>, Vec<_>) =
            all.frameworks.iter().partition(|it| is_own(it, name));
        let has = |names: &[&str]| {
            others.iter().any(|it| names.iter().any(|name| it.name.contains(name)))
        };
        Ok(Self {
            own: own.iter().map(|it| it.id.clone()).collect(),
            has_marathon: has(&["marathon"]),
            has_batch: has(&BATCH_NAMES),
        })
    }
}

impl Contents {
    pub(super) async fn of(name: &str, (cluster, batch): Addresses<'_>) -> Result<Self, Failure> {
        let Listed { own, has_marathon, has_batch } = Listed::read(name, cluster).await?;
        let mut contents = Self { frameworks: own, ..Self::default() };
        if has_marathon {
            let read = contents.read_group(Api::marathon(&cluster.marathon), name).await;
            contents.failures.extend(read.err());
        }
        if has_batch {
            let read = contents.read_jobs(&batch.api(), name).await;
            contents.failures.extend(read.err());
        }
        Ok(contents)
    }

    /// As in `2 apps and pods`, for each kind that it has.
    pub(super) fn summary(&self) -> Vec<String> {
        let all =
            [(self.apps.len(), "app or pod", "apps and pods"), (self.jobs.len(), "job", "jobs")];
        let all = all.into_iter().chain([(self.frameworks.len(), "framework", "frameworks")]);
        all.filter_map(|(count, one, many)| counted(count, one, many)).collect()
    }

    async fn read_group(&mut self, marathon: Api, name: &str) -> Result<(), Failure> {
        let path =
            format!("/v2/groups/{name}?embed=group.groups&embed=group.apps&embed=group.pods");
        let mut open = match marathon.get::<Group>(&path).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Vec::new(),
            group => vec![group?],
        };
        self.has_group = !open.is_empty();
        while let Some(group) = open.pop() {
            self.apps.extend(group.apps.into_iter().chain(group.pods));
            open.extend(group.groups);
        }
        self.marathon = Some(marathon);
        Ok(())
    }

    async fn read_jobs(&mut self, batch: &Api, name: &str) -> Result<(), Failure> {
        let mut all = jobs::beginning_with(batch, name).await?;
        all.retain(|job| meros_namespaces::of_name(&job.id) == name);
        self.jobs.extend(all.into_iter().map(|job| job.typed.into()));
        Ok(())
    }
}

fn is_own(framework: &Framework, name: &str) -> bool {
    let roles = framework.roles();
    let has_only_its_roles =
        !roles.is_empty() && roles.iter().all(|it| it.split('/').next() == Some(name));
    has_only_its_roles
        || framework
            .principal
            .as_ref()
            .and_then(|it| it.split_once('/'))
            .is_some_and(|it| it.0 == name)
}

pub(super) fn counted(count: usize, one: &str, many: &str) -> Option<String> {
    (count > 0).then(|| format!("{count} {}", if count == 1 { one } else { many }))
}
