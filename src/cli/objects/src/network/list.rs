//! `meros network list` and `show`.

use std::collections::BTreeMap;

use meros_api::networks::Networks;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::network::{DEFAULT_NETWORK, Network};
use meros_objects::{DEFAULT_NAMESPACE, Key, Object, Spec};
use serde_json::{Value, json};

use super::{OFF, Selection, hosts, split};

pub(super) async fn list(
    Selection { namespace, listing, quiet }: Selection,
) -> Result<(), Failure> {
    let master = &listing.cluster.master;
    let state: Networks = Api::master(master).get("/networks").await?;
    let namespaces = Objects::new(master, Namespace::KIND, None).all().await?;
    let outside = Credential::namespace().is_none().then_some(DEFAULT_NAMESPACE);
    let namespaces = outside.into_iter().chain(namespaces.iter().map(|it| &*it.key.name));
    let namespaces = namespaces.filter(|it| namespace.as_deref().is_none_or(|only| only == *it));
    let mut networks = Vec::from_iter(namespaces.map(built_in));
    networks.extend(Objects::new(master, Network::KIND, namespace).all().await?);
    networks.sort_by(|one, other| one.key.cmp(&other.key));
    let mut counts = BTreeMap::<&str, usize>::new();
    for name in state.members.iter().flatten().flat_map(|it| it.networks.iter()) {
        *counts.entry(name).or_default() += 1;
    }
    let count = |it: &Object| counts.get(&*full_name(it)).copied().unwrap_or(0);
    if listing.format.is_data() {
        listing
            .format
            .print(&networks.iter().map(|it| with_members(it, json!(count(it)))).collect());
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "NAMESPACE", "INTERNAL", "MEMBERS"]);
    for network in &networks {
        let Key { name, namespace, .. } = network.key.clone();
        table.row(vec![name, namespace, is_internal(network), count(network).to_string()]);
    }
    table.print_unless(quiet, &Api::master(master).none_of("networks"));
    if !state.enabled {
        errln!("warning: {OFF}");
    }
    Ok(())
}

pub(super) async fn show(name: &str, place: &Place, format: Format) -> Result<(), Failure> {
    let (master, (namespace, name)) = (&place.cluster.master, split(name, place.namespace()));
    if name == DEFAULT_NETWORK && namespace != DEFAULT_NAMESPACE {
        Objects::new(master, Namespace::KIND, None).get(namespace).await?;
    }
    let network = match name {
        DEFAULT_NETWORK => built_in(namespace),
        _ => Objects::new(master, Network::KIND, Some(namespace.to_owned())).get(name).await?,
    };
    let (state, name) =
        (Api::master(master).get::<Networks>("/networks").await?, full_name(&network));
    let members = state.members.iter().flatten().filter(|it| it.networks.contains(&name));
    if format.is_data() {
        format.print(&with_members(&network, json!(Vec::from_iter(members))));
        return Ok(());
    }
    facts::print([("name", name.clone()), ("internal", is_internal(&network))]);
    outln!();
    let hosts = hosts::names(&Api::master(master)).await;
    let mut table = Table::new(&["ADDRESS", "APP", "TASK", "AGENT", "HOST", "READY"]);
    for member in members {
        let cells = [&member.address, &member.app, &member.task, &member.agent].map(String::clone);
        let host = hosts.get(member.agent.as_str()).cloned().unwrap_or_default();
        table.row(cells.into_iter().chain([host, member.ready.to_string()]).collect());
    }
    table.print("no members");
    Ok(())
}

fn built_in(namespace: &str) -> Object {
    let key = Key::of::<Network>(namespace, DEFAULT_NETWORK);
    Object { key, spec: json!(Network::default()), ..Object::default() }
}

fn full_name(network: &Object) -> String {
    format!("{}/{}", network.key.namespace, network.key.name)
}

fn is_internal(network: &Object) -> String {
    network.spec["internal"].to_string()
}

fn with_members(network: &Object, members: Value) -> Value {
    let mut shown = json!(network);
    shown["members"] = members;
    shown
}
