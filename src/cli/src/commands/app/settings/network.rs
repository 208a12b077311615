//! `--network`, `--network-add` and `--network-rm`. A container is in one network.

use meros_draft::json::text;
use meros_draft::{Draft, Mistake};
use meros_proto::docker_values::fields;
use meros_proto::labels::DNS_ALIASES;
use serde_json::{Value, json};

use crate::failure::Failure;

/// A network to join, and further names of the app.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    name: String,
    aliases: Vec<String>,
}

/// Parses `NAME` or `name=NAME,alias=ALIAS`.
pub(crate) fn network(text: &str) -> Result<Network, String> {
    let (mut name, mut aliases) = (None, Vec::new());
    for field in fields(text)? {
        match field.split_once('=').unwrap_or(("name", &field)) {
            ("name", value) => name = Some(value.to_owned()),
            ("alias", value) => aliases.push(value.to_owned()),
            (key, _) => return Err(format!("{key} isn't supported: use name and alias")),
        }
    }
    Ok(Network { name: name.ok_or("name=NETWORK is missing")?, aliases })
}

/// Chooses the network of a new app.
pub(crate) fn set(draft: &mut Draft, given: &[Network]) -> Result<(), Failure> {
    let network = only(given, "--network")?;
    match (network.map(|it| &*it.name), draft.has_image()) {
        // Without these fields Marathon would take a port for the app, which it didn't ask for.
        (Some("host"), _) => draft.set("portDefinitions", json!([]), "--publish"),
        (_, true) => draft.edit("container", "IMAGE")["portMappings"] = json!([]),
        (Some(_), false) => {
            return Err(Failure::new(
                "--network needs an image: commands use their agent's network",
            ));
        }
        (None, false) => return Ok(()),
    }
    join(draft, network, "--network")
}

/// Moves an app to another network. One that leaves its network and joins none is on the bridge.
pub(crate) fn change(
    draft: &mut Draft,
    removed: &[String],
    added: &[Network],
) -> Result<(), Failure> {
    let network = only(added, "--network-add")?;
    let option = match (network, removed) {
        (None, []) => return Ok(()),
        (None, _) => "--network-rm",
        (Some(_), _) => "--network-add",
    };
    if draft.has_host_network() || network.is_some_and(|it| it.name == "host") {
        return Err(Failure::new(format!("{option}: ports differ in the host's network")).hint(
            "change `networks` and the ports in a file, with `meros app export` and `apply`",
        ));
    }
    let was_cut_off = draft.remove_parameters("network", |it| it == "none", option);
    let before = match text(&draft.get("networks")[0]["name"]) {
        _ if was_cut_off => "none",
        "" => "bridge",
        name => name,
    };
    if let Some(other) = removed.iter().find(|name| *name != before) {
        return Err(Mistake::absent(&format!("--network-rm {other}")).into());
    }
    if removed.is_empty() && before != "bridge" && network.is_some_and(|it| it.name != before) {
        return Err(Failure::new(format!("{option}: a container is in one network"))
            .hint(format!("add --network-rm {before}")));
    }
    join(draft, network, option)
}

/// Refuses published ports without a network.
pub(crate) fn check_ports(draft: &Draft) -> Result<(), Failure> {
    let container = draft.get("container");
    let mut parameters = meros_draft::json::items(&container["docker"]["parameters"]);
    let is_cut_off = parameters.any(|it| it["key"] == "network" && it["value"] == "none");
    match is_cut_off && container["portMappings"][0].is_object() {
        true => Err(Failure::new("the network none has no ports to publish")),
        false => Ok(()),
    }
}

fn only<'a>(given: &'a [Network], option: &str) -> Result<Option<&'a Network>, Failure> {
    match given {
        [] | [_] => Ok(given.first()),
        _ => Err(Failure::new(format!("{option}: a container is in one network")).hint(
            "apps in different networks reach each other by their names and published ports",
        )),
    }
}

fn join(draft: &mut Draft, network: Option<&Network>, option: &str) -> Result<(), Failure> {
    let name = network.map_or("bridge", |it| &it.name);
    let entry: Value = match name {
        "host" => json!({ "mode": "host" }),
        "bridge" | "none" => json!({ "mode": "container/bridge" }),
        name => json!({ "mode": "container", "name": name }),
    };
    draft.set("networks", vec![entry], option);
    if name == "none" {
        draft.set_parameter("network", name, option)?;
    }
    if let Some(Network { aliases, .. }) = network.filter(|it| !it.aliases.is_empty()) {
        draft.set_label(DNS_ALIASES, Some(&aliases.join(",")), option);
    }
    Ok(())
}
