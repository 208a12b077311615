//! Finds the parties of a new rule that select nothing. The master takes them, since they may exist later.

use std::collections::BTreeSet;

use meros_api::networks::Networks;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_networks::Ipv4Net;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::network::{DEFAULT_NETWORK, Network};
use meros_objects::kinds::network_rule::{Effect, NetworkRule, Selector};
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_proto::spelling::suggestion;

use super::split;

/// What a party can select now.
struct Known<'a> {
    /// That of the rule.
    namespace: &'a str,
    /// The only namespace that the user can view.
    visible: Option<&'a str>,
    /// Each as `NAMESPACE/NAME`.
    networks: BTreeSet<String>,
    /// The apps, pods and jobs that have members.
    apps: BTreeSet<String>,
    pools: Vec<Ipv4Net>,
}

/// A warning for each app or job that a rule of `namespace` names as the other commands take its own.
pub fn short_names(rule: &NetworkRule, namespace: &str) -> impl Iterator<Item = String> {
    let names = rule.from.apps.iter().chain(&rule.to.apps).map(|it| it.trim_start_matches('/'));
    names.filter(move |name| namespace != DEFAULT_NAMESPACE && !name.contains(['/', '.'])).map(move |name| {
        format!("{name} is in the namespace default here; the rule's own are the app /{namespace}/{name} and the job {namespace}.{name}")
    })
}

/// Prints less if the master doesn't say what exists.
pub(super) async fn warn(rule: &NetworkRule, place: &Place) {
    short_names(rule, place.namespace())
        .for_each(|it| meros_cli_shared::output::warnings::warn(&it));
    let Ok(known) = Known::read(place).await else { return };
    for (option, selector) in [("--from", &rule.from), ("--to", &rule.to)] {
        for warning in known.warnings(selector, rule.effect) {
            errln!("warning: {option} {}", meros_cli_shared::output::terminal::escape(&warning));
        }
    }
}

impl<'a> Known<'a> {
    async fn read(place: &'a Place) -> Result<Self, Failure> {
        let master = &place.cluster.master;
        let state: Networks = Api::master(master).get("/networks").await?;
        let namespaces = Objects::new(master, Namespace::KIND, None).all().await?;
        let namespaces = namespaces.iter().map(|it| &*it.key.name).chain([DEFAULT_NAMESPACE]);
        let created = Objects::new(master, Network::KIND, None).all().await?;
        let created = created.iter().map(|it| format!("{}/{}", it.key.namespace, it.key.name));
        Ok(Self {
            namespace: place.namespace(),
            visible: Credential::namespace(),
            networks: namespaces
                .map(|it| format!("{it}/{DEFAULT_NETWORK}"))
                .chain(created)
                .collect(),
            apps: state.members.into_iter().flatten().map(|it| it.app).collect(),
            pools: state.pools.iter().filter_map(|it| it.parse().ok()).collect(),
        })
    }

    fn warnings(&self, selector: &Selector, effect: Effect) -> Vec<String> {
        let networks = selector.networks.iter().filter_map(|it| self.of_network(it));
        let limits_group = |id: &String| {
            let path = format!("{}/", id.trim_end_matches('/'));
            effect == Effect::LimitOut && self.apps.iter().any(|app| app.starts_with(&path))
        };
        let apps = selector.apps.iter().filter(|id| !limits_group(id));
        let apps = apps.filter_map(|it| self.of_app(it));
        networks
            .chain(apps)
            .chain(selector.cidrs.iter().filter_map(|it| self.of_cidr(it)))
            .collect()
    }

    fn of_network(&self, party: &str) -> Option<String> {
        let (namespace, name) = split(party, self.namespace);
        if self.is_hidden(namespace) || self.networks.contains(&format!("{namespace}/{name}")) {
            return None;
        }
        let (id, own) = (format!("/{party}"), format!("{namespace}/"));
        let app = self.apps.get(&id).or_else(|| self.apps.iter().find(|it| it.ends_with(&id)));
        let mut advice = match app {
            Some(app) => format!("; did you mean '{app}'?"),
            None if self.apps.contains(party) => format!("; did you mean 'job:{party}'?"),
            None => suggestion(name, self.networks.iter().filter_map(|it| it.strip_prefix(&own))),
        };
        if advice.is_empty() {
            advice = format!("; an app is written as {id}");
        }
        Some(format!("{party} selects nothing now: there is no such network{advice}"))
    }

    fn of_app(&self, id: &str) -> Option<String> {
        let is_job = !id.starts_with('/');
        let first = id.trim_start_matches('/').split(if is_job { '.' } else { '/' }).next()?;
        if self.is_hidden(first) || self.apps.contains(id) {
            return None;
        }
        let alike = self.apps.iter().filter(|it| it.starts_with('/') != is_job);
        let advice = suggestion(id, alike.map(String::as_str));
        let prefix = if is_job { "job:" } else { "" };
        Some(format!("{prefix}{id} selects nothing now: it has no container in a network{advice}"))
    }

    fn of_cidr(&self, cidr: &str) -> Option<String> {
        let net: Ipv4Net = cidr.parse().ok()?;
        let pool = self.pools.iter().find(|it| it.contains(&net))?;
        Some(format!(
            "{cidr} selects nothing: it lies in the pool {pool}, and members are selected only by \
             their networks and apps"
        ))
    }

    fn is_hidden(&self, namespace: &str) -> bool {
        self.visible.is_some_and(|it| it != namespace)
    }
}
