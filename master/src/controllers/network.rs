//! Networks across hosts, their rules, their pools, and the subnets of agents.

use std::sync::Arc;

use meros_master_secrets::Secrets;
use meros_networks::overlap;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_host::NetworkHost;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_objects::subnets::Ledger;
use meros_objects::{Key, Kind, Object, Spec};

use super::{Completion, Controller, Later, ObjectError, Transaction};
use crate::networks::range_key;

/// The most pools.
const POOLS_MAX: usize = 32;

pub(super) struct Networks(pub(super) Arc<Secrets>);

impl Controller for Networks {
    fn kind(&self) -> Kind {
        Network::KIND
    }

    fn prepare_remove<'a>(&'a self, key: &'a Key) -> Later<'a, ()> {
        Box::pin(async move {
            self.0.objects().catch_up().await?;
            if self.0.objects().read(|it| it.table.get(key).is_none()) {
                return Err(ObjectError::Missing(key.clone()));
            }
            match self.0.ask_for_user(key).await? {
                Some(tasks) => {
                    Err(ObjectError::Conflict(format!("the {key} has members: {tasks}")))
                }
                None => Ok(()),
            }
        })
    }
}

pub(super) struct Rules;

impl Controller for Rules {
    fn kind(&self) -> Kind {
        NetworkRule::KIND
    }

    /// Networks and apps need not exist, so that a rule can be there before their first container.
    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let rule: NetworkRule = new.spec().expect("the spec was validated");
        rule.check_owner(&new.key.namespace, transaction.table).map_err(ObjectError::Invalid)
    }
}

pub(super) struct Pools(pub(super) Arc<Secrets>);

impl Controller for Pools {
    fn kind(&self) -> Kind {
        NetworkPool::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let range = new.spec().and_then(|it: NetworkPool| it.net()).expect("it was validated");
        Box::pin(async move {
            // An agent that came later can't keep an operator from changing the pool.
            if self.0.objects().read(|it| it.table.pools().any(|it| it == range)) {
                return Ok(None);
            }
            match self.0.ask_for_user(&range_key(range)).await? {
                Some(host) => Err(ObjectError::Conflict(format!("{range} contains {host}"))),
                None => Ok(None),
            }
        })
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let table = transaction.table;
        let range_of = |it: &Object| it.spec::<NetworkPool>()?.net();
        let range = range_of(new).expect("the spec was validated");
        let others = table.list(NetworkPool::KIND.name, None).filter(|it| it.key != new.key);
        for (count, other) in (1..).zip(others) {
            if let Some(taken) = range_of(other).filter(|it| overlap(*it, range)) {
                let message = format!("{range} overlaps {taken} of the {}", other.key);
                return Err(ObjectError::Conflict(message));
            }
            if count >= POOLS_MAX {
                return Err(ObjectError::Conflict(format!("there are {POOLS_MAX} pools")));
            }
        }
        let old = table.get(&new.key);
        let is_same = |field| old.is_some_and(|old| old.spec[field] == new.spec[field]);
        if !(is_same("cidr") && is_same("subnetLength")) {
            old.map_or(Ok(()), |old| check_unused(old))?;
            new.status = Ledger::unused();
        }
        Ok(())
    }

    fn remove(&self, _: &mut Transaction<'_>, old: &Object) -> Result<(), ObjectError> {
        check_unused(old)
    }
}

fn check_unused(pool: &Object) -> Result<(), ObjectError> {
    match pool.status["assigned"].as_u64().unwrap_or(0) {
        0 => Ok(()),
        count => Err(ObjectError::Conflict(format!(
            "agents have subnets of the {} ({count}): they are released when an agent is removed",
            pool.key
        ))),
    }
}

pub(super) struct Hosts;

impl Controller for Hosts {
    fn kind(&self) -> Kind {
        NetworkHost::KIND
    }

    fn put(&self, _: &mut Transaction<'_>, _: &mut Object) -> Result<(), ObjectError> {
        Err(ObjectError::Conflict("only the leading master assigns subnets".to_owned()))
    }

    fn remove(&self, _: &mut Transaction<'_>, _: &Object) -> Result<(), ObjectError> {
        Err(ObjectError::Conflict("subnets are released when their agent is removed".to_owned()))
    }
}
