//! The verbs for a running cluster, and the command that each one runs.

use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches, Subcommand};

use crate::arguments::{api_in, argument};
use crate::commands::{
    agents, app, compose, debug, drain, events, exec, frameworks, job, logs, maintenance, masters,
    priorities, quota, reserve, roles, services, status, tasks, top, weights, why,
};
use crate::failure::{Failure, carry_out};
use crate::output::listing::{Listing, OrderOrList};
use crate::output::watch;

/// The verbs for a running cluster.
#[derive(Debug, Subcommand)]
#[expect(
    private_interfaces,
    reason = "only clap builds the arguments, and only this crate reads them"
)]
pub enum Verb {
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
    Events(events::Flags),
    /// Collect what a bug report needs
    #[command(subcommand)]
    Debug(debug::Order),
}

/// Runs the verb of a command line, once or with `--watch`.
pub fn run(line: &ArgMatches) -> ExitCode {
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
        Verb::Status(flags) => status::run(flags).await,
        Verb::Logs(flags) => logs::run(flags).await,
        Verb::Attach(flags) => exec::attach(flags).await,
        Verb::Exec(flags) => exec::run(flags).await,
        Verb::Top(flags) => top::run(flags).await,
        Verb::Events(flags) => events::run(flags).await,
        Verb::Debug(order) => debug::run(order).await,
    }
}
