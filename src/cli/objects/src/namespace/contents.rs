//! What exists under a namespace's name outside the masters' objects.

use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::StatusCode;
use serde_json::Value;

/// The name of the batch framework contains one of these.
const BATCH_NAMES: [&str; 3] = ["batch", "chronos", "metronome"];

/// Where the roles are.
pub type Addresses<'a> = (&'a Cluster, &'a BatchAddress);

#[derive(Default)]
pub(super) struct Contents {
    /// `None` if the cluster has no Marathon, or that didn't answer.
    pub(super) marathon: Option<Api>,
    pub(super) has_group: bool,
    /// Definitions, each with the path of its kind: `apps` or `pods`.
    pub(super) apps: Vec<(&'static str, Value)>,
    pub(super) jobs: Vec<String>,
    pub(super) job_definitions: Vec<Value>,
    /// Those with its principals, or only with its roles.
    pub(super) frameworks: Vec<String>,
    /// Marathon or the batch framework couldn't be asked.
    pub(super) failures: Vec<Failure>,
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
        let all: Value = Api::master(&cluster.master).get("/frameworks").await?;
        let (own, others): (Vec<_>, Vec<_>) =
            items(&all["frameworks"]).partition(|it| is_own(it, name));
        let has = |names: &[&str]| {
            others.iter().any(|it| names.iter().any(|name| text(&it["name"]).contains(name)))
        };
        Ok(Self {
            own: own.iter().map(|it| text(&it["id"]).to_owned()).collect(),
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
        let mut open = match marathon.get::<Value>(&path).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Vec::new(),
            group => vec![group?],
        };
        self.has_group = !open.is_empty();
        while let Some(group) = open.pop() {
            for kind in ["apps", "pods"] {
                self.apps.extend(items(&group[kind]).map(|it| (kind, it.clone())));
            }
            open.extend(items(&group["groups"]).cloned());
        }
        self.marathon = Some(marathon);
        Ok(())
    }

    async fn read_jobs(&mut self, batch: &Api, name: &str) -> Result<(), Failure> {
        // Its ids follow the name without its last character.
        let (mut after, end) = (name[..name.len() - 1].to_owned(), format!("{name}0"));
        loop {
            let page: Value =
                batch.get(&format!("/v1/batch/jobs?limit=1000&after={}", encoded(&after))).await?;
            let is_own = |job: &&Value| meros_namespaces::of_name(text(&job["id"])) == name;
            for job in items(&page["jobs"]).filter(is_own) {
                self.jobs.push(text(&job["id"]).to_owned());
                self.job_definitions.push(job.clone());
            }
            match page["next"].as_str().filter(|it| **it < *end) {
                Some(next) => next.clone_into(&mut after),
                None => return Ok(()),
            }
        }
    }
}

fn is_own(framework: &Value, name: &str) -> bool {
    let roles = Vec::from_iter(
        items(&framework["roles"]).chain([&framework["role"]]).filter_map(Value::as_str),
    );
    let has_only_its_roles =
        !roles.is_empty() && roles.iter().all(|it| it.split('/').next() == Some(name));
    has_only_its_roles
        || text(&framework["principal"]).split_once('/').is_some_and(|it| it.0 == name)
}

pub(super) fn counted(count: usize, one: &str, many: &str) -> Option<String> {
    (count > 0).then(|| format!("{count} {}", if count == 1 { one } else { many }))
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
