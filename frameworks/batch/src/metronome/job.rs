//! Metronome's job and schedule objects, and their translation to the core's definition.
//!
//! `dcos job` sends empty texts and zeros for what a file leaves out. They count as absent.
//!
//! `dcos job` also sends `timeZone` for `timezone`. `startingDeadlineSeconds` counts from the
//! creation of the run. `ON_FAILURE` waits 1 s, and 15 % longer each time, up to `maxLaunchDelay`.
//! A cron's sixth field is the year, and the day `L-3` is three days before the month's last.

use std::collections::BTreeMap;

use meros_batch_core::spec::{
    Dependencies, Dialect, Docker, Fetch, JobSpec, Missed, Overlap, Parameter, Retry, Schedule,
    Template,
};
use meros_batch_core::{Refusal, check_size};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::secrets::{self, MetronomeVolume, Source};
use crate::document::{self, filled, refuse_unsupported, tidy};

/// Keys of answers, which clients send back.
const EMBEDDED: [&str; 3] = ["activeRuns", "history", "historySummary"];
const HISTORY_LIMIT: u32 = 1_000;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct MetronomeJob {
    id: String,
    description: Option<String>,
    labels: BTreeMap<String, String>,
    dependencies: Vec<Dependency>,
    run: RunSpec,
    #[serde(skip_serializing)]
    schedules: Vec<MetronomeSchedule>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Dependency {
    id: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct RunSpec {
    cpus: f64,
    mem: f64,
    disk: f64,
    gpus: u32,
    cmd: Option<String>,
    args: Option<Vec<String>>,
    user: Option<String>,
    env: BTreeMap<String, Value>,
    secrets: BTreeMap<String, Source>,
    placement: Placement,
    artifacts: Vec<Fetch>,
    max_launch_delay: u32,
    docker: Option<DockerSpec>,
    ucr: Option<UcrSpec>,
    volumes: Vec<MetronomeVolume>,
    restart: Restart,
    task_kill_grace_period_seconds: Option<f64>,
    networks: Vec<Network>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Placement {
    constraints: Vec<Constraint>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Constraint {
    attribute: String,
    operator: String,
    value: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct UcrSpec {
    image: UcrImage,
    privileged: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct UcrImage {
    id: String,
    kind: String,
    force_pull: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DockerSpec {
    image: String,
    force_pull_image: bool,
    privileged: bool,
    parameters: Vec<Parameter>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Restart {
    policy: RestartPolicy,
    active_deadline_seconds: Option<f64>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum RestartPolicy {
    #[default]
    #[serde(alias = "")]
    Never,
    OnFailure,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Network {
    mode: String,
    name: Option<String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct MetronomeSchedule {
    id: String,
    cron: String,
    timezone: String,
    /// As `dcos job` spells it.
    time_zone: String,
    starting_deadline_seconds: u32,
    concurrency_policy: String,
    enabled: Option<bool>,
}

impl MetronomeJob {
    /// Returns the definition, and the document with its defaults.
    pub(super) fn read(mut body: Value) -> Result<(JobSpec, String), Refusal> {
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|key, _| !EMBEDDED.contains(&&**key));
        }
        let mut job: Self = document::read(body)?;
        check_id(&job.id, "/id")?;
        Refusal::unless(
            job.schedules.len() <= 1,
            "/schedules",
            "a job can have only one schedule",
        )?;
        job.run.normalise();
        let document = tidy(json!(job)).to_string();
        check_size(&document, "/")?;
        let Restart { policy, active_deadline_seconds } = &job.run.restart;
        let retry = Retry {
            limit: if *policy == RestartPolicy::OnFailure { u32::MAX } else { 0 },
            // Metronome restarted at once, which is a busy loop for a broken job.
            delay_seconds: 1.0,
            factor: 1.15,
            max_delay_seconds: job.run.max_launch_delay.into(),
            within_seconds: active_deadline_seconds.filter(|seconds| *seconds > 0.0),
            count_lost: true,
            ..Retry::default()
        };
        let jobs = job.dependencies.into_iter().map(|parent| parent.id).collect();
        let mut spec = JobSpec {
            id: job.id,
            api: Dialect::Metronome,
            description: job.description,
            labels: job.labels,
            task: job.run.into_template()?,
            after: Dependencies { jobs, ..Dependencies::default() },
            retry,
            history_limit: HISTORY_LIMIT,
            ..JobSpec::default()
        };
        job.schedules.into_iter().try_for_each(|schedule| schedule.add_to(&mut spec))?;
        Ok((spec, document))
    }
}

impl RunSpec {
    fn normalise(&mut self) {
        self.cmd.take_if(|cmd| cmd.is_empty());
        self.user.take_if(|user| user.is_empty());
        self.docker.take_if(|docker| docker.image.is_empty());
        self.ucr.take_if(|ucr| ucr.image.id.is_empty());
        if let Some(ucr) = self.ucr.as_mut().filter(|it| it.image.kind.is_empty()) {
            ucr.image.kind = "docker".into();
        }
        self.volumes.iter_mut().for_each(MetronomeVolume::normalise);
        if self.max_launch_delay == 0 {
            self.max_launch_delay = 3_600;
        }
        for constraint in self.placement.constraints.iter_mut().filter(|it| it.operator == "EQ") {
            constraint.operator = "IS".into();
        }
    }

    fn into_template(mut self) -> Result<Template, Refusal> {
        Refusal::unless(self.cpus >= 0.01, "/run/cpus", "must be at least 0.01")?;
        Refusal::unless(self.mem >= 32.0, "/run/mem", "must be at least 32")?;
        refuse_unsupported(&[
            (
                "/run/ucr/image/kind",
                self.ucr.iter().any(|it| !it.image.kind.eq_ignore_ascii_case("docker")),
            ),
            ("/run/ucr/privileged", self.ucr.iter().any(|it| it.privileged)),
        ])?;
        let secrets = secrets::take(&self.secrets, &mut self.env, &mut self.volumes)?;
        let volumes = Vec::from_iter(self.volumes.into_iter().map(MetronomeVolume::into_plain));
        let built_in = self.ucr.is_some();
        if let Some(UcrSpec { image, .. }) = self.ucr {
            Refusal::unless(self.docker.is_none(), "/run", "can't have both docker and ucr")?;
            self.docker = Some(DockerSpec {
                image: image.id,
                force_pull_image: image.force_pull,
                ..DockerSpec::default()
            });
        }
        Refusal::unless(
            volumes.is_empty() || self.docker.is_some(),
            "/run/volumes",
            "need a Docker image in this version",
        )?;
        let networks: Vec<_> =
            self.networks.iter().map(|network| (&*network.mode, network.name.as_deref())).collect();
        let named = networks.iter().map(|(mode, name)| name.filter(|_| *mode == "container"));
        let named: Option<Vec<_>> = named.map(|it| it.map(str::to_owned)).collect();
        let networks = match (&networks[..], named, &self.docker) {
            ([] | [("host", None)], ..) => Vec::new(),
            ([("container/bridge", None)], _, Some(_)) => vec!["bridge".to_owned()],
            (_, Some(names), Some(_)) => names,
            _ => {
                let rule = "give host, or with an image container/bridge, or container networks with names";
                return Err(Refusal::invalid("/run/networks", rule));
            }
        };
        let variable = |(name, value)| match value {
            Value::String(text) => Ok((name, text)),
            _ => Err(Refusal::invalid(&format!("/run/env/{name}"), "must be a string")),
        };
        let constraints = self
            .placement
            .constraints
            .into_iter()
            .filter_map(|it| Some([it.attribute, it.operator, it.value?]));
        Refusal::unless(
            volumes.iter().all(|volume| volume.host_path.is_some()),
            "/run/volumes",
            "each needs a hostPath",
        )?;
        Ok(Template {
            args: self.args.filter(|_| self.cmd.is_none()).unwrap_or_default(),
            cmd: self.cmd,
            cpus: self.cpus,
            mem: self.mem,
            disk: self.disk,
            gpus: self.gpus,
            user: self.user,
            env: self.env.into_iter().map(variable).collect::<Result<_, _>>()?,
            secrets,
            fetch: self.artifacts,
            constraints: constraints.collect(),
            docker: self.docker.map(
                |DockerSpec { image, force_pull_image, privileged, parameters }| {
                    Docker {
                        built_in,
                        image,
                        force_pull_image,
                        privileged,
                        parameters,
                        volumes,
                        ..Docker::default()
                    }
                    .in_networks(networks)
                },
            ),
            kill_grace_seconds: self
                .task_kill_grace_period_seconds
                .filter(|seconds| *seconds != 0.0),
            ..Template::default()
        })
    }
}

impl MetronomeSchedule {
    pub(super) fn add_to(self, spec: &mut JobSpec) -> Result<(), Refusal> {
        check_id(&self.id, "/schedules(0)/id")?;
        let deadline = match self.starting_deadline_seconds {
            0 => 900,
            seconds => seconds,
        };
        Refusal::unless(
            deadline >= 60,
            "/schedules(0)/startingDeadlineSeconds",
            "must be at least 60",
        )?;
        spec.overlap = match &*self.concurrency_policy {
            "" | "ALLOW" => Overlap::Allow,
            "FORBID" => Overlap::Forbid,
            _ => {
                return Err(Refusal::invalid(
                    "/schedules(0)/concurrencyPolicy",
                    "must be ALLOW or FORBID",
                ));
            }
        };
        spec.schedules.push(Schedule {
            id: self.id,
            cron: Some(self.cron),
            repeat: None,
            time_zone: filled(&self.timezone).or(filled(&self.time_zone)),
            missed: Missed::Skip,
            start_within_seconds: Some(deadline.into()),
            enabled: self.enabled != Some(false),
        });
        Ok(())
    }
}

fn check_id(id: &str, path: &str) -> Result<(), Refusal> {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
    };
    Refusal::unless(
        id.split('.').all(is_label),
        path,
        "must be a-z and 0-9, with - or . between them, such as prod.db-backup",
    )
}
