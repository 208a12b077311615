//! The ports that this host's roles need, by their settings.

use std::ops::RangeInclusive;

use meros_agent::host_probes::DEFAULT_TUNNEL_PORT;
use meros_proto::resources::{self, Resources};

use super::plan::{BATCH_PORT, MARATHON_PORT};
use super::role::{Role, Settings};
use super::{address, host};

/// An agent's default.
const OF_TASKS: RangeInclusive<u16> = 31_000..=32_000;

#[derive(Debug, Default)]
pub(crate) struct Ports {
    /// Each with the role that doesn't start without it.
    pub(crate) of_roles: Vec<(u16, String)>,
    /// The gateway needs them once a route exists.
    pub(crate) of_gateway: Vec<u16>,
    pub(crate) of_tasks: Vec<RangeInclusive<u16>>,
    /// `None` without an agent.
    pub(crate) of_tunnel: Option<u16>,
    /// Those for users: the master's and the gateway's. Only the cluster's hosts need the others.
    pub(crate) public: Vec<u16>,
    /// `None` if this host's address is public.
    pub(crate) private_network: Option<&'static str>,
}

impl Ports {
    /// Before `init` or `join`, and for a user who can't read the settings: those of all roles, however they are started.
    pub(crate) fn of_host() -> Self {
        let mut ports = Self { private_network: address::private_network(), ..Self::default() };
        for role in host::roles() {
            host::settings(role).iter().for_each(|settings| ports.add(role, settings));
        }
        if ports.of_roles.is_empty() {
            Role::ALL.into_iter().for_each(|role| ports.add(role, &Settings::default()));
            let after_init = [(MARATHON_PORT, Role::Marathon), (BATCH_PORT, Role::Batch)];
            ports.of_roles.extend(after_init.map(|(port, role)| (port, role.to_string())));
        }
        ports
    }

    /// All for TCP, in order.
    pub(crate) fn tcp(&self) -> Vec<RangeInclusive<u16>> {
        let single = self.of_roles.iter().map(|it| &it.0).chain(&self.of_gateway);
        let mut all = Vec::from_iter(single.map(|it| *it..=*it).chain(self.of_tasks.clone()));
        all.sort_by_key(|it| *it.start());
        all
    }

    fn add(&mut self, role: Role, settings: &Settings) {
        let port = |name, default: u16| {
            settings.get(name).and_then(|it| it.parse().ok()).unwrap_or(default)
        };
        match role {
            Role::Gateway => self.of_gateway = vec![port("HTTP_PORT", 80), port("HTTPS_PORT", 443)],
            _ => self.of_roles.push((settings.local_address(role).port(), role.to_string())),
        }
        match role {
            Role::Gateway => self.public.extend(&self.of_gateway),
            Role::Master => self.public.push(settings.local_address(role).port()),
            _ => {}
        }
        if role == Role::Agent {
            self.of_tunnel = Some(port("CLUSTER_NETWORK_PORT", DEFAULT_TUNNEL_PORT));
            self.of_tasks = settings
                .get("RESOURCES")
                .and_then(named_in)
                .unwrap_or_else(|| Vec::from([OF_TASKS]));
        }
    }
}

fn named_in(resources: &str) -> Option<Vec<RangeInclusive<u16>>> {
    let all = Resources::parse(resources, &resources::Role::star()).ok()?.ports();
    let ranges =
        all.iter().filter_map(|it| Some(it.begin().try_into().ok()?..=it.end().try_into().ok()?));
    resources.contains("ports").then(|| ranges.collect())
}
