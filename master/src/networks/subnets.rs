//! Assigns subnets to the hosts that want them, and releases those that are useless or of removed agents.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_master_term::known_agents::is_known;
use meros_master_term::log::raft::Registry;
use meros_master_term::objects::{ObjectError, Objects};
use meros_networks::leader::{Host, HostId};
use meros_networks::{Ipv4Net, net_of};
use meros_objects::kinds::network_host::NetworkHost;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::subnets::{Ledger, SUBNETS_MAX};
use meros_objects::{Key, Object, Spec};
use meros_proto::networks::Report;
use meros_runtime::backoff::Backoff;
use serde_json::json;
use tokio::time::sleep;
use tracing::warn;

use super::hub::{Networks, RETRY_PAUSE};

/// With their pools, fewer than a transaction may have.
const HOSTS_AT_ONCE: usize = 50;
const FIRST_POOL: &str = "default";
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// What a host wants to have changed.
struct Wish {
    id: HostId,
    /// Of its subnets in all.
    count: usize,
    useless: Vec<Ipv4Net>,
    unusable: Vec<Ipv4Net>,
}

pub(super) async fn create_first_pool(objects: &Objects, pool: Option<NetworkPool>) {
    let Some(pool) = pool else { return };
    let key = Key::of::<NetworkPool>("", FIRST_POOL);
    loop {
        let created = objects.change(|transaction| {
            if transaction.table.total(&key.kind, "").count == 0 {
                let (spec, status) = (json!(pool), Ledger::unused());
                transaction.put(Object { key: key.clone(), spec, status, ..Object::default() });
            }
            Ok(())
        });
        match created.await {
            Ok(_) => return,
            Err(ObjectError::Unavailable(_)) => sleep(RETRY_PAUSE).await,
            Err(error) => return warn!(%error, "cannot create the pool of --network-pool"),
        }
    }
}

/// Returns only if the registry has failed.
pub(super) async fn run(networks: &Networks) {
    let Ok(mut departures) = networks.term.masters.read_state(Registry::departures) else { return };
    let (mut has_departures, mut backoff) = (true, Backoff::new(RETRY_PAUSE * 2, PAUSE_MAX));
    loop {
        if has_departures {
            has_departures = release(networks).await.is_err();
        }
        let has_failed = assign(networks).await.is_err() || has_departures;
        let pause = backoff.pause_if(has_failed).unwrap_or_default();
        tokio::select! {
            () = networks.review.notified() => {}
            Ok(()) = departures.changed() => has_departures = true,
            () = sleep(pause), if has_failed => {}
        }
    }
}

/// Stores the subnets of a stream's first report that the host doesn't have, if they are free. Usually there are none.
pub(super) async fn adopt(networks: &Networks, first: &Report) -> Result<(), ObjectError> {
    let mut claimed = Vec::from_iter(first.subnets.iter().take(SUBNETS_MAX).filter_map(net_of));
    let id = first.host.clone();
    let missing = networks.call(move |state| {
        let own = state.leader.hosts().get(&*id).map_or(&[][..], Host::subnets);
        let pools = state.leader.pools();
        claimed.retain(|it| !own.contains(it) && pools.iter().any(|pool| pool.contains(it)));
        claimed
    });
    match &missing.await?[..] {
        [] => Ok(()),
        missing => change(networks, |ledger| ledger.adopt(&first.host, missing)).await,
    }
}

async fn release(networks: &Networks) -> Result<(), ObjectError> {
    let mut removed = networks.term.objects.read(|it| {
        let stored = it.table.list(NetworkHost::KIND.name, None);
        BTreeSet::from_iter(stored.map(|it| HostId::from(&*it.key.name)))
    });
    removed.extend(networks.call(|it| Vec::from_iter(it.leader.hosts().keys().cloned())).await?);
    let read = networks.term.masters.read_state(|it| removed.retain(|id| !is_known(it, id)));
    read.map_err(|error| ObjectError::Unavailable(error.to_string()))?;
    let removed = Vec::from_iter(removed);
    // Their peers don't wait for the store.
    let shut_out = removed.clone();
    networks.call(move |it| shut_out.iter().for_each(|id| it.leader.remove_host(id))).await?;
    for hosts in removed.chunks(HOSTS_AT_ONCE) {
        // The registry of a deposed leader lacks the latest agents.
        networks.term.confirm_leadership().await?;
        change(networks, |ledger| hosts.iter().for_each(|id| ledger.release(id))).await?;
    }
    Ok(())
}

async fn assign(networks: &Networks) -> Result<(), ObjectError> {
    let wanted = networks.call(|state| {
        let wish = |(id, count): (&HostId, usize)| {
            let host = &state.leader.hosts()[id];
            Wish {
                id: id.clone(),
                count,
                useless: host.useless_subnets(),
                unusable: host.unusable(),
            }
        };
        Vec::from_iter(state.leader.subnets_wanted().map(wish))
    });
    let mut outcome = Ok(());
    for hosts in wanted.await?.chunks(HOSTS_AT_ONCE) {
        let assigned = change(networks, |ledger| {
            let shortage = |Wish { id, count, useless, unusable }: &Wish| {
                ledger.give_back(id, useless);
                Some((id.clone(), ledger.assign(id, *count, unusable).err()?))
            };
            Vec::from_iter(hosts.iter().filter_map(shortage))
        });
        let shortages = assigned.await.unwrap_or_else(|error| {
            let reason = format!("the masters cannot store a subnet: {error}");
            outcome = Err(error);
            hosts.iter().map(|it| (it.id.clone(), reason.clone())).collect()
        });
        let told = networks.call(move |state| {
            shortages.iter().for_each(|(id, reason)| state.leader.set_shortage(id, reason));
        });
        told.await?;
    }
    outcome
}

async fn change<T>(
    networks: &Networks,
    decide: impl Fn(&mut Ledger<'_>) -> T,
) -> Result<T, ObjectError> {
    let changed = networks.term.objects.change(|transaction| {
        let mut ledger = Ledger::new(transaction.table);
        let result = decide(&mut ledger);
        let (put, removed) = ledger.finish();
        put.into_iter().for_each(|object| drop(transaction.put(object)));
        removed.iter().for_each(|key| transaction.remove(key));
        Ok(result)
    });
    Ok(changed.await?.0)
}
