//! The verbs of users and operators. Each is one file, and talks HTTP to the roles.

mod agents;
mod api;
pub(crate) mod app;
mod app_state;
mod backup;
pub(crate) mod completion;
mod compose;
mod confirmation;
pub(crate) mod context;
mod debug;
mod demand;
pub(crate) mod deployment;
mod drain;
mod event_feed;
mod events;
mod exec;
mod failure;
mod format;
mod frameworks;
mod job;
mod json_text;
mod listing;
mod logs;
mod maintenance;
pub(crate) mod masters;
mod names;
pub(crate) mod priorities;
mod quota;
mod reserve;
mod roles;
mod servers;
mod services;
mod status;
pub(crate) mod table;
mod tasks;
pub(crate) mod terminal;
mod top;
mod waiting;
mod watch;
mod weights;
mod why;

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgMatches, FromArgMatches, Subcommand};

pub(crate) use api::Api;
use confirmation::Confirmation;
pub(crate) use failure::Failure;
pub(crate) use format::Format;
use listing::{Listing, OrderOrList};
use watch::Watch;

use crate::EXIT_FAILED;

/// The addresses of the roles.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Cluster {
    /// Addresses of one or more masters, separated by commas; https://HOST:PORT uses TLS
    #[arg(long, env = "MEROS_MASTER", value_name = "HOST:PORT", default_value = "127.0.0.1:5050")]
    pub(crate) master: String,
    /// Addresses of one or more Marathons, separated by commas; https://HOST:PORT uses TLS
    #[arg(
        long,
        env = "MEROS_MARATHON",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:8080"
    )]
    pub(crate) marathon: String,
}

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct BatchAddress {
    /// Addresses of one or more processes of `meros batch`, separated by commas
    #[arg(
        long,
        global = true,
        env = "MEROS_BATCH",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:4400"
    )]
    batch: String,
}

impl BatchAddress {
    fn api(&self) -> Api {
        Api::batch(&self.batch)
    }
}

/// The verbs for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Run, update, deploy, list, show, explain, scale, restart, roll back or remove apps
    App(app::Flags),
    /// Make apps, pods and jobs equal to their files, and show the differences
    Apply(app::apply::Flags),
    /// Run the services of Compose files as a group of apps
    Compose(compose::Flags),
    /// List pods, or remove one; `app deploy` creates them
    Pods(OrderOrList<app::pods::Order>),
    /// List running deployments; resume, roll back or stop one
    Deployments(OrderOrList<app::deployments::Order>),
    /// Run commands and jobs; submit, list, explain, stop or suspend jobs
    Job(job::Flags),
    /// List tasks
    Tasks(tasks::Flags),
    /// List virtual addresses, published ports and service ports
    Services(Listing),
    /// List agents, or label one
    Agents(agents::Flags),
    /// Move or end all tasks of an agent, and exclude it from offers
    Drain(drain::Flags),
    /// Offer a drained or deactivated agent again
    Reactivate(drain::Which),
    /// Reserve resources of an agent for a role
    Reserve(reserve::Flags),
    /// Remove a reservation of resources
    Unreserve(reserve::Flags),
    /// Schedule maintenance of machines, take them down and bring them back up
    Maintenance(OrderOrList<maintenance::Order>),
    /// List frameworks, show one, or tear one down
    Frameworks(OrderOrList<frameworks::Order>),
    /// Explain why a framework gets the offers that it gets, and what is held or preempted for it
    Why(why::Flags),
    /// List roles and their resources
    Roles(Listing),
    /// List, set or remove the quota of roles
    Quota(OrderOrList<quota::Order>),
    /// List or set the weights of roles
    Weights(OrderOrList<weights::Order>),
    /// List, set or remove the priority classes of apps, pods and jobs
    Priorities(OrderOrList<priorities::Order>),
    /// List the masters, with the leader and the replication lag
    Masters(Listing),
    /// Back up the masters: apps, state of frameworks, agents, quota, weights, certificates
    Backup(backup::Backup),
    /// Create a new master from a backup
    Restore(backup::Restore),
    /// Show a summary of the cluster
    Status(Listing),
    /// Print the output of a task
    Logs(logs::Flags),
    /// Run a command in a task's container
    Exec(exec::Flags),
    /// Connect to the output and input of a task
    Attach(exec::AttachFlags),
    /// Show how much CPU and memory tasks use
    Top(top::Flags),
    /// Print what happens to tasks, agents, frameworks, deployments and runs
    Events(event_feed::Flags),
    /// Collect what a bug report needs
    #[command(subcommand)]
    Debug(debug::Order),
}

/// Runs the verb of a command line, once or with `--watch`.
pub(crate) fn run(line: &ArgMatches) -> ExitCode {
    let once = async || {
        Box::pin(dispatch(Verb::from_arg_matches(line).expect("the line was parsed as a verb")))
            .await
    };
    if argument(line, "watch") != Some(&true) {
        return carry_out(once());
    }
    let source = match line.subcommand_name() {
        Some("top") => None,
        Some("app" | "pods" | "deployments") => api_in(line, "marathon"),
        Some("job") => api_in(line, "batch"),
        _ => api_in(line, "master"),
    };
    carry_out(watch::repeat(source, once))
}

/// An argument of the innermost subcommand, if that has it.
fn argument<'a, T: Clone + Send + Sync + 'static>(line: &'a ArgMatches, id: &str) -> Option<&'a T> {
    match line.subcommand() {
        Some((_, inner)) => argument(inner, id),
        None => line.try_get_one(id).ok()?,
    }
}

/// The API at the address in the flag `role`.
fn api_in(line: &ArgMatches, role: &str) -> Option<Api> {
    let address: &String = argument(line, role)?;
    Some(match role {
        "marathon" => Api::marathon(address),
        "batch" => Api::batch(address),
        _ => Api::master(address),
    })
}

async fn dispatch(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Apply(flags) => app::apply::run(flags).await,
        Verb::App(flags) => app::run(flags).await,
        Verb::Compose(flags) => compose::run(flags).await,
        Verb::Pods(flags) => app::pods::run(flags).await,
        Verb::Deployments(flags) => app::deployments::run(flags).await,
        Verb::Job(flags) => job::run(flags).await,
        Verb::Tasks(flags) => tasks::run(flags).await,
        Verb::Services(flags) => services::run(flags).await,
        Verb::Agents(flags) => agents::run(flags).await,
        Verb::Drain(flags) => drain::run(flags).await,
        Verb::Reactivate(which) => drain::reactivate(which).await,
        Verb::Reserve(flags) => reserve::reserve(flags).await,
        Verb::Unreserve(flags) => reserve::unreserve(flags).await,
        Verb::Maintenance(flags) => maintenance::run(flags).await,
        Verb::Why(flags) => why::run(flags).await,
        Verb::Roles(flags) => roles::run(flags).await,
        Verb::Quota(flags) => quota::run(flags).await,
        Verb::Weights(flags) => weights::run(flags).await,
        Verb::Priorities(flags) => priorities::run(flags).await,
        Verb::Frameworks(flags) => frameworks::run(flags).await,
        Verb::Masters(flags) => masters::list(flags).await,
        Verb::Backup(flags) => backup::backup(flags).await,
        Verb::Restore(flags) => backup::restore(&flags),
        Verb::Status(flags) => status::run(flags).await,
        Verb::Logs(flags) => logs::run(flags).await,
        Verb::Attach(flags) => exec::attach(flags).await,
        Verb::Exec(flags) => exec::run(flags).await,
        Verb::Top(flags) => top::run(flags).await,
        Verb::Events(flags) => event_feed::run(flags).await,
        Verb::Debug(order) => debug::run(order).await,
    }
}

/// Runs a verb to its end; returns the exit code.
pub(crate) fn carry_out(verb: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return crate::fail(EXIT_FAILED, error),
    };
    match runtime.block_on(verb) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => crate::fail(failure.exit_code, failure),
    }
}

/// Prints JSON, indented.
pub(crate) fn print_json(value: &serde_json::Value) {
    outln!("{value:#}");
}

/// Formats a duration in its two greatest units: `3 days 4 h`, `12 min`, `8 s`.
pub(crate) fn elapsed(span: Duration) -> String {
    let seconds = span.as_secs();
    let units = [("days", 86_400), ("h", 3_600), ("min", 60), ("s", 1)];
    let greatest = units.iter().position(|(_, unit)| seconds >= *unit).unwrap_or(units.len() - 1);
    let (name, unit) = units[greatest];
    let name = if (name, seconds / unit) == ("days", 1) { "day" } else { name };
    let rest = units.get(greatest + 1).map(|(name, less)| (name, seconds % unit / less));
    match rest {
        Some((less, count)) if count > 0 => format!("{} {name} {count} {less}", seconds / unit),
        _ => format!("{} {name}", seconds / unit),
    }
}

/// Formats a number with at most three decimals, and none for whole numbers.
pub(crate) fn number(value: f64) -> String {
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_shown_in_its_two_greatest_units() {
        for (seconds, shown) in [
            (0, "0 s"),
            (59, "59 s"),
            (60, "1 min"),
            (3_725, "1 h 2 min"),
            (7_200, "2 h"),
            (86_400, "1 day"),
            (86_400 + 59, "1 day"),
            (7 * 86_400 + 3_600, "7 days 1 h"),
        ] {
            assert_eq!(elapsed(Duration::from_secs(seconds)), shown, "{seconds}");
        }
    }
}
