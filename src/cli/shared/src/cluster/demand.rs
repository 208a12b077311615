//! The demands, holds and preemptions in the master's explanation of a framework.

use std::time::{Duration, SystemTime};

use meros_api::offers::{Explanation, Hold, Preemption};

use crate::client::api::Api;
use crate::output::numbers::elapsed;
use crate::output::table::Table;
use crate::output::terminal::escape;

/// All are empty with masters of Mesos.
#[derive(Default)]
pub struct Demands(pub Explanation);

impl Demands {
    /// Those of a framework; none if the master doesn't say.
    pub async fn read(master: &Api, framework: &str) -> Self {
        master
            .get(&format!("/why?framework_id={framework}&roles=false"))
            .await
            .map(Self)
            .unwrap_or_default()
    }

    /// Leaves out what Marathon and the batch framework have among their own reasons.
    pub fn without_quotas(mut self) -> Self {
        self.0.demands.retain(|demand| !demand.exceeds_quota);
        self
    }

    /// Sentences about the demand of an app or a run, and about preempted tasks that are its own.
    pub fn sentences(&self, id: &str, is_own_task: impl Fn(&str) -> bool) -> Vec<String> {
        // A global app has a demand for each agent that has lost its instance.
        let is_own = |demand: &str| demand.split('@').next() == Some(id);
        let demands = self.0.demands.iter().filter(|it| is_own(&it.id)).take(10);
        let demands = demands.map(|it| format!("with priority {}, {}", it.priority, it.message));
        let holds = self.0.holds.iter().filter(|it| it.demand.as_deref().is_some_and(is_own));
        let holds =
            holds.map(|it| format!("{} held on {}: {}", amount(it), it.hostname, it.message));
        let preemptions = self.0.preemptions.iter().filter(|it| {
            it.demand.as_deref().is_some_and(is_own)
                || it.victim_task_ids.iter().flatten().any(|it| is_own_task(it))
        });
        let preemptions = preemptions.take(5).map(|it| {
            format!(
                "{} ago, preemption of {} for {}: {}",
                ago(it.timestamp),
                victim(it),
                cause(it),
                it.message
            )
        });
        let waits = self.0.demands.iter().any(|it| is_own(&it.id));
        demands
            .chain(self.holders().filter(|_| waits))
            .chain(holds.take(10))
            .chain(preemptions)
            .collect()
    }

    /// Why the master has last refused a task of a group, whose ids begin with its name and a dot.
    pub fn refusal_of(&self, group: &str) -> Option<&str> {
        let is_own = |id: &str| id.strip_prefix(group).is_some_and(|it| it.starts_with('.'));
        let last = self.0.refusals.iter().find(|it| it.task_id.as_deref().is_some_and(is_own));
        last.map(|it| it.message.as_str())
    }

    fn holders(&self) -> impl Iterator<Item = String> {
        self.0.holders.iter().map(|holder| {
            let name = holder
                .name
                .as_ref()
                .map_or("another framework".to_owned(), |name| format!("the framework {name}"));
            let offers = if holder.offers == 1 {
                "an offer".to_owned()
            } else {
                format!("{} offers", holder.offers)
            };
            format!("{name} has left {offers} unanswered for up to {}", span(holder.waited_secs))
        })
    }

    /// Prints a table for each kind of which there are any.
    pub fn print(&self) {
        self.holders().for_each(|sentence| outln!("\n{}", escape(&sentence)));
        let demands = self.0.demands.iter().map(|it| {
            let (count, priority) = (it.count.to_string(), it.priority.to_string());
            let waited = span(it.waited_secs);
            vec![it.id.clone(), count, it.resources.clone(), priority, waited, it.message.clone()]
        });
        print(&["DEMAND", "TASKS", "EACH NEEDS", "PRIORITY", "WAITED", "STATE"], demands);
        let holds = self.0.holds.iter().map(|it| {
            let demand = it.demand.clone().unwrap_or_default();
            vec![demand, it.hostname.clone(), amount(it), span(it.ends_in_secs), it.message.clone()]
        });
        print(&["HOLD FOR", "HOST", "HELD", "ENDS IN", "REASON"], holds);
        let preemptions = self.0.preemptions.iter().map(|it| {
            vec![victim(it), it.hostname.clone(), cause(it), ago(it.timestamp), it.message.clone()]
        });
        print(&["PREEMPTED", "HOST", "FOR", "AGO", "OUTCOME"], preemptions);
        let refusals = self.0.refusals.iter().map(|it| {
            let what = it.task_id.clone().unwrap_or_else(|| "an operation".to_owned());
            vec![what, ago(it.timestamp), it.message.clone()]
        });
        print(&["REFUSED", "AGO", "REASON"], refusals);
    }
}

fn amount(hold: &Hold) -> String {
    match hold.held == hold.wanted {
        true => hold.held.clone(),
        false if hold.held.contains(':') => format!("{} of {}", hold.held, hold.wanted),
        false => format!("nothing yet of {}", hold.wanted),
    }
}

fn victim(preemption: &Preemption) -> String {
    let tasks = preemption.victim_task_ids.as_deref().unwrap_or_default().join(", ");
    let tasks = if tasks.is_empty() { "another framework's task" } else { &tasks };
    format!("{tasks} (priority {})", preemption.victim_priority)
}

fn cause(preemption: &Preemption) -> String {
    let demand = preemption.demand.as_deref().unwrap_or("another framework");
    format!("{demand} (priority {})", preemption.priority)
}

fn ago(timestamp: f64) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    span(now.as_secs_f64() - timestamp)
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
