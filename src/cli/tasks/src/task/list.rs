//! `meros task list`, and the lists of the tasks of an app, a job or an agent.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::frameworks::Frameworks;
use meros_cli_shared::cluster::members::Members;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::{ALL, Task, Tasks, shown_id};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{age, number};
use meros_cli_shared::output::table::Table;
use meros_draft::json::items;
use serde::Deserialize as _;
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// List only the tasks of this app, group, job or JOB/RUN, and those whose id contains the text
    #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
    filter: String,
    #[command(flatten)]
    view: View,
}

#[derive(Debug, clap::Args)]
pub struct View {
    /// List tasks that have ended, too
    #[arg(short, long)]
    pub all: bool,
    #[command(flatten)]
    pub quiet: Quiet,
    #[command(flatten)]
    pub listing: Listing,
}

pub(super) async fn run(Flags { filter, view }: Flags) -> Result<(), Failure> {
    view.print(|tasks| tasks.iter().map(Target::filter(tasks, &filter)).collect()).await
}

impl View {
    pub async fn print_of(&self, targets: &[Target]) -> Result<(), Failure> {
        self.print(|tasks| {
            tasks.iter().map(|task| targets.iter().any(|it| it.contains(task))).collect()
        })
        .await
    }

    /// `select` says for each task whether it is meant.
    pub async fn print(&self, select: impl Fn(&[Task]) -> Vec<bool>) -> Result<(), Failure> {
        let (master, format) = (Api::master(&self.listing.cluster.master), self.listing.format);
        let shown = |tasks: &[Task]| {
            let meant = tasks.iter().zip(select(tasks));
            Vec::from_iter(
                meant.map(|(task, is_meant)| is_meant && (self.all || !task.has_ended())),
            )
        };
        if format.is_data() {
            let answer: Value = master.get(ALL).await?;
            let tasks =
                Tasks::deserialize(&answer).map_err(|error| Failure::new(error.to_string()))?;
            let all = items(&answer["tasks"]).zip(shown(&tasks.tasks));
            format.print(&all.filter(|it| it.1).map(|it| it.0.clone()).collect());
            return Ok(());
        }
        let tasks = Tasks::of(&master).await?.tasks;
        let tasks =
            Vec::from_iter(tasks.iter().zip(shown(&tasks)).filter(|it| it.1).map(|it| it.0));
        let agents = Agents::of(&master).await?;
        let frameworks = Frameworks::without_tasks(&master).await?.frameworks;
        let addresses = Members::read(&master).await.into_addresses();
        let address =
            |task: &Task| addresses.of(&task.slave_id, &task.id).filter(|_| !task.has_ended());
        let has_members = tasks.iter().any(|task| address(task).is_some());
        let mut headings = vec![
            "TASK",
            "STATE",
            "FRAMEWORK",
            "AGENT",
            "PORTS",
            "CPUS",
            "MEM(MiB)",
            "RESTARTS",
            "AGE",
        ];
        if format.is_wide() {
            headings.extend(["DISK(MiB)", "AGENT ID"]);
        }
        // The last column, so that the others keep their places.
        headings.extend(has_members.then_some("ADDRESS"));
        let has_numbers = tasks.iter().any(|task| task.number().is_some());
        headings.extend(has_numbers.then_some("NUMBER"));
        let mut table = Table::new(&headings);
        for task in tasks {
            let framework = frameworks.iter().find(|it| it.id == task.framework_id);
            let resources = &task.resources;
            let mut row = vec![
                if format.is_wide() { task.id.clone() } else { shown_id(&task.id) },
                task.state.clone(),
                framework.map_or(&task.framework_id, |it| &it.name).clone(),
                agents.find(&task.slave_id).map_or(&task.slave_id, |it| &it.hostname).clone(),
                ranges(resources.ports.as_deref().unwrap_or_default()),
                number(resources.cpus),
                number(resources.mem),
                task.restarts().map_or("-".to_owned(), |count| count.to_string()),
                task.began_at().map_or("-".to_owned(), age),
            ];
            if format.is_wide() {
                row.extend([number(resources.disk), task.slave_id.clone()]);
            }
            row.extend(has_members.then(|| address(task).unwrap_or_default()));
            row.extend(has_numbers.then(|| task.number().unwrap_or("-").to_owned()));
            table.row(row);
        }
        let none = match self.all {
            true => master.none_of("tasks"),
            false => master.none_of("running tasks") + "; --all shows ended ones",
        };
        table.print_unless(self.quiet, &none);
        Ok(())
    }
}

/// Formats ranges of ports for people: `[31000-31000, 31002-31005]` is `31000, 31002-31005`.
pub(super) fn ranges(ports: &str) -> String {
    let ranges =
        ports.trim_matches(['[', ']']).split(", ").map(|range| match range.split_once('-') {
            Some((begin, end)) if begin == end => begin,
            _ => range,
        });
    ranges.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_one_port_is_shown_as_that_port() {
        assert_eq!(ranges("[31000-31000, 31002-31005]"), "31000, 31002-31005");
        assert_eq!(ranges(""), "");
    }
}
