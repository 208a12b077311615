//! `meros top`: what tasks use, by the leader's samples. Tasks without a sample are measured at their agents.
//!
//! The memory in a sample is the working set, but that of a measured task is only the resident part. So a new
//! task's figure can jump when its samples begin.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_api::usage::{TaskSample, TaskSamples};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::{Task, Tasks, short_name};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::print;
use meros_cli_shared::output::table::Table;
use serde::{Deserialize, Serialize};

const CPU_SAMPLE: Duration = Duration::from_secs(1);
const AGENT_TIMEOUT: Duration = Duration::from_secs(6);
const AGENTS_AT_ONCE: usize = 512;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Only tasks whose id contains this, such as an app's id
    #[arg(value_name = "TEXT", default_value = "")]
    filter: String,
    /// Add up the tasks of each agent
    #[arg(long)]
    agents: bool,
    /// The resource whose largest users come first
    #[arg(long, value_parser = ["cpus", "mem", "disk"], default_value = "cpus")]
    sort: String,
    #[command(flatten)]
    listing: Listing,
}

/// Of a task, of all tasks of an executor, or of an agent. Memory and disk are in MiB.
#[derive(Default, Serialize)]
struct Usage {
    id: String,
    host: String,
    cpus: f64,
    cpus_allocated: f64,
    mem: f64,
    mem_allocated: f64,
    disk: f64,
}

/// Of `/monitor/statistics`.
#[derive(Deserialize)]
struct Sample {
    framework_id: String,
    executor_id: String,
    statistics: serde_json::Value,
}

/// Tasks of an agent, by the ids of their framework and executor.
type Wanted<'a> = BTreeMap<(&'a str, &'a str), &'a Task>;

pub async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.listing.cluster.master);
    let (mut tasks, agents) = (Tasks::of(&master).await?.tasks, Agents::of(&master).await?.slaves);
    let is_meant = Target::filter(&tasks, &flags.filter);
    tasks.retain(|task| !task.has_ended() && is_meant(task));
    let mut wanted = BTreeMap::<&str, Wanted<'_>>::new();
    for task in &tasks {
        wanted
            .entry(&task.slave_id)
            .or_default()
            .insert((&task.framework_id, task.executor()), task);
    }
    // Masters of Mesos have none.
    let all: TaskSamples = master.get("/usage/tasks").await.unwrap_or_default();
    let mut samples = BTreeMap::<_, Vec<&TaskSample>>::new();
    for it in &all.tasks {
        samples.entry((&*it.agent_id, &*it.framework_id, &*it.executor_id)).or_default().push(it);
    }
    let busy = agents.iter().filter_map(|agent| Some((agent, wanted.remove(&*agent.id)?)));
    let measuring = stream::iter(busy).map(async |(agent, mut wanted)| {
        let mut rows = Vec::new();
        wanted.retain(|&(framework, executor), task| {
            let own = samples.get(&(&*agent.id, framework, executor));
            let Some(row) = own.and_then(|own| of_samples(agent, task, own)) else { return true };
            rows.push(row);
            false
        });
        if wanted.is_empty() {
            return (agent, rows, None);
        }
        let measured = tokio::time::timeout(AGENT_TIMEOUT, measure(agent, &wanted)).await;
        let silent = |_| Err(Failure::new(format!("{} did not answer", agent.address())));
        let failure = measured.unwrap_or_else(silent).map(|more| rows.extend(more)).err();
        (agent, rows, failure)
    });
    let results: Vec<_> =
        print::with_progress("measuring", measuring.buffer_unordered(AGENTS_AT_ONCE).collect())
            .await;
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    for (agent, own, failure) in results {
        if !flags.agents {
            rows.extend(own);
        } else if failure.is_none() || !own.is_empty() {
            rows.push(sum(agent, &own));
        }
        failures.extend(failure);
    }
    match failures.pop() {
        Some(failure) if rows.is_empty() => return Err(failure),
        Some(failure) => {
            errln!("warning: tasks of {} agents are left out: {failure}", failures.len() + 1);
        }
        None => {}
    }
    let key = |it: &Usage| match &*flags.sort {
        "mem" => it.mem,
        "disk" => it.disk,
        _ => it.cpus,
    };
    rows.sort_by(|a, b| key(b).total_cmp(&key(a)).then_with(|| a.id.cmp(&b.id)));
    print(&flags, rows);
    Ok(())
}

/// The row of a task's executor. `None` until all its tasks have been sampled twice.
fn of_samples(agent: &Agent, task: &Task, samples: &[&TaskSample<'_>]) -> Option<Usage> {
    // By way of its text, so that 0.1 doesn't become 0.10000000149.
    let widen = |number: f32| number.to_string().parse::<f64>().unwrap_or_default();
    let total = |number: fn(&TaskSample) -> f32| {
        samples.iter().copied().map(number).map(widen).sum::<f64>()
    };
    Some(Usage {
        id: task.id.clone(),
        host: agent.hostname.clone(),
        cpus: samples.iter().map(|it| it.cpus.map(widen)).sum::<Option<f64>>()?,
        // Resources have three decimals.
        cpus_allocated: (total(|it| it.cpus_allocated) * 1e3).round() / 1e3,
        mem: total(|it| it.mem),
        mem_allocated: total(|it| it.mem_allocated),
        disk: total(|it| it.disk),
    })
}

async fn measure(agent: &Agent, wanted: &Wanted<'_>) -> Result<Vec<Usage>, Failure> {
    let api = agent.api();
    let before: Vec<Sample> = api.get("/monitor/statistics").await?;
    tokio::time::sleep(CPU_SAMPLE).await;
    let after: Vec<Sample> = api.get("/monitor/statistics").await?;
    let before: BTreeMap<_, _> = before.iter().map(|it| (it.key(), it)).collect();
    let usage = |now: &Sample| {
        let (task, before) = (wanted.get(&now.key())?, before.get(&now.key())?);
        let increase = |name| now.number(name) - before.number(name);
        let mebibytes = |name| now.number(name) / f64::from(1 << 20);
        Some(Usage {
            id: task.id.clone(),
            host: agent.hostname.clone(),
            cpus: ((increase("cpus_user_time_secs") + increase("cpus_system_time_secs"))
                / increase("timestamp"))
            .max(0.0),
            cpus_allocated: now.number("cpus_limit"),
            mem: mebibytes("mem_rss_bytes"),
            mem_allocated: mebibytes("mem_soft_limit_bytes"),
            disk: mebibytes("disk_used_bytes"),
        })
    };
    Ok(after.iter().filter_map(usage).collect())
}

impl Sample {
    fn key(&self) -> (&str, &str) {
        (&self.framework_id, &self.executor_id)
    }

    fn number(&self, name: &str) -> f64 {
        self.statistics[name].as_f64().unwrap_or(0.0)
    }
}

fn sum(agent: &Agent, tasks: &[Usage]) -> Usage {
    let mut sum = Usage { id: agent.id.clone(), host: agent.hostname.clone(), ..Usage::default() };
    for task in tasks {
        sum.cpus += task.cpus;
        sum.cpus_allocated += task.cpus_allocated;
        sum.mem += task.mem;
        sum.mem_allocated += task.mem_allocated;
        sum.disk += task.disk;
    }
    sum
}

fn print(flags: &Flags, rows: Vec<Usage>) {
    let format = flags.listing.format;
    if format.is_data() {
        return format.print(&serde_json::json!(rows));
    }
    let mut table = Table::new(&[
        if flags.agents { "AGENT" } else { "TASK" },
        "HOST",
        "CPUS USED",
        "MEM(MiB) USED",
        "DISK(MiB)",
    ]);
    for it in rows {
        table.row(vec![
            if format.is_wide() { it.id } else { short_name(&it.id) },
            it.host,
            format!("{:.2}/{}", it.cpus, number(it.cpus_allocated)),
            format!("{:.1}/{}", it.mem, number(it.mem_allocated)),
            format!("{:.1}", it.disk),
        ]);
    }
    table.print(&Api::master(&flags.listing.cluster.master).none_of("running tasks"));
}
