//! What keeps a network from being removed, or a range of addresses from becoming a pool. Only the leader knows.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use meros_master_core::{Answer, Input};
use meros_master_term::{Term, deposed};
use meros_networks::{Group, Ipv4Net};
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::{Key, Spec};
use meros_proto::ids::AgentId;
use tonic::Status;

use super::Networks;

/// How long a new leader waits for hosts before it takes a network for empty.
const REJOIN_WITHIN: Duration = Duration::from_secs(10);
/// The most members that a refusal names.
const NAMED_MAX: usize = 5;

/// Asks [`user_of`] for a host with an address in `range`.
pub(crate) fn range_key(range: Ipv4Net) -> Key {
    Key::of::<NetworkPool>("", &range.to_string())
}

/// Describes the members of a network, or answers a [`range_key`].
pub(crate) async fn user_of(networks: &Networks, key: Key) -> Result<Option<String>, Status> {
    match key.name.parse() {
        Ok(range) if key.kind == NetworkPool::KIND.name => host_in(&networks.term, range).await,
        _ => members_of(networks, key).await,
    }
}

/// Members on unreachable agents don't count: they were replaced, and a removed network connects nothing.
async fn members_of(networks: &Networks, key: Key) -> Result<Option<String>, Status> {
    let group = Group::Network(format!("{}/{}", key.namespace, key.name));
    let is_new = networks.since.elapsed() < REJOIN_WITHIN;
    let found = networks.read(move |leader| {
        let members = leader.members_of(&group).map(|(host, it)| (host.clone(), it.task.clone()));
        let hosts = leader.hosts().iter().take_while(|_| is_new);
        let awaited = hosts.filter(|it| it.1.tunnel().is_none()).map(|it| it.0.clone());
        (Vec::from_iter(members), Vec::from_iter(awaited))
    });
    let (mut members, mut awaited) = found.await?;
    let read = networks.term.masters.read_state(|registry| {
        let admitted = registry.state().admitted();
        let is_admitted = |id: &str| AgentId::parse(id).is_ok_and(|it| admitted.contains_key(&it));
        members.retain(|it| is_admitted(&it.0));
        awaited.retain(|it| is_admitted(it));
    });
    read.map_err(|_| deposed())?;
    let named = Vec::from_iter(members.iter().take(NAMED_MAX).map(|it| &*it.1)).join(", ");
    match (members.len(), awaited.first()) {
        (0, None) => Ok(None),
        (0, Some(agent)) => Err(Status::unavailable(format!(
            "the agent {agent} has not reported its containers to this leader yet"
        ))),
        (..=NAMED_MAX, _) => Ok(Some(named)),
        (count, _) => Ok(Some(format!("{named} and {} more", count - NAMED_MAX))),
    }
}

async fn host_in(term: &Term, range: Ipv4Net) -> Result<Option<String>, Status> {
    let is_inside = |address: &&str| {
        let ip = address.parse::<SocketAddr>().map(|it| it.ip().to_canonical());
        matches!(ip, Ok(IpAddr::V4(ip)) if range.contains(&ip))
    };
    let mut masters = term.masters.membership().borrow().addresses.clone();
    masters.push(term.identity.address.to_string());
    if let Some(address) = masters.iter().map(String::as_str).find(is_inside) {
        return Ok(Some(format!("the master at {address}")));
    }
    let answer = term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
    let Ok(Answer::View(snapshot)) = answer else { return Err(deposed()) };
    Ok(snapshot.agents.iter().find_map(|agent| {
        let address = agent.spec.pid.rsplit('@').next().filter(is_inside)?;
        Some(format!("the agent {} at {address}", agent.id))
    }))
}
