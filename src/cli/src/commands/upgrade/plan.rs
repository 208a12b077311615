//! Decides which roles are restarted in which order, and what an operator has to do. It sends no request.

use std::collections::BTreeSet;

use meros_api::upgrades::{CURRENT, DOWN, Installation, Program};
use meros_cli_shared::failure::Failure;
use meros_proto::versions::{MEROS_VERSION, numbers_of};

use super::hosts::{Host, ManualHost};

/// The restart of one role.
pub(super) struct Step<'a> {
    pub(super) host: &'a Host,
    pub(super) role: &'a str,
    /// Whether it has no process, or its latest restart has failed.
    is_broken: bool,
}

impl Step<'_> {
    /// Whether the masters may not be whole before this step.
    pub(super) fn starts_master(&self) -> bool {
        self.is_broken && self.role == "master"
    }
}

/// The program that all `hosts` will run: that of their package, or else the installed one. `None` without hosts.
pub(super) fn program_of(hosts: &[Host], has_package: bool) -> Result<Option<&Program>, Failure> {
    let mut first: Option<(&Host, &Program)> = None;
    for host in hosts {
        let Installation { program, package, .. } = &host.installation;
        let program =
            if has_package { package.as_ref().map(|it| &it.program) } else { program.as_ref() };
        let hint = "--package FILE installs the same on all hosts";
        let broken =
            || Failure::new(format!("{}: its program doesn't run", host.name())).hint(hint);
        let program = program.ok_or_else(broken)?;
        let (other, expected) = *first.get_or_insert((host, program));
        if program != expected {
            let (one, another) = (&expected.release, &program.release);
            let what = format!(
                "{} has release {one} installed, and {} has {another}",
                other.name(),
                host.name()
            );
            return Err(Failure::new(what).hint(hint));
        }
    }
    Ok(first.map(|(_, program)| program))
}

/// The hosts that have got a package which only others have installed. Two builds may have the same release.
pub(super) fn left_behind(hosts: &[Host]) -> impl Iterator<Item = &Host> {
    let packages =
        hosts.iter().filter_map(|host| Some((host, host.installation.package.as_ref()?)));
    let (installed, staged): (Vec<_>, Vec<_>) =
        packages.partition(|(_, package)| package.installed);
    let digests = BTreeSet::from_iter(installed.into_iter().map(|(_, package)| &package.sha256));
    staged
        .into_iter()
        .filter(move |(_, package)| digests.contains(&package.sha256))
        .map(|(host, _)| host)
}

/// Masters come first and the leader last of them, then agents, frameworks and gateways. Going back is the reverse,
/// but the agents of servers stay last, because they restart their masters.
pub(super) fn steps<'a>(hosts: &'a [Host], release: &str, has_package: bool) -> Vec<Step<'a>> {
    let goes_back = hosts.iter().any(|it| numbers_of(&it.release) > numbers_of(release));
    let mut steps = Vec::new();
    for host in hosts {
        let roles = host.installation.roles.iter();
        let left = roles.filter(|it| !is_done(&host.installation, &it.role, has_package));
        steps.extend(left.map(|it| Step {
            host,
            role: &it.role,
            is_broken: it.state == DOWN || it.failure.is_some(),
        }));
    }
    steps.sort_by_key(|step| {
        let rank = match (step.role, goes_back) {
            ("master", false) => 0,
            ("agent", false) => 1,
            ("marathon", false) | ("gateway", true) => 2,
            ("batch", _) => 3,
            ("agent", true) if step.host.is_server() => 7,
            ("agent", true) => 5,
            ("master", true) => 6,
            _ => 4,
        };
        // Nothing can be checked without a master, and a role that has failed must not fail on a second host.
        (!step.starts_master(), rank, !step.is_broken, step.host.leads)
    });
    steps
}

pub(super) fn is_done(installation: &Installation, role: &str, has_package: bool) -> bool {
    let is_installed = !has_package || installation.package.as_ref().is_some_and(|it| it.installed);
    let mut roles = installation.roles.iter();
    is_installed && roles.any(|it| it.role == role && it.state == CURRENT && it.failure.is_none())
}

/// Names the command for each of `hosts`: servers first, and the leader last of them. `package` is a file's name.
pub(super) fn instructions(mut hosts: Vec<&ManualHost>, package: Option<&str>) -> Failure {
    hosts.sort_by_key(|host| host.master.as_ref().map_or(2, |it| u8::from(it.leads())));
    let line = |host: &&ManualHost| {
        let command = match package.map(quoted) {
            _ if host.is_set_up_by_hand => {
                "it was set up by hand: install the release, and restart its roles".to_owned()
            }
            None => "sudo meros upgrade-host".to_owned(),
            Some(file) => format!("sudo meros upgrade-host --package {file}"),
        };
        let releases = Vec::from_iter(host.releases.iter().map(String::as_str)).join(", ");
        format!("\n  {} ({releases}): {command}", host.name)
    };
    let first = match package {
        Some(name) => format!("Copy {name} to each"),
        None => "Install the release on each".to_owned(),
    };
    Failure::new(format!(
        "these hosts have no agent that can upgrade them. {first}, and run these commands one after the other:{}",
        String::from_iter(hosts.iter().map(line))
    ))
    .hint("then repeat this command, which does the rest and checks all hosts. `meros init --no-tasks` gives a server an agent")
}

/// The release that hosts are compared with. This program's stands in while no host has named one.
pub(super) fn release_of(program: Option<&Program>) -> &str {
    program.map_or(MEROS_VERSION, |it| &it.release)
}

/// A file in the working directory, for a shell.
fn quoted(name: &str) -> String {
    match name.chars().all(|it| it.is_ascii_alphanumeric() || "._+-".contains(it)) {
        true => format!("./{name}"),
        false => format!("'./{}'", name.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use meros_api::upgrades::{OUTDATED, RoleProcess};
    use meros_cli_shared::cluster::agents::Agent;

    use super::*;

    /// `roles` are outdated, unless they end in `+` for current or `-` for down.
    fn host(name: &str, roles: &str) -> Host {
        let process = |role: &str| {
            let state = [("+", CURRENT), ("-", DOWN)].into_iter().find(|it| role.ends_with(it.0));
            let role = role.trim_end_matches(['+', '-']).to_owned();
            RoleProcess { role, state: state.map_or(OUTDATED, |it| it.1).to_owned(), failure: None }
        };
        let mut agent = Agent::default();
        agent.hostname = name.to_owned();
        let roles = roles.split(' ').map(process).collect();
        let installation = Installation { roles, ..Installation::default() };
        Host { agent, release: "0.9.0".to_owned(), leads: name == "leader", installation }
    }

    #[track_caller]
    fn check(hosts: &[Host], release: &str, expected: &str) {
        let all = steps(hosts, release, false);
        let names = Vec::from_iter(all.iter().map(|it| format!("{}@{}", it.role, it.host.name())));
        assert_eq!(names.join(" "), expected);
    }

    #[test]
    fn going_back_reverses_the_order_but_keeps_the_agents_of_servers_for_last() {
        let hosts = [
            host("leader", "master agent marathon+"),
            host("b", "master agent marathon batch gateway"),
            host("c", "agent"),
        ];
        let up = "master@b master@leader agent@b agent@c agent@leader marathon@b batch@b gateway@b";
        check(&hosts, "0.10.0", up);
        let back =
            "gateway@b batch@b marathon@b agent@c master@b master@leader agent@b agent@leader";
        check(&hosts, "0.8.1", back);
    }

    #[test]
    fn a_role_that_is_down_comes_before_its_peers_and_a_master_before_all() {
        let hosts = [host("a", "master agent+ batch"), host("b", "master- agent+ batch-")];
        check(&hosts, "0.8.0", "master@b batch@b batch@a master@a");
    }
}
