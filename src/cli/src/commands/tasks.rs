//! `meros tasks`: the tasks of all frameworks.

use serde_json::Value;

use crate::client::api::Api;
use crate::cluster::agents::Agents;
use crate::cluster::frameworks::Frameworks;
use crate::cluster::tasks::{ALL, Tasks, has_ended, id_matches};
use crate::failure::Failure;
use crate::output::listing::Listing;
use crate::output::numbers::number;
use crate::output::table::Table;

/// Arguments of `meros tasks`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// List only tasks whose id or app's id contains this text
    #[arg(value_name = "TEXT", default_value = "")]
    filter: String,
    /// List tasks that have ended, too
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    listing: Listing,
}

/// Prints the list.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.listing.cluster.master);
    if flags.listing.format.is_data() {
        let mut answer: Value = master.get(ALL).await?;
        if let Some(tasks) = answer["tasks"].as_array_mut() {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            tasks.retain(|task| flags.shows(&text(&task["id"]), &text(&task["state"])));
        }
        flags.listing.format.print(&answer["tasks"]);
        return Ok(());
    }
    let tasks = Tasks::of(&master).await?.tasks;
    let agents = Agents::of(&master).await?;
    let frameworks = master.get::<Frameworks>("/frameworks").await?.frameworks;
    let mut table =
        Table::new(&["TASK", "STATE", "FRAMEWORK", "AGENT", "PORTS", "CPUS", "MEM(MB)"])
            .wide(flags.listing.format, &["DISK(MB)", "AGENT ID"]);
    for task in tasks.into_iter().filter(|task| flags.shows(&task.id, &task.state)) {
        let framework = frameworks.iter().find(|framework| framework.id == task.framework_id);
        let framework = framework.map_or(task.framework_id, |framework| framework.name.clone());
        let agent =
            agents.find(&task.slave_id).map_or(&task.slave_id, |agent| &agent.hostname).clone();
        let ports = task.resources.ports.unwrap_or_default();
        let ports = shown(&ports);
        let (cpus, mem) = (number(task.resources.cpus), number(task.resources.mem));
        table.row(vec![
            task.id,
            task.state,
            framework,
            agent,
            ports,
            cpus,
            mem,
            number(task.resources.disk),
            task.slave_id,
        ]);
    }
    table.print(if flags.all { "no tasks" } else { "no running tasks; --all shows ended ones" });
    Ok(())
}

impl Flags {
    fn shows(&self, id: &str, state: &str) -> bool {
        id_matches(id, &self.filter) && (self.all || !has_ended(state))
    }
}

/// Formats ranges of ports for people: `[31000-31000, 31002-31005]` is `31000, 31002-31005`.
fn shown(ports: &str) -> String {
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
        assert_eq!(shown("[31000-31000, 31002-31005]"), "31000, 31002-31005");
        assert_eq!(shown(""), "");
    }
}
