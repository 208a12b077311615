//! The demands, holds and preemptions in the master's explanation of a framework.

use std::time::{Duration, SystemTime};

use serde::Deserialize;

use crate::client::api::Api;
use crate::output::numbers::elapsed;
use crate::output::table::Table;

/// All are empty with masters of earlier releases.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Demands {
    demands: Vec<Demand>,
    holds: Vec<Hold>,
    preemptions: Vec<Preemption>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Demand {
    id: String,
    count: u64,
    resources: String,
    priority: i32,
    waited_secs: f64,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Hold {
    demand: Option<String>,
    hostname: String,
    wanted: String,
    held: String,
    ends_in_secs: f64,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Preemption {
    timestamp: f64,
    hostname: String,
    demand: Option<String>,
    priority: i32,
    victim_task_ids: Vec<String>,
    victim_priority: i32,
    message: String,
}

impl Demands {
    /// Those of a framework; none if the master doesn't say.
    pub(crate) async fn read(master: &Api, framework: &str) -> Self {
        master.get(&format!("/why?framework_id={framework}&roles=false")).await.unwrap_or_default()
    }

    /// Sentences about the demand of an app or a run, and about preempted tasks that are its own.
    pub(crate) fn sentences(&self, id: &str, is_own_task: impl Fn(&str) -> bool) -> Vec<String> {
        // A global app has a demand for each agent that has lost its instance.
        let is_own = |demand: &str| demand.split('@').next() == Some(id);
        let demands = self.demands.iter().filter(|it| is_own(&it.id)).take(10);
        let demands = demands.map(|it| format!("with priority {}, {}", it.priority, it.message));
        let holds = self.holds.iter().filter(|it| it.demand.as_deref().is_some_and(is_own));
        let holds =
            holds.map(|it| format!("{} held on {}: {}", it.amount(), it.hostname, it.message));
        let preemptions = self.preemptions.iter().filter(|it| {
            it.demand.as_deref().is_some_and(is_own)
                || it.victim_task_ids.iter().any(|it| is_own_task(it))
        });
        let preemptions = preemptions.take(5).map(|it| {
            format!(
                "{} ago, preemption of {} for {}: {}",
                it.age(),
                it.victim(),
                it.cause(),
                it.message
            )
        });
        demands.chain(holds.take(10)).chain(preemptions).collect()
    }

    /// Prints a table for each kind of which there are any.
    pub(crate) fn print(&self) {
        let demands = self.demands.iter().map(|it| {
            let (count, priority) = (it.count.to_string(), it.priority.to_string());
            let waited = span(it.waited_secs);
            vec![it.id.clone(), count, it.resources.clone(), priority, waited, it.message.clone()]
        });
        print(&["DEMAND", "TASKS", "EACH NEEDS", "PRIORITY", "WAITED", "STATE"], demands);
        let holds = self.holds.iter().map(|it| {
            let demand = it.demand.clone().unwrap_or_default();
            vec![
                demand,
                it.hostname.clone(),
                it.amount(),
                span(it.ends_in_secs),
                it.message.clone(),
            ]
        });
        print(&["HOLD FOR", "HOST", "HELD", "ENDS IN", "REASON"], holds);
        let preemptions = self.preemptions.iter().map(|it| {
            vec![it.victim(), it.hostname.clone(), it.cause(), it.age(), it.message.clone()]
        });
        print(&["PREEMPTED", "HOST", "FOR", "AGO", "OUTCOME"], preemptions);
    }
}

impl Hold {
    fn amount(&self) -> String {
        match self.held == self.wanted {
            true => self.held.clone(),
            false if self.held.contains(':') => format!("{} of {}", self.held, self.wanted),
            false => format!("nothing yet of {}", self.wanted),
        }
    }
}

impl Preemption {
    fn victim(&self) -> String {
        let tasks = self.victim_task_ids.join(", ");
        let tasks = if tasks.is_empty() { "another framework's task" } else { &tasks };
        format!("{tasks} (priority {})", self.victim_priority)
    }

    fn cause(&self) -> String {
        let demand = self.demand.as_deref().unwrap_or("another framework");
        format!("{demand} (priority {})", self.priority)
    }

    fn age(&self) -> String {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        span(now.as_secs_f64() - self.timestamp)
    }
}

fn span(seconds: f64) -> String {
    elapsed(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

fn print(header: &[&'static str], rows: impl ExactSizeIterator<Item = Vec<String>>) {
    if rows.len() > 0 {
        let mut table = Table::new(header);
        rows.for_each(|row| table.row(row));
        outln!();
        table.print("");
    }
}
