//! Chronos's job object, and its translation to the core's definition.
//!
//! Time zones may have Java's short names, such as `AET`, and offsets are written as `GMT+2`.
//! `maxCompletionTime` counts from the start of the process, after the downloads.
//!
//! An unknown parent, time zone or constraint operator is refused. Chronos accepted such a job, and then hid
//! it, used GMT, or dropped the constraint. An update without counters keeps them, and one with the same
//! schedule keeps its position, because clients repeat their requests.

use std::collections::BTreeSet;

use meros_batch_core::calendar::iso_text;
use meros_batch_core::spec::{
    Dependencies, Dialect, Docker, Fetch, JobEvent, JobSpec, Notify, Overlap, Parameter, Retry,
    Schedule, Template, Volume,
};
use meros_batch_core::{Job, JobState, Refusal};
use meros_proto::time::Timestamp;
use meros_service::json::parse;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Version;
use crate::config::ChronosFlags;
use crate::document::{self, filled};

/// How long an `async` job without `maxCompletionTime` may take to report its result.
const REPORT_WITHIN_SECONDS: f64 = 86_400.0;

/// Numbers and booleans, which Chronos also takes in quotes.
const SCALARS: [&str; 15] = [
    "cpus",
    "mem",
    "disk",
    "retries",
    "maxCompletionTime",
    "successCount",
    "errorCount",
    "errorsSinceLastSuccess",
    "shell",
    "disabled",
    "softError",
    "highPriority",
    "concurrent",
    "async",
    "dataProcessingJobType",
];

/// Unknown fields are ignored. What the core keeps up to date isn't serialised.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ChronosJob {
    name: String,
    command: String,
    shell: Option<bool>,
    executor: String,
    executor_flags: String,
    task_info_data: String,
    retries: Option<u32>,
    owner: String,
    owner_name: String,
    description: String,
    cpus: f64,
    disk: f64,
    mem: f64,
    disabled: bool,
    soft_error: bool,
    data_processing_job_type: bool,
    fetch: Vec<FetchEntry>,
    uris: Vec<String>,
    environment_variables: Vec<Variable>,
    arguments: Vec<String>,
    high_priority: bool,
    run_as_user: String,
    concurrent: bool,
    max_completion_time: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<Container>,
    constraints: Vec<[String; 3]>,
    epsilon: Option<String>,
    r#async: bool,
    #[serde(skip_serializing)]
    schedule: String,
    #[serde(skip_serializing)]
    schedule_time_zone: String,
    #[serde(skip_serializing)]
    parents: BTreeSet<String>,
    success_count: Option<u32>,
    error_count: Option<u32>,
    errors_since_last_success: Option<u32>,
    last_success: Option<String>,
    last_error: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct FetchEntry {
    uri: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    output_file: String,
    executable: bool,
    cache: bool,
    extract: Option<bool>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Variable {
    name: String,
    value: Value,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Container {
    r#type: String,
    image: String,
    network: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    network_name: Option<String>,
    network_infos: Vec<Value>,
    volumes: Vec<Volume>,
    force_pull_image: bool,
    parameters: Vec<Parameter>,
}

impl ChronosJob {
    /// Reads a body and fills in the defaults.
    pub(super) fn read(
        mut body: Value,
        version: Version,
        flags: &ChronosFlags,
    ) -> Result<Self, Refusal> {
        let paths = SCALARS.iter().chain(&["container/forcePullImage"]);
        for path in paths {
            if let Some(value) = body.pointer_mut(&format!("/{path}"))
                && let Some(Ok(unquoted)) = value.as_str().map(|text| parse(text, 0))
            {
                *value = unquoted;
            }
        }
        let mut job: Self = document::read(body)?;
        for (amount, default) in [
            (&mut job.cpus, flags.mesos_task_cpu),
            (&mut job.mem, flags.mesos_task_mem),
            (&mut job.disk, flags.mesos_task_disk),
        ] {
            if *amount == 0.0 {
                *amount = default;
            }
        }
        job.r#async &= version == Version::Two;
        job.shell.get_or_insert(true);
        job.retries.get_or_insert(2);
        job.epsilon.get_or_insert_with(|| "PT60S".into());
        job.fetch.iter_mut().for_each(|entry| entry.extract = entry.extract.or(Some(true)));
        // The list of jobs shows both, and clients send that back.
        if job.fetch.iter().map(|entry| &entry.uri).eq(&job.uris) {
            job.uris.clear();
        }
        Refusal::unless(
            job.fetch.is_empty() || job.uris.is_empty(),
            "/uris",
            "can't be combined with fetch",
        )?;
        job.container.take_if(|container| container.image.is_empty());
        if let Some(Container { r#type, network, .. }) = &mut job.container {
            *r#type = filled(&r#type.to_uppercase()).unwrap_or_else(|| "DOCKER".into());
            *network = filled(&network.to_uppercase()).unwrap_or_else(|| "HOST".into());
        }
        Ok(job)
    }

    pub(super) fn to_spec(
        &self,
        is_dependent: bool,
        flags: &ChronosFlags,
    ) -> Result<JobSpec, Refusal> {
        Refusal::unless(
            !is_dependent || !self.parents.is_empty(),
            "/parents",
            "at least one is needed",
        )?;
        let repeat = filled(&self.schedule).unwrap_or_else(|| "R1//PT24H".into());
        let schedule = Schedule {
            repeat: Some(repeat),
            time_zone: filled(&self.schedule_time_zone),
            ..Schedule::default()
        };
        Ok(JobSpec {
            id: self.name.clone(),
            api: Dialect::Chronos,
            description: filled(&self.description),
            task: self.template()?,
            schedules: self.parents.is_empty().then_some(schedule).into_iter().collect(),
            after: Dependencies { jobs: self.parents.clone(), ..Dependencies::default() },
            overlap: if self.concurrent { Overlap::Allow } else { Overlap::Forbid },
            suspended: self.disabled,
            retry: Retry {
                limit: self.retries.unwrap_or_default(),
                delay_seconds: f64::from(flags.failure_retry) / 1e3,
                factor: 1.0,
                jitter: 0.0,
                count_lost: true,
                ..Retry::default()
            },
            soft_error: self.soft_error,
            priority: self.high_priority.into(),
            suspend_after_failures: Some(flags.disable_after_failures).filter(|count| *count > 0),
            notify: Notify {
                on: [JobEvent::Failed, JobEvent::Suspended, JobEvent::Deleted].into(),
                webhooks: Vec::new(),
                mail: self
                    .owner
                    .split(',')
                    .filter(|it| it.contains('@'))
                    .map(|it| it.trim().into())
                    .collect(),
            },
            ..JobSpec::default()
        })
    }

    fn template(&self) -> Result<Template, Refusal> {
        let time_limit = (self.max_completion_time > 0).then_some(self.max_completion_time.into());
        let entries = self.fetch.iter().map(|entry| Fetch {
            uri: entry.uri.clone(),
            extract: entry.extract != Some(false),
            executable: entry.executable,
            cache: entry.cache,
            dest_path: filled(&entry.output_file),
        });
        let plain = |uri: &String| Fetch { uri: uri.clone(), ..Fetch::default() };
        let mut fetch: Vec<Fetch> = entries.chain(self.uris.iter().map(plain)).collect();
        let mut cmd = filled(&self.command);
        if !self.executor.is_empty() {
            cmd = filled(&self.task_info_data)
                .or_else(|| Some(format!("{}|{}", self.executor_flags, self.command)));
        } else if ["http://", "https://", "ftp://"]
            .iter()
            .any(|scheme| self.command.starts_with(scheme))
        {
            fetch.push(Fetch {
                executable: true,
                dest_path: Some("command".into()),
                ..plain(&self.command)
            });
            cmd = Some("\"$MESOS_SANDBOX/command\"".into());
        }
        let variables = self.environment_variables.iter().map(|Variable { name, value }| {
            (name.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        });
        let constraint = |[field, operator, value]: [String; 3]| match &*operator {
            "EQUALS" => Ok(vec![[field, "IS".into(), value]]),
            "LIKE" => Ok(vec![[field, operator, value]]),
            // Unlike in Marathon, the attribute has to exist.
            "UNLIKE" => {
                Ok(vec![[field.clone(), operator, value], [field, "LIKE".into(), ".*".into()]])
            }
            _ => {
                Err(Refusal::invalid("/constraints", "the operator must be EQUALS, LIKE or UNLIKE"))
            }
        };
        Ok(Template {
            inputs: Vec::new(),
            outputs: Vec::new(),
            keep_logs: false,
            gpus: 0,
            time_limit_grace_seconds: None,
            secrets: Vec::new(),
            cmd,
            shell: self.shell != Some(false) && self.executor.is_empty(),
            args: self.arguments.clone(),
            cpus: self.cpus,
            mem: self.mem,
            disk: self.disk,
            resource_limits: None,
            user: filled(&self.run_as_user),
            env: variables.chain([("CHRONOS_JOB_OWNER".into(), self.owner.clone())]).collect(),
            fetch,
            constraints: self
                .constraints
                .iter()
                .cloned()
                .map(constraint)
                .collect::<Result<Vec<_>, _>>()?
                .concat(),
            docker: self.container.as_ref().map(Container::to_docker).transpose()?,
            time_limit_seconds: time_limit,
            kill_grace_seconds: None,
            executor: filled(&self.executor),
            report_within_seconds: self
                .r#async
                .then(|| time_limit.unwrap_or(REPORT_WITHIN_SECONDS)),
        })
    }

    /// Counters that were sent replace ours, so that jobs can move here with them.
    pub(super) fn set_counters(&self, state: &mut JobState) {
        state.successes = self.success_count.map_or(state.successes, u64::from);
        state.failures = self.error_count.map_or(state.failures, u64::from);
        state.failures_in_a_row =
            self.errors_since_last_success.map_or(state.failures_in_a_row, u64::from);
        let time = |text| Timestamp::parse(text).map(|time| time.as_millis().cast_signed());
        state.last_success = self.last_success.as_deref().map_or(state.last_success, time);
        state.last_failure = self.last_error.as_deref().map_or(state.last_failure, time);
    }
}

impl Container {
    fn to_docker(&self) -> Result<Docker, Refusal> {
        let built_in = self.r#type == "MESOS";
        Refusal::unless(
            built_in || self.r#type == "DOCKER",
            "/container/type",
            "must be DOCKER or MESOS",
        )?;
        let name = self
            .network_infos
            .first()
            .and_then(|info| info["name"].as_str())
            .or(self.network_name.as_deref());
        let network = match (&*self.network, name) {
            (_, Some(name)) if built_in => name.to_owned(),
            ("HOST" | "BRIDGE", _) => self.network.to_lowercase(),
            ("USER", Some(name)) => name.to_owned(),
            _ => {
                return Err(Refusal::invalid(
                    "/container/network",
                    "must be HOST, BRIDGE, or USER with a name",
                ));
            }
        };
        // Further ones count where the first one does.
        let more = self.network_infos.iter().skip(1).filter(|_| name == Some(&network));
        let more = Vec::from_iter(more.filter_map(|it| it["name"].as_str()).map(str::to_owned));
        let docker = Docker {
            built_in,
            image: self.image.clone(),
            force_pull_image: self.force_pull_image,
            parameters: self.parameters.clone(),
            volumes: self.volumes.clone(),
            ..Docker::default()
        };
        Ok(docker.in_networks([vec![network], more].concat()))
    }
}

/// The schedule from its next time on, with the remaining count: Chronos rewrote it after each run.
pub(super) fn remaining_schedule(job: &Job) -> Option<Schedule> {
    let schedule = job.spec.schedules.first()?;
    let cursor = job.state.timetable.cursor(schedule)?;
    let calendar = cursor.calendar(schedule, Dialect::Chronos).ok()?;
    let count = if cursor.next.is_some() { calendar.remaining(cursor.fired) } else { Some(0) };
    let count = count.map(|count| count.to_string()).unwrap_or_default();
    let start = calendar.local_text(cursor.next.or(calendar.first(cursor.added))?);
    let period = schedule.repeat.as_ref()?.rsplit('/').next()?;
    Some(Schedule { repeat: Some(format!("R{count}/{start}/{period}")), ..schedule.clone() })
}

/// The stored document with the job's present state.
pub(crate) fn view(job: &Job, version: Version) -> Value {
    let Job { spec, state, .. } = job;
    let mut view: Value = serde_json::from_str(&job.document).unwrap_or_default();
    let mut cursors = spec.schedules.iter().filter_map(|it| state.timetable.cursor(it));
    let is_over = job.active.is_empty() && cursors.any(|it| it.next.is_none() && it.fired > 0);
    view["disabled"] = json!(spec.suspended || is_over);
    view["successCount"] = json!(state.successes);
    view["errorCount"] = json!(state.failures);
    view["errorsSinceLastSuccess"] = json!(state.failures_in_a_row);
    view["lastSuccess"] = json!(state.last_success.map(iso_text).unwrap_or_default());
    view["lastError"] = json!(state.last_failure.map(iso_text).unwrap_or_default());
    match remaining_schedule(job) {
        Some(schedule) => {
            view["schedule"] = json!(schedule.repeat);
            view["scheduleTimeZone"] = json!(schedule.time_zone.unwrap_or_default());
        }
        None => view["parents"] = json!(spec.after.jobs),
    }
    if let (Version::Three, Some(fields)) = (version, view.as_object_mut()) {
        fields.retain(|key, _| key != "epsilon" && key != "async");
    }
    view
}
