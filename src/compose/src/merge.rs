//! Combines a file with an earlier one, or a service with the one that it extends.

use std::collections::BTreeMap;

use crate::node::{Content, Merge, Node};
use crate::report::Checked;

/// Keys of a service that have a list of `NAME=VALUE` or a mapping.
const PAIRS: [&str; 7] =
    ["environment", "labels", "annotations", "sysctls", "storage_opt", "depends_on", "networks"];
/// Keys that have one value or a list.
const LISTS: [&str; 6] = ["dns", "dns_search", "dns_opt", "tmpfs", "env_file", "label_file"];

/// Gives keys with two forms the one that can be merged.
pub(crate) fn normalise(service: &mut Node) -> Checked {
    for (key, value) in service.entries_mut() {
        match (key.as_str(), &value.content) {
            ("deploy", _) => value.get_mut("labels").map_or(Ok(()), to_mapping)?,
            ("build", Content::Text(_)) => {
                value.content = Content::Map(vec![("context".to_owned(), value.clone())]);
            }
            ("build", _) => {
                let mut pairs = value.entries_mut().filter(|it| it.0 == "args" || it.0 == "labels");
                pairs.try_for_each(|(_, node)| to_mapping(node))?;
            }
            ("extra_hosts", Content::Map(hosts)) => value.content = host_list(hosts)?,
            (key, _) if PAIRS.contains(&key) => to_mapping(value)?,
            (key, Content::Text(_)) if LISTS.contains(&key) => {
                value.content = Content::List(vec![value.clone()]);
            }
            _ => {}
        }
    }
    Ok(())
}

fn to_mapping(node: &mut Node) -> Checked {
    let Content::List(items) = &node.content else { return Ok(()) };
    let mut entries = BTreeMap::new();
    for item in items {
        let text = item
            .text()
            .map_err(|_| item.message("expecting NAME=VALUE; quote it if it has ': '"))?;
        let (name, content) = match text.split_once('=') {
            Some((name, value)) => (name, Content::Text(value.to_owned())),
            None => (text, Content::Null),
        };
        entries.insert(name.to_owned(), item.with(content));
    }
    node.content = Content::Map(entries.into_iter().collect());
    Ok(())
}

fn host_list(hosts: &[(String, Node)]) -> Checked<Content> {
    let mut items = Vec::new();
    for (name, value) in hosts {
        let addresses = match &value.content {
            Content::List(addresses) => addresses,
            _ => std::slice::from_ref(value),
        };
        for address in addresses {
            items.push(address.with(Content::Text(format!("{name}={}", address.text()?))));
        }
    }
    Ok(Content::List(items))
}

/// Merges a whole file into `base`.
pub(crate) fn project(base: &mut Node, later: Node) {
    merge(base, later, &[]);
}

/// Merges a service into the one that it extends.
pub(crate) fn service(base: &mut Node, later: Node) {
    merge(base, later, &["services", ""]);
}

/// Mappings are combined and lists appended. Of two mounts with one target, the mapping to apps takes the later.
fn merge(base: &mut Node, later: Node, path: &[&str]) {
    let in_service = match path {
        ["services", _, rest @ ..] => rest,
        _ => &[],
    };
    let has_other_driver = || {
        let driver = |node: &Node| node.text_at("driver").ok().flatten().map(str::to_owned);
        driver(base).zip(driver(&later)).is_some_and(|(before, after)| before != after)
    };
    let replaces = match in_service {
        ["command" | "entrypoint"] | ["healthcheck", "test"] | ["environment" | "ulimits", _] => {
            true
        }
        ["logging"] => has_other_driver(),
        _ => later.merge == Merge::Replace,
    };
    if replaces || base.is_null() || base.merge == Merge::Remove {
        *base = later;
        return;
    }
    let place = later.with(Content::Null);
    match (&mut base.content, later.content) {
        (_, Content::Null) => {}
        (Content::List(items), Content::List(more)) => items.extend(more),
        (Content::Map(entries), Content::Map(more)) => {
            for (key, value) in more {
                match entries.iter().position(|(other, _)| *other == key) {
                    Some(index) if value.merge != Merge::Remove => {
                        merge(&mut entries[index].1, value, &[path, &[key.as_str()]].concat());
                    }
                    // A `!reset` stays for the service that this one may extend.
                    Some(index) => entries[index].1 = value,
                    None => entries.push((key, value)),
                }
            }
        }
        (_, content) => *base = Node { content, ..place },
    }
}

/// Removes what is tagged with `!reset`.
pub(crate) fn remove_reset(node: &mut Node) {
    match &mut node.content {
        Content::List(items) => items.retain(|item| item.merge != Merge::Remove),
        Content::Map(entries) => entries.retain(|(_, value)| value.merge != Merge::Remove),
        _ => {}
    }
    node.entries_mut().for_each(|(_, value)| remove_reset(value));
}
