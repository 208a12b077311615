//! `meros doctor`: checks this host, and says what won't work and how to fix it.
//!
//! It judges for the user who runs it, and needs no cluster. `containers` asks the probes of the agent's start.

mod clock;
mod cluster_network;
mod cni;
mod containers;
mod firewalls;
mod network;
mod ports;

use std::process::{Command, ExitCode};

use meros_cli::{EXIT_FAILED, fail, outln};

use crate::setup::Ports;
pub(crate) use firewalls::advice as firewall_advice;

const APPARMOR_PROFILE: &str = include_str!("../packaging/apparmor/meros");

/// Arguments of `meros doctor`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Also check that this TCP port is free
    #[arg(short, long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Vec<u16>,
    /// Also show the network problems that this master knows [default: this host's, after `init` or `join`]
    #[arg(long, value_name = "HOST:PORT")]
    master: Option<String>,
    /// Only print an AppArmor profile that lets this program create user namespaces
    #[arg(long, conflicts_with = "port")]
    apparmor_profile: bool,
    #[command(flatten)]
    cni: cni::Flags,
}

/// The result of a check. Warnings and problems have the cause and the remedy.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    Fine(String),
    /// Meros runs, with a limitation.
    Warning(String),
    /// A role, every image, or traffic in networks fails.
    Problem(String),
}

/// Prints a line for each finding, and fails if one is a problem.
pub(crate) fn run(flags: &Flags) -> ExitCode {
    if flags.apparmor_profile {
        return match std::env::current_exe() {
            Ok(program) => {
                outln!("{}", apparmor_profile(&program.to_string_lossy()).trim_end());
                ExitCode::SUCCESS
            }
            Err(error) => fail(EXIT_FAILED, format!("find this program's file: {error}")),
        };
    }
    let docker = containers::docker();
    let own = Ports::of_host();
    let checks = [
        ("cgroups", containers::cgroups()),
        ("namespaces", containers::namespaces(docker.is_usable)),
        ("docker", vec![docker.finding]),
        ("address", Vec::from_iter(crate::setup::lost_address().map(Finding::Problem))),
        ("nftables", network::nftables()),
        ("firewall", firewalls::check(&own)),
        ("networks", cluster_network::check(flags.master.as_deref())),
        ("ports", ports::check(&own, &flags.port)),
        ("cni", cni::check(&flags.cni)),
        ("clock", vec![clock::check()]),
    ];
    let mut problems = 0;
    for (topic, findings) in checks {
        for finding in findings {
            problems += usize::from(matches!(finding, Finding::Problem(_)));
            let (level, text) = match finding {
                Finding::Fine(text) => ("ok", text),
                Finding::Warning(text) => ("warning", text),
                Finding::Problem(text) => ("problem", text),
            };
            outln!("{level:<8} {topic:<11} {text}");
        }
    }
    match problems {
        0 => ExitCode::SUCCESS,
        1 => fail(EXIT_FAILED, "this host has a problem"),
        _ => fail(EXIT_FAILED, format!("this host has {problems} problems")),
    }
}

/// The package's profile, under another name and for another file.
fn apparmor_profile(program: &str) -> String {
    let escape = |it: char| r#""\*?[]{}^@"#.contains(it).then_some('\\').into_iter().chain([it]);
    let program = String::from_iter(program.chars().flat_map(escape));
    APPARMOR_PROFILE.replace(r#"meros "/usr/bin/meros""#, &format!(r#"meros-local "{program}""#))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// What a command prints, if it exists and succeeds.
fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).env("LC_ALL", "C").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_matches_only_this_program() {
        let profile = apparmor_profile("/home/a b/*/meros");
        assert!(profile.contains(r#"profile meros-local "/home/a b/\*/meros" flags"#), "{profile}");
    }
}
