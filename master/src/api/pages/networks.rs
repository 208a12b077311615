//! The cluster's networks with their members, and the rules between them.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use meros_objects::Spec;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_proto::networks::Member;
use meros_web::{Page, cells, show};

use super::context::Context;
use super::{live, objects};
use crate::api::networks;

pub(super) fn list(cx: &Context) -> Page {
    let page = Page::section("Networks").follows(live::OF_ALL);
    let Ok(picture) = cx.wait(networks::seen_by(&cx.api, &cx.request.caller, false)) else {
        return page.with(html! { p.notice { "The leader hasn't read the networks yet." } });
    };
    let stored = objects::visible(cx, Network::KIND.name);
    let mut all = BTreeMap::<(&str, &str), Vec<&Member>>::new();
    all.extend(stored.iter().map(|it| ((&*it.key.namespace, &*it.key.name), Vec::new())));
    for (_, member) in picture.members.iter().filter(|it| cx.scope.includes(&it.1.namespace)) {
        for network in &member.networks {
            let key = network.split_once('/').unwrap_or((&member.namespace, network));
            all.entry(key).or_default().push(member);
        }
    }
    all.retain(|(namespace, name), members| {
        let texts = [*namespace, name].into_iter().chain(members.iter().map(|it| &*it.app));
        cx.search.is_empty() || cx.search.matches("", &Vec::from_iter(texts))
    });
    let none = match picture.pools.is_empty() {
        true => "This cluster has no networks.",
        false => "No task has joined a network.",
    };
    let table = cx.table("Networks", &["Network", "Namespace", "Members", "Their names", "Tasks"]);
    let table = table.without_heading().searchable(&[]).or(none).rows(
        all,
        |((namespace, name), members)| {
            let owners =
                BTreeSet::from_iter(members.iter().map(|it| &*it.app).filter(|it| !it.is_empty()));
            let names = BTreeSet::from_iter(members.iter().flat_map(|it| &it.names));
            cells![
                name,
                namespace,
                show::list(owners.into_iter().map(|it| cx.owner_link(it))),
                show::list(names.into_iter().map(|it| show::code(it))),
                show::count(members.len()),
            ]
        },
    );
    page.with(table).with(rules(cx))
}

fn rules(cx: &Context) -> Html {
    objects::table(cx, &(NetworkRule::KIND.name, "Rules", ""), "", false)
}
