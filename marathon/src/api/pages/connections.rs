//! What an app is connected to, and what its instances really run.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, ToHtml as _, html};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::Condition;
use meros_service::pages::id_at_master;
use meros_web::{Link, facts, show, url};

use super::context::Context;
use crate::api::status::program;

pub(super) fn list(cx: &Context, app: &RunSpec) -> Html {
    let is_at_master = id_at_master(&cx.api.term, &cx.request).is_some();
    let link = |name: &str, page: &str| match is_at_master {
        true => Link::new(name, url(page, &[("q", name)])).to_html(),
        false => html! { (name) },
    };
    let sources = app.secrets.sources.values().filter_map(|it| it.source.split(['?', '@']).next());
    let (configs, secrets): (BTreeSet<_>, BTreeSet<_>) =
        sources.partition(|it| it.starts_with("config:"));
    let values = |names: BTreeSet<&str>| {
        show::list(names.iter().map(|it| link(it.trim_start_matches("config:"), "/ui/secrets")))
    };
    let domains = BTreeSet::from_iter(app.gateway_rules().into_iter().flat_map(|it| it.domains));
    let volumes = app.named_volumes().map(|it| link(&it.name, "/ui/volumes"));
    if domains.len() + configs.len() + secrets.len() + app.named_volumes().count() == 0 {
        return Html::default();
    }
    facts![
        ("Domains", show::list(domains.iter().map(|it| link(it, "/ui/routes")))),
        ("Volumes", show::list(volumes)),
        ("Secrets", values(secrets)),
        ("Configs", values(configs)),
    ]
}

/// What the running instances run, and what is defined if none runs that.
pub(super) fn programs(cx: &Context, app: &RunSpec) -> [Html; 2] {
    let mut counts = BTreeMap::<String, usize>::new();
    for instance in cx.view.instances_of(&app.id).filter(|it| it.condition() == Condition::Running)
    {
        *counts.entry(with_digest(&instance.spec)).or_default() += 1;
    }
    let running = counts.iter().map(|(text, count)| {
        html! { (show::code(text)) @if counts.len() > 1 { " (" (show::counted(*count, "instance")) ")" } }
    });
    let defined = Some(with_digest(app)).filter(|it| !counts.contains_key(it));
    [show::list(running), show::code(&defined.unwrap_or_default())]
}

fn with_digest(spec: &RunSpec) -> String {
    let image = spec.container.as_ref().and_then(|it| it.image());
    let name = image.map_or_else(|| program(spec), str::to_owned);
    match spec.pinned_image().and_then(|it| it.split_once('@')) {
        Some((_, digest)) => format!("{name} ({digest:.19})"),
        None => name,
    }
}
