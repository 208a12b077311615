//! The nouns and verbs for a running cluster, and the command that each one runs.

use std::process::ExitCode;

use clap::{ArgMatches, Command, FromArgMatches, Subcommand};
use meros_cli_apps::{app, marathon};
use meros_cli_images::{build, image};
use meros_cli_objects::gateway::{self, acme, certificate, domain, route};
use meros_cli_objects::{
    alert, auth, backup, identity, namespace, network, quota, secret, services, token, volume,
};
use meros_cli_shared::arguments::{api_in, argument};
use meros_cli_shared::cluster::namespace::{OPTION, choose, require};
use meros_cli_shared::failure::{Failure, carry_out};
use meros_cli_shared::output::watch;
use meros_cli_tasks::{container, cp, exec, job, logs, port_forward, priorities, task, top, usage};

use crate::commands::join_token;
use crate::commands::{
    agent, apply, compose, debug, deploy, events, export, frameworks, host, maintenance, masters,
    plugin, proxy, roles, status, upgrade, version, weights, why,
};
use crate::grammar::namespace::{FOR_WORKLOADS, is_taken_by};

/// Declares [`Verb`], and a way to the grammar of a single noun, which clap's derivation lacks.
macro_rules! nouns {
    ($($(#[$attribute:meta])* $noun:ident($flags:ty),)*) => {
        #[derive(Debug, Subcommand)]
        pub(crate) enum Verb {
            $($(#[$attribute])* $noun($flags),)*
        }

        /// Adds the noun of that name to `root`, if there is one.
        pub(crate) fn add_noun(root: Command, name: &str) -> Command {
            $({
                #[derive(Subcommand)]
                enum Alone {
                    $(#[$attribute])* $noun($flags),
                }
                if Alone::has_subcommand(name) {
                    return Alone::augment_subcommands(root);
                }
            })*
            root
        }
    };
}

nouns! {
    /// Build and run a folder with a Compose file or a Dockerfile, and print its addresses
    #[command(after_long_help = "\
Examples:
  meros deploy
  meros deploy --domain shop.example.com
  meros deploy api -- --replicas 3 --env LOG=debug")]
    Deploy(Box<deploy::Flags>),
    /// Build an image from a Dockerfile, in the cluster
    Build(Box<build::Flags>),
    /// List, push or remove the images in the cluster's own registry
    #[command(subcommand)]
    Image(image::Order),
    /// Run, update, scale, explain, roll back or remove apps; also pods and groups
    App(app::Flags),
    /// Manage pods: containers that run together on one agent
    #[command(subcommand)]
    Pod(app::pods::Verb),
    /// Manage groups of apps and pods
    #[command(subcommand)]
    Group(app::groups::Verb),
    /// Make apps, jobs, Compose projects and other objects equal to their files
    Apply(apply::Flags),
    /// Show what apply would change; exits with 1 if there are differences, and with 2 if it fails
    Diff(apply::DiffFlags),
    /// Print apps, jobs and other objects as YAML for apply, without defaults and secret values
    Export(export::Flags),
    /// Run the services of Compose files as a group of apps
    Compose(compose::Flags),
    /// List running deployments; resume, roll back or stop one
    #[command(subcommand)]
    Deployment(app::deployments::Order),
    /// Run commands and jobs; submit, list, explain, stop or suspend jobs
    Job(job::Flags),
    /// Use Slurm's commands: sbatch, srun, squeue, sacct, scancel, sinfo
    Slurm(meros_cli_slurm::Flags),
    /// Sum up what services and jobs have used, by month, namespace and user
    Usage(usage::Flags),
    /// List, show or kill tasks
    #[command(subcommand)]
    Task(task::Verb),
    /// List the containers of agents; launch, kill or remove those that belong to no task
    #[command(subcommand)]
    Container(container::Verb),
    /// List virtual addresses, published ports and service ports
    #[command(subcommand)]
    Service(services::Order),
    /// List, create or remove networks across hosts, their rules and pools; explain a connection
    #[command(subcommand)]
    Network(network::Order),
    /// List, create or remove the routes by which gateways pass requests to apps
    #[command(subcommand)]
    Route(route::Order),
    /// List, grant or revoke the domains of namespaces
    #[command(subcommand)]
    Domain(domain::Order),
    /// List, create, renew or remove the certificates that gateways show
    #[command(subcommand)]
    Certificate(certificate::Order),
    /// Set or show the authority that issues certificates for routes
    #[command(subcommand)]
    Acme(acme::Order),
    // These four go below the roles of the same names.
    #[command(subcommand)]
    Gateway(gateway::Order),
    #[command(subcommand)]
    Agent(agent::Verb),
    #[command(subcommand)]
    Master(masters::Order),
    #[command(subcommand)]
    Marathon(marathon::Verb),
    /// Send what needs attention to webhooks and by mail; list, test or remove the receivers
    #[command(subcommand)]
    Alert(alert::Order),
    /// List the hosts with their roles, or remove one
    #[command(subcommand)]
    Host(host::Verb),
    /// Print the commands with which hosts join the cluster
    JoinToken(join_token::Flags),
    /// Upgrade Meros on all hosts, while tasks keep running; finalize an upgrade
    Upgrade(upgrade::Flags),
    /// Schedule maintenance of machines, take them down and bring them back up
    #[command(subcommand)]
    Maintenance(maintenance::Order),
    /// List, show or remove frameworks
    #[command(subcommand)]
    Framework(frameworks::Order),
    /// Explain the state of an app, job, task, agent or anything else that has a name
    Why(why::Flags),
    /// List roles and their resources
    #[command(subcommand)]
    Role(roles::Order),
    /// List, set or remove the quota of roles
    #[command(subcommand)]
    Quota(quota::Order),
    /// List or set the weights of roles
    #[command(subcommand)]
    Weight(weights::Order),
    /// List, set or remove the priority classes of apps, pods and jobs
    #[command(subcommand)]
    Priority(priorities::Order),
    /// List, create or remove namespaces
    #[command(subcommand)]
    Namespace(namespace::Order),
    /// List, create or revoke API tokens
    #[command(subcommand)]
    Token(token::Order),
    /// List, create, update or remove the identities whose tokens tasks get
    #[command(subcommand)]
    Identity(identity::Order),
    /// Show who you are and what you may do; set the policies of groups of users
    #[command(subcommand)]
    Auth(auth::Order),
    /// List, create, update or remove secrets, which only tasks can read
    #[command(subcommand)]
    Secret(secret::SecretOrder),
    /// List, create, update or remove configs, which tasks get as they do secrets
    #[command(subcommand)]
    Config(secret::ConfigOrder),
    /// List, create, move, export, import or remove volumes, whose data outlives tasks
    #[command(subcommand)]
    Volume(volume::Order),
    /// Schedule, run or restore backups of volumes and of the cluster
    #[command(subcommand)]
    Backup(backup::Order),
    /// List the plugins of all roles; test a plugin, or print its protocol
    #[command(subcommand)]
    Plugin(plugin::Order),
    /// Show a summary of the cluster, and what needs attention
    Status(status::Flags),
    /// Print the release of this program and of the cluster's servers
    Version(version::Flags),
    /// Print the output of an app, a job or a task
    Logs(logs::Flags),
    /// Run a command in a task's container
    Exec(exec::Flags),
    /// Connect to the output and input of a task
    Attach(exec::AttachFlags),
    /// Copy files from or to a task
    Cp(cp::Flags),
    /// Forward local ports to a task's ports
    PortForward(port_forward::Flags),
    /// Let programs for Mesos, Marathon, Chronos and Metronome use a secure cluster, through local ports
    #[command(after_long_help = "\
Examples:
  meros proxy
  meros proxy -- python3 framework.py 127.0.0.1:5050")]
    Proxy(proxy::Flags),
    /// Show how much CPU and memory tasks use
    Top(top::Flags),
    /// Print what happens to tasks, agents, frameworks, deployments and runs
    Events(events::Flags),
    /// Collect what a bug report needs; read flags and metrics; set log levels
    #[command(subcommand)]
    Debug(debug::Order),
}

/// Runs the verb of a command line, once or with `--watch`.
pub fn run(line: &ArgMatches) -> ExitCode {
    let once = async || {
        choose_namespace(line).await?;
        Box::pin(dispatch(Verb::from_arg_matches(line).expect("the line was parsed as a verb")))
            .await
    };
    if argument(line, "watch") != Some(&true) {
        return carry_out(once());
    }
    let source = match line.subcommand_name() {
        Some("top") => None,
        Some("app" | "pod" | "group" | "deployment" | "marathon") => api_in(line, "marathon"),
        Some("job") => api_in(line, "batch"),
        _ => api_in(line, "master"),
    };
    carry_out(watch::repeat(source, once))
}

async fn choose_namespace(line: &ArgMatches) -> Result<(), Failure> {
    let takes_it = |(noun, inner): &(&str, &ArgMatches)| {
        is_taken_by(noun, inner.subcommand_name().unwrap_or_default())
    };
    let Some((noun, inner)) = line.subcommand().filter(takes_it) else {
        return Ok(());
    };
    let Some(name) = argument::<String>(line, OPTION).filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    choose(name)?;
    let needs_cluster = FOR_WORKLOADS.contains(&noun) && inner.subcommand_name() != Some("init");
    match argument::<String>(line, "master").filter(|_| needs_cluster) {
        Some(master) => require(master).await,
        None => Ok(()),
    }
}

async fn dispatch(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Deploy(flags) => Box::pin(deploy::run(*flags)).await,
        Verb::Build(flags) => Box::pin(build::run(*flags)).await,
        Verb::Image(order) => image::run(order).await,
        Verb::Apply(flags) => apply::run(flags).await,
        Verb::Diff(flags) => apply::diff(flags).await,
        Verb::Export(flags) => export::run(flags).await,
        Verb::App(flags) => app::run(flags).await,
        Verb::Compose(flags) => compose::run(flags).await,
        Verb::Pod(verb) => app::pods::run(verb).await,
        Verb::Group(verb) => app::groups::run(verb).await,
        Verb::Deployment(order) => app::deployments::run(order).await,
        Verb::Job(flags) => job::run(flags).await,
        Verb::Slurm(flags) => meros_cli_slurm::run(flags).await,
        Verb::Usage(flags) => usage::run(flags).await,
        Verb::Task(verb) => task::run(verb).await,
        Verb::Container(verb) => container::run(verb).await,
        Verb::Service(order) => services::run(order).await,
        Verb::Network(order) => network::run(order).await,
        Verb::Route(order) => route::run(order).await,
        Verb::Domain(order) => domain::run(order).await,
        Verb::Certificate(order) => certificate::run(order).await,
        Verb::Acme(order) => acme::run(order).await,
        Verb::Gateway(order) => gateway::run(order).await,
        Verb::Agent(verb) => agent::run(verb).await,
        Verb::Master(order) => masters::run(order).await,
        Verb::Marathon(verb) => marathon::run(verb).await,
        Verb::Alert(order) => alert::run(order).await,
        Verb::Host(verb) => host::run(verb).await,
        Verb::JoinToken(flags) => join_token::run(flags).await,
        Verb::Upgrade(flags) => upgrade::run(flags).await,
        Verb::Maintenance(order) => maintenance::run(order).await,
        Verb::Why(flags) => why::run(flags).await,
        Verb::Role(order) => roles::run(order).await,
        Verb::Quota(order) => quota::run(order).await,
        Verb::Weight(order) => weights::run(order).await,
        Verb::Priority(order) => priorities::run(order).await,
        Verb::Secret(order) => secret::run_secret(order).await,
        Verb::Config(order) => secret::run_config(order).await,
        Verb::Volume(order) => volume::run(order).await,
        Verb::Backup(order) => backup::run(order).await,
        Verb::Namespace(order) => namespace::run(order).await,
        Verb::Framework(order) => frameworks::run(order).await,
        Verb::Identity(order) => identity::run(order).await,
        Verb::Token(order) => token::run(order).await,
        Verb::Auth(order) => auth::run(order).await,
        Verb::Plugin(order) => plugin::run(order).await,
        Verb::Version(flags) => version::run(flags).await,
        Verb::Status(flags) => status::run(flags).await,
        Verb::Logs(flags) => logs::run(flags).await,
        Verb::Attach(flags) => exec::attach(flags).await,
        Verb::Exec(flags) => exec::run(flags).await,
        Verb::Cp(flags) => cp::run(flags).await,
        Verb::PortForward(flags) => port_forward::run(flags).await,
        Verb::Proxy(flags) => Box::pin(proxy::run(flags)).await,
        Verb::Top(flags) => top::run(flags).await,
        Verb::Events(flags) => events::run(flags).await,
        Verb::Debug(order) => debug::run(order).await,
    }
}
