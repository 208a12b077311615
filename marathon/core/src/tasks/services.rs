//! What a task is given for load balancers and for the apps that it links to.
//!
//! A link's variables are those of the moment at which the task starts. They hold the virtual
//! address, or its name if the other app has no task yet. `NAME_ENV_…` copies the other app's
//! variables except `HOME` and `PATH`, as far as they fit into 16 KiB.

use std::collections::BTreeMap;

pub use meros_proto::labels::LINKS;
use meros_services::{labels, names};

use super::env::escape;
use crate::apps::RunSpec;
use crate::groups::Root;
use crate::path_id::PathId;
use crate::routes::is_true;

const LINKS_MAX: usize = 64;
/// Of each linked app's environment. Variables beyond it are left out.
const ENV_BYTES_MAX: usize = 16 << 10;

/// The labels for a spec's port at `index`, from its service port and the labels of marathon-lb.
pub(super) fn port_labels(
    spec: &RunSpec,
    index: usize,
    is_in_namespace: bool,
) -> BTreeMap<String, String> {
    let own = |name: &str| spec.labels.get(&format!("HAPROXY_{index}_{name}")).map(|it| it.trim());
    let number = own("PORT").and_then(|it| it.parse().ok()).or(spec.service_ports().nth(index));
    let Some(number) = number.filter(|it| *it != 0 && own("ENABLED").is_none_or(is_true)) else {
        return BTreeMap::new();
    };
    let groups = own("GROUP").or(spec.labels.get("HAPROXY_GROUP").map(String::as_str));
    // The group selects gateways then. A namespace doesn't own the service ports that Marathon chooses.
    let is_only_routed = is_in_namespace && own("VHOST").is_some() && own("PORT").is_none();
    let groups = groups.filter(|_| !is_only_routed);
    let has_affinity = own("STICKY").is_some_and(is_true) || own("BALANCE") == Some("source");
    let all = [
        Some((labels::SERVICE_PORT, number.to_string())),
        groups.map(|groups| (labels::SERVICE_PORT_GROUPS, groups.to_owned())),
        has_affinity.then(|| (labels::AFFINITY, "client".to_owned())),
    ];
    all.into_iter().flatten().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// The apps that a spec links to, each with its alias.
///
/// # Errors
/// What the label's value must be.
pub fn links(spec: &RunSpec) -> Result<Vec<(PathId, &str)>, String> {
    let items = spec.labels.get(LINKS).into_iter().flat_map(|it| it.split(',')).map(str::trim);
    let items = items.filter(|item| !item.is_empty());
    if items.clone().count() > LINKS_MAX {
        return Err(format!("must have at most {LINKS_MAX} items"));
    }
    let group = spec.id.parent().unwrap_or_else(PathId::root);
    items
        .map(|item| {
            let (name, alias) =
                item.split_once(':').unwrap_or((item, item.rsplit('/').next().unwrap_or(item)));
            let path =
                if name.starts_with('/') { name.to_owned() } else { format!("{group}/{name}") };
            let id = PathId::parse(&path).ok().filter(|_| !name.is_empty() && !alias.is_empty());
            Ok((
                id.ok_or_else(|| format!("{item:?} is not an app's id, as in db or /shop/db:sql"))?,
                alias,
            ))
        })
        .collect()
}

/// Docker's variables for the environment and the virtual addresses of linked apps. The agent replaces
/// a name by its address, which may differ between hosts.
pub(crate) fn link_variables(
    spec: &RunSpec,
    root: &Root,
    framework: &str,
) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (id, alias) in links(spec).unwrap_or_default() {
        let prefix = escape(alias);
        variables.push((format!("{prefix}_NAME"), format!("{}/{alias}", spec.id)));
        let Some(linked) = root.apps.get(&id) else { continue };
        let mut room = ENV_BYTES_MAX;
        for (name, value) in &linked.env {
            let size = prefix.len() + name.len() + value.len();
            if size <= room && name != "HOME" && name != "PATH" {
                room -= size;
                variables.push((format!("{prefix}_ENV_{name}"), value.clone()));
            }
        }
        let mut ports = BTreeMap::new();
        for port in linked.port_requests() {
            let values = port.labels.iter().filter(|(key, _)| labels::is_virtual_address(key));
            let Some(address) = values.map(|it| it.1).find_map(|it| labels::virtual_address(it))
            else {
                continue;
            };
            let host = match address.host.parse::<std::net::Ipv4Addr>() {
                Ok(_) => address.host,
                Err(_) => names::service(&address.host, framework).trim_end_matches('.').to_owned(),
            };
            ports.extend(port.protocol.transports().map(|it| ((address.port, it), host.clone())));
        }
        for (nth, ((number, transport), host)) in ports.into_iter().enumerate() {
            let (name, url) = (
                format!("{prefix}_PORT_{number}_{}", transport.to_uppercase()),
                format!("{transport}://{host}:{number}"),
            );
            variables.extend((nth == 0).then(|| (format!("{prefix}_PORT"), url.clone())));
            let parts = [
                ("_ADDR", host),
                ("_PORT", number.to_string()),
                ("_PROTO", transport.to_owned()),
                ("", url),
            ];
            variables.extend(parts.map(|(suffix, value)| (format!("{name}{suffix}"), value)));
        }
    }
    variables
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::apps::tests::app;

    fn labelled(id: &str, labels: &[(&str, &str)]) -> RunSpec {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let mut spec = RunSpec { labels: labels.collect(), ..app(id, 1) };
        spec.ports[0].port = 10_000;
        spec
    }

    #[test]
    fn a_virtual_host_in_a_namespace_publishes_no_service_port() {
        let spec =
            labelled("/shop/web", &[("HAPROXY_GROUP", "external"), ("HAPROXY_0_VHOST", "a.test")]);
        let is_served = [false, true]
            .map(|it| port_labels(&spec, 0, it).contains_key(labels::SERVICE_PORT_GROUPS));
        assert_eq!(is_served, [true, false]);
    }

    #[test]
    fn the_labels_of_marathon_lb_become_those_of_a_port() {
        for (given, expected) in [
            (&[][..], &["10000"][..]),
            (&[("HAPROXY_GROUP", "external"), ("HAPROXY_1_PORT", "81")], &["10000", "external"]),
            (
                &[("HAPROXY_GROUP", "a"), ("HAPROXY_0_GROUP", "b,c"), ("HAPROXY_0_PORT", "80")],
                &["80", "b,c"],
            ),
            (
                &[("HAPROXY_0_BALANCE", "source"), ("HAPROXY_0_ENABLED", "Yes")],
                &["client", "10000"],
            ),
            (&[("HAPROXY_GROUP", "external"), ("HAPROXY_0_ENABLED", "false")], &[]),
        ] {
            let labels = port_labels(&labelled("/web", given), 0, false);
            assert_eq!(Vec::from_iter(labels.values()), expected, "{given:?}");
        }
    }

    #[test]
    fn a_link_gives_dockers_variables() {
        let mut db = labelled("/shop/db", &[]);
        db.ports[0].labels.insert("VIP_0".into(), "/shop/db:5432".into());
        db.env = [("PATH", "/bin"), ("USER", "shop")].map(|(k, v)| (k.into(), v.into())).into();
        db.env.insert("LARGE".into(), "x".repeat(ENV_BYTES_MAX));
        let mut root = Root::default();
        root.apps.insert(db.id.clone(), Arc::new(db));
        let web = labelled("/shop/web", &[(LINKS, "db:my-sql, /gone")]);
        let lines = link_variables(&web, &root, "m")
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"));
        let expected = [
            "MY_SQL_NAME=/shop/web/my-sql",
            "MY_SQL_ENV_USER=shop",
            "MY_SQL_PORT=tcp://db.shop.m.meros.internal:5432",
            "MY_SQL_PORT_5432_TCP_ADDR=db.shop.m.meros.internal",
            "MY_SQL_PORT_5432_TCP_PORT=5432",
            "MY_SQL_PORT_5432_TCP_PROTO=tcp",
            "MY_SQL_PORT_5432_TCP=tcp://db.shop.m.meros.internal:5432",
            "GONE_NAME=/shop/web/gone",
        ];
        assert_eq!(Vec::from_iter(lines), expected);
        assert!(links(&labelled("/web", &[(LINKS, "My DB")])).is_err());
    }
}
