//! The parts of nft scripts, and the commands for differences of the table's content.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};

use crate::cluster::TABLE;
use crate::cluster::ledger::Difference;
use crate::tools::digest;

/// The address that opened a connection.
pub(super) const SOURCE: &str = "ct original ip saddr";
/// The address that it leads to after NAT.
pub(super) const TARGET: &str = "ct reply ip saddr";
/// What a connection really leads to. nft knows the port's type only after a test of the protocol.
pub(super) const DESTINATION: &str = "ct reply ip saddr . ct protocol . ct reply proto-src";

const NAME_DIGITS: usize = 24;

/// The key of an entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// The value is its type.
    Set(String),
    /// The value has a rule on each line.
    Chain(String),
    /// A set or map, and a key. The value is empty in a set.
    Element(String, String),
}

pub(super) type Entry = (Item, String);

pub(super) fn element(set: &str, key: impl Display, value: impl Display) -> Entry {
    (Item::Element(set.to_owned(), key.to_string()), value.to_string())
}

/// For a set or a chain. Users' names could be too long, or mean something to nft.
pub(super) fn name_of(kind: &str, owner: &impl Debug) -> String {
    format!("{kind}_{}", digest(&format!("{owner:?}"), NAME_DIGITS))
}

/// There must be at least one.
pub(super) fn listed(values: impl IntoIterator<Item = impl Display>) -> String {
    format!("{{ {} }}", Vec::from_iter(values.into_iter().map(|it| it.to_string())).join(", "))
}

/// Nothing is referred to before it is added, or deleted while something refers to it.
pub(super) fn commands(differences: &[Difference<Item, String>]) -> String {
    let [mut sets, mut chains, mut rules, mut old_chains] = [const { String::new() }; 4];
    let mut old_sets = BTreeSet::new();
    // One command for each set, which nft reads much faster than one for each element.
    let [mut deleted, mut added] = [const { BTreeMap::<&str, Vec<String>>::new() }; 2];
    for Difference { key, before, after } in differences.iter().filter(|it| it.before != it.after) {
        match (key, after) {
            (Item::Set(name), Some(kind)) => {
                sets += &format!("add set {TABLE} {name} {{ type {kind}; }}\n");
            }
            (Item::Set(name), None) => _ = old_sets.insert(name),
            (Item::Chain(name), Some(lines)) => {
                let verb = if before.is_some() { "flush" } else { "add" };
                chains += &format!("{verb} chain {TABLE} {name}\n");
                rules.extend(lines.lines().map(|it| format!("add rule {TABLE} {name} {it}\n")));
            }
            (Item::Chain(name), None) => {
                chains += &format!("flush chain {TABLE} {name}\n");
                old_chains += &format!("delete chain {TABLE} {name}\n");
            }
            (Item::Element(set, _), _) if old_sets.contains(set) => {}
            (Item::Element(set, key), _) => {
                if before.is_some() {
                    deleted.entry(set).or_default().push(key.clone());
                }
                if let Some(value) = after {
                    let colon = if value.is_empty() { "" } else { " : " };
                    added.entry(set).or_default().push(format!("{key}{colon}{value}"));
                }
            }
        }
    }
    let mut script = sets + &chains + &rules;
    for (verb, lists) in [("delete", deleted), ("add", added)] {
        let command = |(set, list)| format!("{verb} element {TABLE} {set} {}\n", listed(list));
        script.extend(lists.into_iter().map(command));
    }
    script += &old_chains;
    script.extend(old_sets.iter().map(|name| format!("delete set {TABLE} {name}\n")));
    script
}
