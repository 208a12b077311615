//! `--network`, `--network-add` and `--network-rm`.

use meros_api::workload;
use meros_cli_shared::failure::Failure;
use meros_draft::networks::names;
use meros_draft::{Draft, Mistake};
use meros_objects::kinds::network::check_joinable;
use meros_proto::docker_values::fields;
use meros_proto::labels::DNS_ALIASES;

/// Not networks, but ways to run without a named one.
const MODES: [&str; 3] = ["bridge", "host", "none"];

/// The networks that one option joins, and further names of the app.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    names: Vec<String>,
    aliases: Vec<String>,
}

/// Parses `NAME,NAME` or `name=NAME,alias=ALIAS`.
pub(crate) fn network(text: &str) -> Result<Network, String> {
    let (mut names, mut aliases) = (Vec::new(), Vec::new());
    for field in fields(text)? {
        match field.split_once('=').unwrap_or(("name", &field)) {
            ("name", value) => names.push(check_joinable(value).map(|()| value.to_owned())?),
            ("alias", "") => return Err("an alias is empty".to_owned()),
            ("alias", value) => aliases.push(value.to_owned()),
            (key, _) => return Err(format!("{key} isn't supported: use name and alias")),
        }
    }
    if names.is_empty() {
        return Err("name=NETWORK is missing".to_owned());
    }
    Ok(Network { names, aliases })
}

fn names_in(given: &[Network]) -> impl Iterator<Item = &str> {
    given.iter().flat_map(|it| &it.names).map(String::as_str)
}

/// The names among `given` that the cluster or an agent has to have.
pub(crate) fn needed(given: &[Network]) -> Vec<&str> {
    names_in(given).filter(|it| !MODES.contains(it)).collect()
}

/// Chooses the networks of a new app.
pub(crate) fn set(draft: &mut Draft, given: &[Network]) -> Result<(), Failure> {
    match (names_in(given).next(), draft.has_image()) {
        // Without these fields Marathon would take a port for the app, which it didn't ask for.
        (Some("host"), _) => draft.edit("--publish").port_definitions.clear(),
        (_, true) => draft.edit("IMAGE").container.port_mappings.clear(),
        (Some(_), false) => {
            return Err(Failure::new(
                "--network needs an image: commands use their agent's network",
            ));
        }
        (None, false) => return Ok(()),
    }
    join(draft, Vec::new(), given, "--network")
}

/// An app that joins its first network leaves the bridge, and one that leaves its last is on the bridge.
pub(crate) fn change(
    draft: &mut Draft,
    removed: &[String],
    added: &[Network],
) -> Result<(), Failure> {
    let option = match (added, removed) {
        ([], []) => return Ok(()),
        ([], _) => "--network-rm",
        _ => "--network-add",
    };
    if draft.has_host_network() || names_in(added).any(|it| it == "host") {
        return Err(Failure::new(format!("{option}: ports differ in the host's network")).hint(
            "change `networks` and the ports in a file, with `meros app export` and `apply`",
        ));
    }
    let was_cut_off = draft.remove_parameters("network", |it| it == "none", option);
    let before = match Vec::from_iter(names(&draft.networks)) {
        _ if was_cut_off => vec!["none"],
        all if all.is_empty() => vec!["bridge"],
        all => all,
    };
    if let Some(other) = removed.iter().find(|name| !before.contains(&name.as_str())) {
        return Err(Mistake::absent(&format!("--network-rm {other}")).into());
    }
    if was_cut_off && removed.is_empty() && names_in(added).any(|it| it != "none") {
        return Err(alone("none", option).hint("add --network-rm none"));
    }
    let stays = |it: &&workload::Network| {
        it.name.text().is_some_and(|name| removed.iter().all(|it| it != name))
    };
    let kept = draft.networks.iter().filter(stays).cloned().collect();
    join(draft, kept, added, option)
}

/// Refuses published ports without a network.
pub(crate) fn check_ports(draft: &Draft) -> Result<(), Failure> {
    let is_cut_off = draft.parameters("network").iter().any(|name| name == "none");
    match is_cut_off && !draft.container.port_mappings.is_empty() {
        true => Err(Failure::new("the network none has no ports to publish")),
        false => Ok(()),
    }
}

fn alone(mode: &str, option: &str) -> Failure {
    Failure::new(format!("{option}: {mode} can't be combined with another network"))
}

/// `all` are the entries of `networks` that stay.
fn join(
    draft: &mut Draft,
    mut all: Vec<workload::Network>,
    given: &[Network],
    option: &str,
) -> Result<(), Failure> {
    let mode = names_in(given).find(|it| MODES.contains(it));
    if let Some(mode) = mode.filter(|_| all.len() + names_in(given).count() > 1) {
        return Err(all.first().iter().fold(alone(mode, option), |failure, kept| {
            failure.hint(format!("add --network-rm {}", kept.name))
        }));
    }
    for name in needed(given) {
        if all.iter().all(|it| *it.name != name) {
            all.push(workload::Network::named(name));
        }
    }
    if all.is_empty() {
        all.push(workload::Network::of_mode(if mode == Some("host") {
            "host"
        } else {
            "container/bridge"
        }));
    }
    let keeps_aliases = all.len() > 1;
    draft.edit(option).networks.set(all);
    if mode == Some("none") {
        draft.set_parameter("network", "none", option)?;
    }
    if given.iter().any(|it| !it.aliases.is_empty()) {
        let before = draft.labels.of(DNS_ALIASES).unwrap_or_default().split_terminator(',');
        let mut aliases = Vec::from_iter(before.filter(|_| keeps_aliases).map(str::to_owned));
        for alias in given.iter().flat_map(|it| &it.aliases) {
            if !aliases.contains(alias) {
                aliases.push(alias.clone());
            }
        }
        draft.set_label(DNS_ALIASES, Some(&aliases.join(",")), option);
    }
    Ok(())
}
