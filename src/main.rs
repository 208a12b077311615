//! The `meros` command: all roles and the verbs of operators and users in one binary.
//!
//! Only arguments and wiring live here. A role's logic is in its room; a verb talks HTTP to the
//! roles. Exit codes: 0 done or stopped in order, 1 failed, 2 bad usage, 3 a role could not start.

#![warn(clippy::print_stdout, clippy::print_stderr, reason = "they panic on a closed pipe")]

mod access;
mod backup;
mod containerizers;
mod dev;
mod doctor;
mod exposure;
mod file_limit;
mod gateway;
mod log_file;
mod log_line;
mod mesos_flags;
#[cfg(test)]
mod released_commands;
mod role;
mod role_line;
mod serve;
mod setup;
mod signal;
mod telemetry;
mod variables;

use std::ffi::{OsStr, OsString};
use std::process::ExitCode;

use clap::{ArgMatches, Args as _, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use meros_cli::{EXIT_FAILED, carry_out, completion, context, errln, fail, grammar};
use meros_plugin_api::Plugins;
use meros_proto::versions::MEROS_VERSION;

use crate::exposure::Exposure;
use crate::role_line::OwnLine;

/// A master's threads free what others allocated: this one takes a tenth off the cost of a launch.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs your apps and jobs on a cluster of Linux hosts.
#[derive(Debug, Parser)]
#[command(name = "meros", version = MEROS_VERSION, propagate_version = true)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    globals: Globals,
}

#[derive(Debug, clap::Args)]
struct Globals {
    /// The cluster that the command goes to; see `meros context`. Roles ignore it
    #[arg(long, global = true, env = "MEROS_CONTEXT", value_name = "NAME", display_order = 900)]
    context: Option<String>,
    /// Act as the cluster's admin, with the file identity.pem of a master. Roles ignore it
    #[arg(long, global = true, env = "MEROS_IDENTITY", value_name = "FILE", display_order = 901)]
    identity: Option<std::path::PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run a whole cluster in one process, and deploy apps on it
    Dev(dev::Flags),
    /// Make this host the first server of a new, secure cluster
    Init(Box<setup::Init>),
    /// Make this host a server or an agent of a cluster
    Join(Box<setup::Join>),
    /// Take this host out of its cluster, and delete its data
    Leave(setup::Leave),
    /// Follow a changed address of this host. systemd runs it at each boot
    #[command(hide = true)]
    FollowAddress(setup::FollowAddress),
    /// Upgrade this host alone, if `meros upgrade` can't because it has no agent
    UpgradeHost(setup::UpgradeHost),
    /// Do one step of `meros upgrade` on this host. Its agent runs it
    #[command(hide = true, subcommand, name = meros_agent::upgrade_step::VERB)]
    UpgradeStep(setup::UpgradeStep),
    /// Run a master; list, change, back up or restore the masters
    Master(Box<MasterLine>),
    /// Run an agent on this host; list, show, label, drain or remove agents
    Agent(Box<AgentLine>),
    /// Run Marathon, which keeps apps up; show it, or import the apps of another one
    Marathon(Box<access::FrameworkLine<meros_marathon::Flags>>),
    /// Run the batch framework: jobs, also through the APIs of Chronos and Metronome
    Batch(Box<access::FrameworkLine<meros_batch::Flags>>),
    /// Run a gateway, which passes requests for domains to apps; list the gateways
    Gateway(Box<meros_gateway::Flags>),
    /// Check this host: what won't work, and how to fix it
    Doctor(doctor::Flags),
    /// List, save or choose the clusters that commands go to
    Context(context::Flags),
    /// Sign in to a cluster, and store a context for it
    Login(meros_cli::login::Flags),
    /// End your session, and remove the token from its context
    Logout,
    /// Print the script with which a shell completes commands and names
    #[command(alias = "completion")]
    Completions(completion::Flags),
    /// Write the manual pages of all commands
    Man {
        /// Where to write them, such as /usr/local/share/man/man1
        folder: std::path::PathBuf,
    },
    /// Answer HTTP requests with a line of text: what the examples run
    Serve(serve::Flags),
}

/// The verbs below `master` that need the master's code.
#[derive(Debug, Subcommand)]
enum MasterVerb {
    /// Back up the masters: apps, state of frameworks, agents, quota, weights, certificates
    Backup(backup::Backup),
    /// Create the key to which backups are encrypted, and print it once
    RecoveryKey(backup::NewKey),
    /// Create a new master from a backup
    Restore(backup::Restore),
    /// Make a stopped master continue alone, when the majority of masters is permanently lost
    Recover {
        #[command(flatten)]
        master: backup::Stopped,
        /// Don't ask for confirmation
        #[arg(long)]
        others_are_lost: bool,
    },
}

/// A master's command line.
#[derive(Debug, clap::Args)]
struct MasterLine {
    #[command(flatten)]
    flags: access::Guarded<meros_master::Flags, access::MasterFlags>,
    #[command(flatten)]
    vault: meros_vault::Flags,
    #[command(flatten)]
    programs: meros_plugin_host::Flags,
}

/// An agent's command line.
#[derive(Debug, clap::Args)]
struct AgentLine {
    #[command(flatten)]
    flags: access::Guarded<meros_agent::Flags, access::AgentFlags>,
    #[command(flatten)]
    docker: meros_docker::Flags,
    /// Adds the attribute `node.role`, for Swarm's constraints, and keeps the agent's id through any reboot. `meros init` and `join` set it
    #[arg(long, env = "MEROS_NODE_ROLE", value_name = "ROLE", value_parser = ["manager", "worker"])]
    node_role: Option<String>,
    #[command(flatten)]
    programs: meros_plugin_host::Flags,
}

fn main() -> ExitCode {
    // The launcher is a process of its own, small and without a runtime: it must not get further.
    let mut arguments = std::env::args_os().skip(1);
    let verb = arguments.next().unwrap_or_default();
    if verb == "launcher" {
        return meros_agent::launcher::main(arguments);
    }
    if verb == meros_jobs::Supervision::VERB {
        return meros_supervisor::main(arguments);
    }
    if verb == meros_agent::networks::FALLBACK_VERB {
        let outcome = meros_agent::networks::run_dns_fallback(arguments);
        return outcome.map_or_else(|it| fail(EXIT_FAILED, it.to_string()), |()| ExitCode::SUCCESS);
    }
    if let Err(why) = setup::enter_if_supervised() {
        return fail(EXIT_NOT_STARTED, why);
    }
    completion::answer_shell(command);
    let (program, words) = command_line();
    if let Some(line) = role_line::parse(&words) {
        return run_own_verb(line);
    }
    let is_slurm = words.first().is_some_and(|it| it == "slurm");
    if is_slurm && let Some(code) = meros_cli_slurm::run_in_job(&words[1..]) {
        return code;
    }
    let (meros, words) = grammar::spell_out(command_for(&words), words);
    if let Err(failure) = grammar::require_noun(&meros, &words) {
        return fail(EXIT_USAGE, failure);
    }
    let variable = |name: &str| std::env::var(name).ok();
    let line = match mesos_flags::translate(&meros, words, variable) {
        Ok(line) => line,
        Err(refusal) => return fail(EXIT_USAGE, refusal),
    };
    let parse = |command: Command| command.get_matches_from(program.iter().chain(&line.arguments));
    let matches = parse(meros.clone());
    if grammar::is_for_cluster(&matches) {
        return match context::apply(meros, matches, parse) {
            Ok(matches) => run_verb(&matches),
            Err(failure) => fail(EXIT_USAGE, failure),
        };
    }
    run_own_verb(OwnLine { grammar: meros, matches, notes: line.notes })
}

/// Runs a role, or a command for this host.
fn run_own_verb(OwnLine { grammar, matches, notes }: OwnLine) -> ExitCode {
    let warnings = match variables::check(&grammar, &matches, variables::environment()) {
        Ok(warnings) => warnings,
        Err(refusal) => return fail(EXIT_NOT_STARTED, refusal),
    };
    let notes = role::Notes { infos: notes, warnings };
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // A role lives long, and has no more use for them.
    drop((grammar, matches));
    match cli.verb {
        Verb::Dev(flags) => {
            notes.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
            dev::run(flags)
        }
        Verb::Init(flags) => carry_out(setup::init(*flags)),
        Verb::Join(flags) => carry_out(setup::join(*flags)),
        Verb::FollowAddress(flags) => carry_out(setup::follow_address(flags)),
        Verb::UpgradeHost(flags) => carry_out(setup::upgrade_host(flags)),
        Verb::UpgradeStep(step) => carry_out(setup::upgrade_step(step)),
        Verb::Leave(flags) => carry_out(setup::leave(flags)),
        Verb::Master(master) => {
            let MasterLine { mut flags, vault, programs } = *master;
            let exposure = flags.expose();
            let log = flags.log.open("master");
            let plugins = || flags.access.plugins();
            let run = async |mut config: meros_master::Config, plugins, shutdown, ready| {
                config.secret_resolvers.extend(vault.resolver()?);
                config.plugins_dir = programs.directory()?;
                exposure.admit()?;
                meros_master::run(config, plugins, shutdown, ready)
                    .await
                    .map_err(|it| it.to_string())
            };
            role::run(flags.role, log, &notes, plugins, run)
        }
        Verb::Agent(agent) => {
            let AgentLine { mut flags, mut docker, node_role, programs } = *agent;
            let exposure = flags.expose();
            docker.registries = flags.role.containers.image_settings();
            let credentials =
                flags.role.containers.read_credentials(docker.docker_config.as_deref());
            let log = flags.log.open("agent");
            let named = flags.role.containerizers.clone();
            let plugins = || {
                credentials?;
                let container_runtimes = containerizers::factories(named.as_deref(), &docker)?;
                Ok(Plugins { container_runtimes, ..flags.access.plugins()? })
            };
            let run = async |mut config: meros_agent::Config, plugins, shutdown, ready| {
                config.plugins_dir = programs.directory()?;
                exposure.admit()?;
                role::agent(config, node_role, plugins, shutdown, ready).await
            };
            role::run(flags.role, log, &notes, plugins, run)
        }
        Verb::Marathon(line) => {
            let has_passwords = line.has_passwords();
            let (mut flags, programs, plugins) = line.split();
            let exposure =
                Exposure::of_framework(&mut flags.service, &flags.work_dir, has_passwords);
            let run = async |mut config: meros_marathon::Config, plugins, shutdown, ready| {
                config.service.plugins_dir = programs.directory()?;
                exposure.admit()?;
                meros_marathon::run(config, plugins, shutdown, ready)
                    .await
                    .map_err(|it| it.to_string())
            };
            role::run(flags, Ok(None), &notes, plugins, run)
        }
        Verb::Batch(line) => {
            let has_passwords = line.has_passwords();
            let (mut flags, programs, plugins) = line.split();
            let exposure =
                Exposure::of_framework(&mut flags.service, &flags.work_dir, has_passwords);
            let run = async |mut config: meros_batch::Config, plugins, shutdown, ready| {
                config.service.plugins_dir = programs.directory()?;
                exposure.admit()?;
                meros_batch::run(config, plugins, shutdown, ready)
                    .await
                    .map_err(|it| it.to_string())
            };
            role::run(flags, Ok(None), &notes, plugins, run)
        }
        Verb::Gateway(flags) => {
            role::run(*flags, Ok(None), &notes, || Ok(Plugins::default()), gateway::run)
        }
        Verb::Doctor(flags) => doctor::run(&flags),
        Verb::Context(flags) => context::run(flags),
        Verb::Login(flags) => carry_out(meros_cli::login::log_in(flags, cli.globals.context)),
        Verb::Logout => carry_out(meros_cli::login::log_out(cli.globals.context)),
        Verb::Completions(flags) => carry_out(async { completion::print_script(&flags) }),
        Verb::Man { folder } => match std::fs::create_dir_all(&folder)
            .and_then(|()| clap_mangen::generate_to(command(), &folder))
        {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => fail(EXIT_FAILED, format!("{}: {error}", folder.display())),
        },
        Verb::Serve(flags) => serve::run(flags),
    }
}

/// The program's name and the words after it. A link with the name of one of Slurm's commands stands for that.
fn command_line() -> (Option<OsString>, Vec<OsString>) {
    let mut words = std::env::args_os();
    let program = words.next();
    let name = program.as_ref().and_then(|it| std::path::Path::new(it).file_name());
    match name.filter(|name| is_slurm_command(name)) {
        Some(name) => (
            Some("meros".into()),
            ["slurm".into(), name.to_owned()].into_iter().chain(words).collect(),
        ),
        None => (program, words.collect()),
    }
}

fn is_slurm_command(word: &OsStr) -> bool {
    meros_cli_slurm::COMMANDS.iter().any(|it| word == *it)
}

/// All commands: those of this binary, and those for a running cluster.
fn command() -> Command {
    with_master_verbs(grammar::assemble(Cli::command()))
}

/// As much of [`command`] as these words need.
fn command_for(words: &[OsString]) -> Command {
    let bare = Command::new("meros").version(MEROS_VERSION).propagate_version(true);
    let bare = Globals::augment_args(bare);
    let name = grammar::first_command(&bare, words);
    if grammar::has_all_of(&name) {
        grammar::assemble_one(bare, &name)
    } else if Verb::has_subcommand(&name) {
        with_master_verbs(grammar::assemble_one(Cli::command(), &name))
    } else {
        command()
    }
}

fn with_master_verbs(root: Command) -> Command {
    let own = MasterVerb::augment_subcommands(Command::new("master"));
    root.mut_subcommand("master", |master| master.subcommands(own.get_subcommands().cloned()))
}

/// Runs a command for a running cluster.
fn run_verb(line: &ArgMatches) -> ExitCode {
    let is_own =
        |master: &&ArgMatches| master.subcommand_name().is_some_and(MasterVerb::has_subcommand);
    let Some(master) =
        line.subcommand().filter(|it| it.0 == "master").map(|it| it.1).filter(is_own)
    else {
        return meros_cli::run(line);
    };
    match MasterVerb::from_arg_matches(master).unwrap_or_else(|error| error.exit()) {
        MasterVerb::Backup(flags) => carry_out(backup::backup(flags)),
        MasterVerb::RecoveryKey(flags) => carry_out(backup::new_recovery_key(flags)),
        MasterVerb::Restore(flags) => carry_out(async { backup::restore(&flags) }),
        MasterVerb::Recover { master, others_are_lost } => {
            carry_out(async { backup::recover(&master, others_are_lost) })
        }
    }
}

/// The command line can't be used, as clap says it.
const EXIT_USAGE: u8 = 2;
/// The role could not start: a flag, a port, a folder.
const EXIT_NOT_STARTED: u8 = 3;
