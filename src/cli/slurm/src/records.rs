//! Runs as Slurm's jobs: one record for a job, for an element of an array, or for its elements that still wait.

use std::collections::BTreeMap;
use std::rc::Rc;

use jiff::Timestamp;
use meros_api::jobs::{Attempt, Run, RunDefinition, Runs};
use meros_cli_shared::client::outage::outlast;
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_tasks::job::{job_path, run_path};
use meros_jobs::slurm::{SlurmJob, run_of};
use meros_proto::labels::SLURM;
use meros_sdk::http::StatusCode;

use crate::options::Options;
use crate::submit::JOB_PREFIX;
use crate::{Cluster, login_name, values};

/// Each with its short form.
const STATES: [(&str, &str); 9] = [
    ("PENDING", "PD"),
    ("RUNNING", "R"),
    ("COMPLETING", "CG"),
    ("COMPLETED", "CD"),
    ("FAILED", "F"),
    ("CANCELLED", "CA"),
    ("TIMEOUT", "TO"),
    ("OUT_OF_MEMORY", "OOM"),
    ("NODE_FAIL", "NF"),
];

#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) run: Rc<Run>,
    pub(crate) job: Rc<SlurmJob>,
    /// Of an array: the indexes that it stands for, each with its element's id.
    pub(crate) elements: Vec<(u32, u32)>,
    /// They are written as a range, also if there is only one.
    is_folded: bool,
    pub(crate) state: &'static str,
    /// The latest ones, by node.
    pub(crate) attempts: Vec<Attempt>,
}

/// A job as it is typed: `12`, `12_3`, `12_[3-5]`, `12.batch`, or the own id of an element.
#[derive(Debug)]
pub(crate) struct JobId {
    pub(crate) run: u64,
    index: Option<u32>,
    elements: Option<Vec<[u32; 3]>>,
}

impl JobId {
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let invalid = || Failure::new(format!("Invalid job id: {text:.80}"));
        let job = text.split('.').next().unwrap_or_default();
        let (id, elements) = job.split_once('_').map_or((job, None), |(id, rest)| (id, Some(rest)));
        let (run, index) = run_of(id.parse().map_err(|_| invalid())?);
        let elements =
            elements.map(|it| values::array(it).map(|it| it.0).ok_or_else(invalid)).transpose()?;
        Ok(Self { run, index, elements })
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.index.is_none() && self.elements.is_none()
    }

    fn means(&self, record: &Record) -> bool {
        let is_in = |id: u32| {
            self.elements
                .iter()
                .flatten()
                .any(|it| (it[0]..=it[1]).contains(&id) && (id - it[0]).is_multiple_of(it[2]))
        };
        self.is_whole()
            || record.elements.iter().any(|(index, id)| self.index == Some(*index) || is_in(*id))
    }
}

/// Those of all users of the namespace, the oldest first.
pub(crate) async fn all(cluster: &Cluster, only_active: bool) -> Result<Vec<Record>, Failure> {
    let (batch, prefix) = (&cluster.batch, namespace::job_id(JOB_PREFIX));
    let mut all = Vec::new();
    for job in outlast(async || jobs::beginning_with(batch, &prefix).await).await? {
        let path =
            format!("{}/runs?limit=10000&attempts=true&active={only_active}", job_path(&job.id));
        all.extend(outlast(async || batch.get::<Runs>(&path).await).await?.runs);
    }
    all.sort_by_key(|it| it.id);
    Ok(all.into_iter().flat_map(of_run).collect())
}

/// Leaves out those that don't exist.
pub(crate) async fn named(cluster: &Cluster, ids: &[JobId]) -> Result<Vec<Record>, Failure> {
    let mut all = Vec::new();
    for run in std::collections::BTreeSet::from_iter(ids.iter().map(|it| it.run)) {
        match outlast(async || cluster.batch.get::<Run>(&run_path(run)).await).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {}
            found => all.extend(
                of_run(found?)
                    .into_iter()
                    .filter(|it| ids.iter().any(|id| id.run == run && id.means(it))),
            ),
        }
    }
    Ok(all)
}

/// Keeps those that the options `name`, `partition`, `account`, `me`, and those named `user` and `state` select.
pub(crate) fn select(all: &mut Vec<Record>, options: &Options, [user, state]: [&str; 2]) {
    let passes =
        |option: &str, value: &str| options.list(option).is_none_or(|it| it.contains(&value));
    let own = options.has("me").then(login_name);
    all.retain(|it| {
        let is_state = |name: &&str| {
            ["all", it.state, it.short_state()].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        passes(user, &it.job.user)
            && passes("name", &it.job.name)
            && passes("partition", &it.job.partition)
            && passes("account", &it.job.account)
            && own.as_ref().is_none_or(|own| *own == it.job.user)
            && options.list(state).is_none_or(|names| names.iter().any(is_state))
    });
}

/// Makes one record of the waiting elements of each array.
pub(crate) fn fold_waiting(all: Vec<Record>) -> Vec<Record> {
    let (mut folded, mut places) = (Vec::<Record>::new(), BTreeMap::new());
    for record in all {
        let waits = record.state == "PENDING" && !record.elements.is_empty();
        match waits
            .then(|| *places.entry(record.run.id).or_insert(folded.len()))
            .filter(|it| *it < folded.len())
        {
            Some(place) => folded[place].elements.extend(record.elements),
            None => folded.push(Record { is_folded: waits, ..record }),
        }
    }
    folded
}

fn of_run(mut run: Run) -> Vec<Record> {
    let label = run.definition.as_ref().and_then(|it| it.labels.get(SLURM));
    let Some(job) = label.and_then(|it| serde_json::from_str::<SlurmJob>(it).ok()) else {
        return Vec::new();
    };
    let mut last =
        BTreeMap::from_iter(run.attempts.take().into_iter().flatten().map(|it| (it.index, it)));
    let (run, job) = (Rc::new(run), Rc::new(job));
    let record = |elements: Vec<(u32, u32)>, attempts: Vec<Attempt>| {
        let state = state_of(&run, elements.first().map(|it| it.0), &attempts);
        let attempts = if state == "PENDING" { Vec::new() } else { attempts };
        Record {
            run: Rc::clone(&run),
            job: Rc::clone(&job),
            elements,
            is_folded: false,
            state,
            attempts,
        }
    };
    match job.array.is_empty() {
        true => vec![record(Vec::new(), last.into_values().collect())],
        false => (0..run.completions)
            .zip(job.elements())
            .map(|it| record(vec![it], Vec::from_iter(last.remove(&it.0))))
            .collect(),
    }
}

fn state_of(run: &Run, index: Option<u32>, attempts: &[Attempt]) -> &'static str {
    let has = |state: &str| attempts.iter().find(|it| it.state == state);
    let is_stopped =
        run.state == "stopped" || index.is_some_and(|it| run.stopped_indexes.contains(&it));
    if attempts.iter().any(|it| it.launched_at.is_some() && it.ended_at.is_none()) {
        return if is_stopped || run.state == "stopping" { "COMPLETING" } else { "RUNNING" };
    }
    let is_over = run.ended_at.is_some() || is_stopped || run.state == "stopping";
    match has("failed").filter(|_| is_over || !run.gang) {
        _ if !attempts.is_empty() && attempts.iter().all(|it| it.state == "succeeded") => {
            "COMPLETED"
        }
        Some(it) if it.reason.as_deref() == Some("REASON_MAX_COMPLETION_TIME_REACHED") => "TIMEOUT",
        Some(it) if it.out_of_memory => "OUT_OF_MEMORY",
        Some(_) if !is_stopped || has("stopped").is_none() && index.is_some() => "FAILED",
        _ if is_stopped || run.state == "stopping" => "CANCELLED",
        _ if is_over => "NODE_FAIL",
        _ => "PENDING",
    }
}

impl Record {
    pub(crate) fn id(&self) -> String {
        match self.elements[..] {
            [] => self.run.id.to_string(),
            [(_, element)] if !self.is_folded => format!("{}_{element}", self.run.id),
            _ => {
                let most =
                    self.definition().parallelism.map(|it| format!("%{it}")).unwrap_or_default();
                format!("{}_[{}{most}]", self.run.id, self.element_ids())
            }
        }
    }

    pub(crate) fn element_ids(&self) -> String {
        values::ranges_text(&Vec::from_iter(self.elements.iter().map(|it| it.1)))
    }

    pub(crate) fn raw_id(&self) -> String {
        self.job.job_id(self.run.id, self.elements.last().map_or(0, |it| it.0)).to_string()
    }

    pub(crate) fn short_state(&self) -> &'static str {
        STATES.iter().find(|it| it.0 == self.state).map_or("", |it| it.1)
    }

    pub(crate) fn is_active(&self) -> bool {
        ["PENDING", "RUNNING", "COMPLETING"].contains(&self.state)
    }

    pub(crate) fn definition(&self) -> &RunDefinition {
        self.run.definition.as_ref().expect("its label was read there")
    }

    pub(crate) fn nodes(&self) -> u32 {
        if self.run.gang { self.run.completions } else { 1 }
    }

    pub(crate) fn cpus(&self) -> u32 {
        self.definition().cpus as u32 * self.nodes()
    }

    /// As in `500M` and `2G`, of all nodes or of one.
    pub(crate) fn memory(&self, nodes: u32) -> String {
        let mebibytes = self.definition().mem as u64 * u64::from(nodes);
        if mebibytes.is_multiple_of(1_024) {
            format!("{}G", mebibytes / 1_024)
        } else {
            format!("{mebibytes}M")
        }
    }

    /// As in `cpu=4,gres/gpu=2,mem=2G,node=1`.
    pub(crate) fn resources(&self) -> String {
        let (nodes, gpus) = (self.nodes(), self.definition().gpus);
        let gpus = if gpus > 0 { format!("gres/gpu={},", gpus * nodes) } else { String::new() };
        format!("cpu={},{gpus}mem={},node={nodes}", self.cpus(), self.memory(nodes))
    }

    pub(crate) fn hosts(&self) -> String {
        Vec::from_iter(self.attempts.iter().filter_map(|it| it.host.as_deref())).join(",")
    }

    pub(crate) fn reason(&self) -> &'static str {
        let is_throttled = self
            .definition()
            .parallelism
            .zip(self.run.running)
            .is_some_and(|(most, it)| it >= most as usize);
        match self.state {
            "PENDING" if !self.run.after.is_empty() => "Dependency",
            "PENDING" if is_throttled => "JobArrayTaskLimit",
            "PENDING" => "Resources",
            "FAILED" => "NonZeroExitCode",
            "TIMEOUT" => "TimeLimit",
            _ => "None",
        }
    }

    pub(crate) fn submitted(&self) -> Option<Timestamp> {
        self.run.created_at.parse().ok()
    }

    pub(crate) fn started(&self) -> Option<Timestamp> {
        self.attempts.first()?.launched_at.as_ref()?.parse().ok()
    }

    pub(crate) fn ended(&self) -> Option<Timestamp> {
        let last = self
            .attempts
            .iter()
            .filter_map(|it| it.ended_at.as_ref())
            .max()
            .or(self.run.ended_at.as_ref());
        last.filter(|_| !self.is_active())?.parse().ok()
    }

    pub(crate) fn elapsed(&self) -> u64 {
        self.started().map_or(0, |it| {
            (self.ended().unwrap_or_else(Timestamp::now).as_second() - it.as_second())
                .max(0)
                .unsigned_abs()
        })
    }

    pub(crate) fn limit(&self) -> Option<u64> {
        self.definition().time_limit_seconds.map(|it| it as u64)
    }

    /// `CODE:SIGNAL`.
    pub(crate) fn exit_code(&self) -> String {
        let failed =
            self.attempts.iter().find(|it| it.state == "failed").filter(|_| self.state == "FAILED");
        let signal = failed.and_then(|it| meros_proto::signals::number(it.signal.as_ref()?));
        let code = failed.map_or(0, |it| it.exit_code.unwrap_or(i32::from(signal.is_none())));
        format!("{code}:{}", if self.state == "OUT_OF_MEMORY" { 125 } else { signal.unwrap_or(0) })
    }
}
