//! Turns networks on for a new cluster and a new agent. Roles that have run before get them only on request.

use std::collections::BTreeMap;

use meros_cli::Failure;

use super::{Found, Request, given, variable};
use crate::setup::role::{Role, Settings};

const AGENT_FLAG: &str = "CLUSTER_NETWORK";
/// Stays in the master's settings until the pool exists.
pub(in crate::setup) const POOL: &str = "NETWORK_POOL";

/// What the host allows. The errors say why not.
pub(in crate::setup) struct Abilities {
    pub(in crate::setup) agent: Result<(), String>,
    pub(in crate::setup) wireguard: Result<&'static str, &'static str>,
    /// That of the options, or a free one. `None`: the cluster has chosen before.
    pub(in crate::setup) pool: Option<Result<String, String>>,
}

/// Adds to the settings of `all` roles, and returns warnings.
pub(in crate::setup) fn add(
    Request { invitation, options, is_ready, .. }: &Request<'_>,
    found: &BTreeMap<Role, Found>,
    abilities: Abilities,
    all: &mut BTreeMap<Role, Settings>,
) -> Result<Vec<String>, Failure> {
    if options.no_networks {
        if let Some(agent) = all.get_mut(&Role::Agent) {
            agent.remove(AGENT_FLAG);
            if found[&Role::Agent].operators.get(AGENT_FLAG).is_some() {
                agent.set(AGENT_FLAG, false);
            }
        }
        return Ok(Vec::new());
    }
    let is_open = |role: Role, name: &str| {
        let Found { operators, own, ran_as, .. } = &found[&role];
        let is_given = given(options, role).is_ok_and(|all| all.iter().any(|it| it.0 == name));
        own.is_none() && ran_as.is_none() && operators.get(name).is_none() && !is_given
    };
    let agent = all.get(&Role::Agent).map(|own| found[&Role::Agent].operators.under(own));
    let can_join = match agent.as_ref().map(Settings::advertised_ip) {
        None => Ok(()),
        Some(Some(address)) if address.is_ipv6() => Err("they need an IPv4 address".to_owned()),
        Some(_) => abilities.agent,
    };

    let mut warnings = Vec::new();
    let founds = invitation.is_none() && is_open(Role::Master, POOL);
    let mut joins = is_open(Role::Agent, AGENT_FLAG);
    match (&options.network_pool, abilities.pool) {
        (Some(wanted), pool) => {
            let refuse = |why: String| Failure::new(format!("--network-pool: {why}"));
            let master = all.get_mut(&Role::Master);
            let master = master.ok_or_else(|| refuse("this host runs no master".to_owned()))?;
            variable(Role::Master, &format!("network-pool={wanted}")).map_err(refuse)?;
            pool.transpose().map_err(refuse)?;
            can_join.clone().map_err(|why| refuse(format!("no networks are possible: {why}")))?;
            if !is_ready {
                master.set(POOL, wanted);
            }
            joins = true;
        }
        (None, Some(pool)) if founds => {
            match (can_join.clone().and(pool), all.get_mut(&Role::Master)) {
                (Ok(pool), Some(master)) => master.set(POOL, pool),
                (Ok(_), None) => {}
                (Err(why), _) => {
                    return Ok(vec![format!(
                        "networks are off: {why}. `meros init --network-pool CIDR` turns them on"
                    )]);
                }
            }
        }
        (None, _) => {}
    }
    match (all.get_mut(&Role::Agent).filter(|_| joins), can_join) {
        (None, _) => {}
        (Some(agent), Ok(())) => {
            agent.set(AGENT_FLAG, true);
            warnings.extend(abilities.wireguard.err().map(str::to_owned));
        }
        (Some(_), Err(why)) => warnings.push(format!(
            "this host runs no containers in networks: {why}. Then repeat this command with \
             --agent-flag cluster-network"
        )),
    }
    if all.contains_key(&Role::Gateway) && agent.is_none() {
        warnings.push(
            "this host has no agent, and so no tunnel: its gateway sends requests to apps unencrypted. \
             With --no-tasks instead of --no-agent it gets the tunnel, and still runs no tasks"
                .to_owned(),
        );
    }
    Ok(warnings)
}
