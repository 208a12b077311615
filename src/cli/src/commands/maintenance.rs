//! `meros maintenance`: the schedule of maintenance, and machines that are down for it.
//!
//! The master has one schedule for all machines. Changes are merged into it, so that entries of other machines
//! stay.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Subcommand;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::elapsed;
use meros_cli_shared::output::table::Table;
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_sdk::http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Subcommands of `meros maintenance`.
#[derive(Debug, Subcommand)]
pub(crate) enum Order {
    /// List the scheduled machines
    List(Listing),
    /// Schedule maintenance of machines: frameworks are told, and `meros agent drain` moves apps away
    Schedule {
        #[command(flatten)]
        machines: Machines,
        /// Time until it begins
        #[arg(long = "in", value_name = "TIME", value_parser = spans::parse_typed, default_value = "0secs")]
        begins_in: Duration,
        /// How long it takes [default: unknown]
        #[arg(long = "for", value_name = "TIME", value_parser = spans::parse_typed)]
        lasts: Option<Duration>,
    },
    /// Remove machines from the schedule
    Cancel(Machines),
    /// Take scheduled machines down: their agents end all tasks and stop
    Start {
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Bring machines back up
    Stop(Machines),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Machines {
    /// The machines' host names, as `meros agent list` shows them
    #[arg(required = true, value_name = "HOST")]
    hosts: Vec<String>,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Schedule {
    windows: Vec<Window>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Window {
    machine_ids: Vec<Machine>,
    unavailability: Value,
}

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Machine {
    #[serde(skip_serializing_if = "Option::is_none")]
    hostname: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ip: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    down_machines: Vec<Machine>,
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(listing) => list(&listing).await,
        Order::Schedule { machines, begins_in, lasts } => {
            let begins =
                SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default() + begins_in;
            let mut unavailability = json!({ "start": { "nanoseconds": nanos(begins) } });
            if let Some(lasts) = lasts {
                unavailability["duration"] = json!({ "nanoseconds": nanos(lasts) });
            }
            let window = Window { machine_ids: machines.ids(), unavailability };
            plan(&machines, Some(window)).await?;
            let lasts = lasts.map(|lasts| format!(" for {}", elapsed(lasts))).unwrap_or_default();
            let from = Timestamp::from_nanos(nanos(begins));
            outln!("planned: {}, from {from}{lasts}", machines.hosts.join(", "));
            machines.warn_of_unknown().await
        }
        Order::Cancel(machines) => {
            plan(&machines, None).await?;
            outln!("not planned any more: {}", machines.hosts.join(", "));
            Ok(())
        }
        Order::Start { machines, confirmation } => {
            confirm_kills(&machines, confirmation).await?;
            machines.put("/machine/down", "down").await
        }
        Order::Stop(machines) => machines.put("/machine/up", "up again").await,
    }
}

/// Removes the machines from the schedule, and adds them in a window of their own if there is one.
async fn plan(machines: &Machines, window: Option<Window>) -> Result<(), Failure> {
    let master = Api::master(&machines.cluster.master);
    let mut schedule: Schedule = master.get("/maintenance/schedule").await?;
    schedule.replace(&machines.hosts, window);
    let body = json!(schedule);
    let planned = master.call(Method::POST, "/maintenance/schedule", Some(&body)).await;
    planned.map_err(|failure| {
        failure.or_hint("`meros maintenance stop HOST` has a machine used again that is down")
    })?;
    Ok(())
}

impl Schedule {
    fn replace(&mut self, hosts: &[String], window: Option<Window>) {
        let is_meant = |machine: &Machine| {
            machine
                .hostname
                .as_ref()
                .is_some_and(|name| hosts.iter().any(|host| host.eq_ignore_ascii_case(name)))
        };
        for window in &mut self.windows {
            window.machine_ids.retain(|machine| !is_meant(machine));
        }
        self.windows.retain(|window| !window.machine_ids.is_empty());
        self.windows.extend(window);
    }
}

impl Machines {
    fn ids(&self) -> Vec<Machine> {
        let id = |host: &String| Machine { hostname: Some(host.clone()), ip: None };
        self.hosts.iter().map(id).collect()
    }

    /// Machines may be scheduled before they exist, but usually an unknown name is a typing mistake.
    async fn warn_of_unknown(&self) -> Result<(), Failure> {
        let agents = Agents::of(&Api::master(&self.cluster.master)).await?.slaves;
        let is_known =
            |host: &&String| agents.iter().any(|one| one.hostname.eq_ignore_ascii_case(host));
        for host in self.hosts.iter().filter(|host| !is_known(host)) {
            outln!("no agent is on {host} now; `meros agent list` shows their hosts");
        }
        Ok(())
    }

    async fn put(&self, path: &str, state: &str) -> Result<(), Failure> {
        let body = json!(self.ids());
        let master = Api::master(&self.cluster.master);
        let done = master.call(Method::POST, path, Some(&body)).await;
        done.map_err(|failure| {
            failure.or_hint("`meros maintenance list` shows what is planned, and what is down")
        })?;
        outln!("{state}: {}", self.hosts.join(", "));
        Ok(())
    }
}

/// Asks before machines go down whose agents still have tasks.
async fn confirm_kills(machines: &Machines, confirmation: Confirmation) -> Result<(), Failure> {
    let agents = Agents::of(&Api::master(&machines.cluster.master)).await?.slaves;
    let is_meant =
        |it: &&Agent| machines.hosts.iter().any(|host| host.eq_ignore_ascii_case(&it.hostname));
    let Some(Agent { hostname, .. }) = agents.iter().filter(is_meant).find(|it| it.has_tasks())
    else {
        return Ok(());
    };
    confirmation
        .ask_or_warn(&format!("this kills the tasks on {hostname} at once"))
        .map_err(|failure| failure.hint(format!("`meros agent drain {hostname}` moves them first")))
}

async fn list(listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        let schedule: Value = master.get("/maintenance/schedule").await?;
        let status: Value = master.get("/maintenance/status").await?;
        listing.format.print(&json!({ "schedule": schedule, "status": status }));
        return Ok(());
    }
    let schedule: Schedule = master.get("/maintenance/schedule").await?;
    let down = master.get::<Status>("/maintenance/status").await?.down_machines;
    let mut table = Table::new(&["MACHINE", "STATE", "BEGINS", "LASTS"]);
    for window in schedule.windows {
        let time = |name: &str| window.unavailability[name]["nanoseconds"].as_u64();
        let begins = time("start").map(Timestamp::from_nanos);
        let lasts = time("duration").map(|nanos| spans::text(Duration::from_nanos(nanos)));
        for machine in &window.machine_ids {
            let state = if down.contains(machine) { "down" } else { "planned" };
            table.row(vec![
                machine.name(),
                state.to_owned(),
                begins.map(|begins| begins.to_string()).unwrap_or_default(),
                lasts.clone().unwrap_or_default(),
            ]);
        }
    }
    table.print("nothing is planned; `meros maintenance schedule HOST --in 1hrs` plans something");
    Ok(())
}

impl Machine {
    fn name(&self) -> String {
        let known = [&self.hostname, &self.ip].into_iter().flatten().cloned();
        known.collect::<Vec<_>>().join(" ")
    }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_of_other_machines_stay() {
        let window = |hosts: &[&str]| Window {
            machine_ids: hosts
                .iter()
                .map(|host| Machine { hostname: Some((*host).to_owned()), ip: None })
                .collect(),
            unavailability: Value::Null,
        };
        let mut schedule = Schedule { windows: vec![window(&["a", "b"]), window(&["C"])] };
        schedule.replace(&["b".to_owned(), "c".to_owned()], Some(window(&["b", "c"])));
        let names: Vec<Vec<String>> = schedule
            .windows
            .iter()
            .map(|window| window.machine_ids.iter().map(Machine::name).collect())
            .collect();
        assert_eq!(names, [vec!["a"], vec!["b", "c"]]);
    }
}
