//! Rules, which let more into a namespace's networks and apps, or limit their connections out.

use meros_networks::prefix_of;
use meros_proto::networks::{self as wire, PortRange, rule};
use serde::{Deserialize, Serialize};

use super::namespace::of_name;
use super::network_pool::parse_cidr;
use crate::{DEFAULT_NAMESPACE, Key, Kind, Spec, Table, check_label_name, check_name};

/// The most entries of `from`, of `to` and of `ports`.
const ENTRIES_MAX: usize = 32;
/// The longest id of an app or job.
const APP_BYTES_MAX: usize = 255;

/// The spec of a rule.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkRule {
    /// What it does.
    pub effect: Effect,
    /// The side that connects.
    pub from: Selector,
    /// The side that accepts.
    pub to: Selector,
    /// As in `80`, `8000-8099` and `53/udp`. Empty: all ports and protocols.
    pub ports: Vec<String>,
}

/// What a rule does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// `from` may connect to `to`, which belongs to the rule's namespace.
    #[default]
    Allow,
    /// `from`, which belongs to the rule's namespace, may connect out only to the `cidrs` of such rules.
    LimitOut,
}

/// Selects whatever one of its entries selects.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Selector {
    /// Each as `NAME`, or as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    /// Ids of apps, pods and jobs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<String>,
    /// Addresses outside the pools.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cidrs: Vec<String>,
}

impl Spec for NetworkRule {
    const KIND: Kind = Kind {
        name: "network-rule",
        plural: "network-rules",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("EFFECT", "/spec/effect"), ("PORTS", "/spec/ports")],
    };

    fn validate(&self) -> Result<(), String> {
        self.from.check().map_err(|why| format!("from: {why}"))?;
        self.to.check().map_err(|why| format!("to: {why}"))?;
        if self.ports.len() > ENTRIES_MAX {
            return Err(format!("ports: there are more than {ENTRIES_MAX}"));
        }
        let ports = self.ports.iter().try_for_each(|it| parse_ports(it).map(drop));
        ports.map_err(|why| format!("ports: {why}"))?;
        let (field, own) = self.own_side();
        if !own.cidrs.is_empty() || own.entries().next().is_none() {
            return Err(format!("{field}: it needs networks or apps, and takes no cidrs"));
        }
        match self.effect {
            Effect::Allow if self.from.entries().next().is_none() => {
                Err("from: it needs networks, apps or cidrs".to_owned())
            }
            Effect::LimitOut if self.to.entries().count() > self.to.cidrs.len() => {
                Err("to: a limit of connections out takes only cidrs".to_owned())
            }
            _ => Ok(()),
        }
    }
}

impl NetworkRule {
    /// Checks that it opens or limits only what belongs to `namespace`.
    ///
    /// # Errors
    /// What belongs to another one.
    pub fn check_owner(&self, namespace: &str, table: &Table) -> Result<(), String> {
        let (field, own) = self.own_side();
        let networks = own.networks.iter().map(|it| (it, split_network(it, namespace).0));
        let apps = own.apps.iter().map(|it| (it, namespace_of_app(it, table)));
        match networks.chain(apps).find(|it| it.1 != namespace) {
            Some((name, owner)) => Err(format!(
                "{field}: {name} belongs to the namespace {owner}, and the rule to {namespace}"
            )),
            None => Ok(()),
        }
    }

    /// As agents get it. Its own side stays in its namespace, even if a later one takes over an app's id.
    pub fn resolve(&self, key: &Key, table: &Table) -> wire::Rule {
        let own = |it: &Selector| it.resolve(&key.namespace, |_| &key.namespace);
        let other = |it: &Selector| {
            let namespaces = Vec::from_iter(it.apps.iter().map(|it| namespace_of_app(it, table)));
            it.resolve(&key.namespace, |index| namespaces[index])
        };
        let (effect, from, to) = match self.effect {
            Effect::Allow => (rule::Effect::Allow, other(&self.from), own(&self.to)),
            Effect::LimitOut => {
                (rule::Effect::LimitOut, with_apps_below(own(&self.from)), other(&self.to))
            }
        };
        wire::Rule {
            name: format!("{}/{}", key.namespace, key.name),
            effect: effect.into(),
            from: Some(from),
            to: Some(to),
            ports: self.ports.iter().filter_map(|it| parse_ports(it).ok()).collect(),
        }
    }

    fn own_side(&self) -> (&'static str, &Selector) {
        match self.effect {
            Effect::Allow => ("to", &self.to),
            Effect::LimitOut => ("from", &self.from),
        }
    }
}

impl Selector {
    /// Its networks, apps and addresses.
    pub fn entries(&self) -> impl Iterator<Item = &String> {
        self.networks.iter().chain(&self.apps).chain(&self.cidrs)
    }

    fn check(&self) -> Result<(), String> {
        if self.entries().count() > ENTRIES_MAX {
            return Err(format!("there are more than {ENTRIES_MAX} entries"));
        }
        for network in &self.networks {
            let (namespace, name) = split_network(network, DEFAULT_NAMESPACE);
            check_label_name(namespace).and_then(|()| check_name(name))?;
        }
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./".contains(it);
        let is_id = |id: &str| (1..=APP_BYTES_MAX).contains(&id.len()) && id.chars().all(is_plain);
        if let Some(id) = self.apps.iter().find(|it| !is_id(it)) {
            return Err(format!("'{id:.80}' is no id of an app or job, such as /shop/web"));
        }
        self.cidrs.iter().try_for_each(|it| parse_cidr(it).map(drop))
    }

    /// `namespace_of_app` gets an index into `apps`.
    fn resolve<'a>(
        &self,
        namespace: &str,
        namespace_of_app: impl Fn(usize) -> &'a str,
    ) -> wire::Selector {
        let networks = self.networks.iter().map(|it| split_network(it, namespace));
        let apps = self.apps.iter().enumerate();
        wire::Selector {
            networks: networks.map(|(namespace, name)| format!("{namespace}/{name}")).collect(),
            apps: apps
                .map(|(index, id)| {
                    format!("{}:{}", namespace_of_app(index), id.trim_end_matches('/'))
                })
                .collect(),
            prefixes: self.cidrs.iter().flat_map(|it| parse_cidr(it)).map(prefix_of).collect(),
        }
    }
}

/// An id may be that of a group, such as a Compose project. A limit that left its apps out would fail open.
fn with_apps_below(mut selector: wire::Selector) -> wire::Selector {
    let paths = Vec::from_iter(selector.apps.iter().map(|id| format!("{id}/")));
    selector.apps.extend(paths);
    selector
}

/// Parses `80`, `8000-8099`, `80/tcp` or `53/udp`.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_ports(text: &str) -> Result<PortRange, String> {
    let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse::<u16>(), last.parse::<u16>(), protocol) {
        (Ok(first @ 1..), Ok(last), "tcp" | "udp") if first <= last => {
            Ok(PortRange { first: first.into(), last: last.into(), udp: protocol == "udp" })
        }
        _ => Err(format!("'{text:.40}' is no port such as 80, 8000-8099 or 53/udp")),
    }
}

fn split_network<'a>(text: &'a str, namespace: &'a str) -> (&'a str, &'a str) {
    text.split_once('/').unwrap_or((namespace, text))
}

fn namespace_of_app<'a>(id: &'a str, table: &Table) -> &'a str {
    let first = match id.strip_prefix('/') {
        Some(path) => path,
        None => of_name(id),
    };
    table.namespace_of_role(first)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::kinds::namespace::Namespace;
    use crate::{Event, Object};

    fn table() -> Table {
        let object = |name| Object { key: Key::of::<Namespace>("", name), ..Object::default() };
        let mut table = Table::default();
        table.apply(&Event::All(vec![object("shop").into(), object("blog").into()]));
        table
    }

    fn in_shop(spec: Value) -> Result<NetworkRule, String> {
        let rule: NetworkRule = serde_json::from_value(NetworkRule::normalize(spec)?).unwrap();
        rule.check_owner("shop", &table()).map(|()| rule)
    }

    #[test]
    fn a_rule_opens_and_limits_only_its_own_namespace() {
        let (own, outside) = (json!({"networks": ["a"]}), json!({"cidrs": ["192.0.2.0/24"]}));
        for (spec, reason) in [
            (json!({"from": own, "to": {"networks": ["blog/a"]}}), "to the namespace blog"),
            (json!({"from": own, "to": {"apps": ["/blog/web"]}}), "to the namespace blog"),
            (json!({"from": own, "to": {"apps": ["blog.report"]}}), "to the namespace blog"),
            (json!({"from": own, "to": {"apps": ["/shop.x/web"]}}), "to the namespace default"),
            (json!({"effect": "limit-out", "from": {"networks": ["blog/a"]}}), "from: blog/a"),
            (json!({"effect": "limit-out", "from": own, "to": own}), "takes only cidrs"),
            (json!({"from": own, "to": outside}), "takes no cidrs"),
            (json!({"to": own}), "from: it needs"),
            (json!({"from": {"apps": ["a\"; flush"]}, "to": own}), "is no id"),
            (json!({"from": {"networks": ["a/b/c"]}, "to": own}), "no valid name"),
            (json!({"from": {"networks": vec!["a"; 33]}, "to": own}), "more than 32"),
            (json!({"from": own, "to": own, "ports": ["9-8"]}), "is no port"),
            (json!({"from": own, "to": own, "ports": ["1/icmp"]}), "is no port"),
        ] {
            assert!(in_shop(spec.clone()).is_err_and(|it| it.contains(reason)), "{spec}");
        }
    }

    #[test]
    fn agents_get_each_name_with_its_namespace() {
        let from = json!({"networks": ["a", "blog/b"], "apps": ["/blog/web", "/tool"]});
        let spec = json!({"from": from, "to": {"apps": ["/shop/db"]}, "ports": ["53/udp"]});
        let rule = in_shop(spec).unwrap();
        let resolved = rule.resolve(&Key::of::<NetworkRule>("shop", "r"), &table());
        let from = resolved.from.unwrap();
        assert_eq!(from.networks, ["shop/a", "blog/b"]);
        assert_eq!(from.apps, ["blog:/blog/web", "default:/tool"]);
        assert_eq!(resolved.to.unwrap().apps, ["shop:/shop/db"]);
        assert_eq!(resolved.ports, [PortRange { first: 53, last: 53, udp: true }]);
        let older = rule.resolve(&Key::of::<NetworkRule>("default", "r"), &table());
        assert_eq!(older.to.unwrap().apps, ["default:/shop/db"]);
    }

    #[test]
    fn a_limit_selects_the_apps_of_a_group_and_an_opening_does_not() {
        let key = Key::of::<NetworkRule>(DEFAULT_NAMESPACE, "lock");
        for (effect, party, app, is_selected) in [
            (Effect::LimitOut, "/wiki", "/wiki", true),
            (Effect::LimitOut, "/wiki", "/wiki/web", true),
            (Effect::LimitOut, "/wiki/", "/wiki/back/db", true),
            (Effect::LimitOut, "/wiki", "/wikis/web", false),
            (Effect::Allow, "/wiki", "/wiki/web", false),
            (Effect::Allow, "/wiki/", "/wiki/web", false),
        ] {
            let from = Selector { apps: vec![party.to_owned()], ..Selector::default() };
            let rule = NetworkRule { effect, from, ..NetworkRule::default() };
            let from = rule.resolve(&key, &Table::default()).from.unwrap();
            let (namespace, app) = (DEFAULT_NAMESPACE.to_owned(), app.to_owned());
            let member = wire::Member { namespace, app, ..wire::Member::default() };
            let selected = Vec::from_iter(meros_networks::Group::of_selector(&from));
            let mut own = meros_networks::Group::of_member(&member);
            assert_eq!(own.any(|group| selected.contains(&group)), is_selected, "{rule:?}");
        }
    }
}
