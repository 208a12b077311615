//! The members of the cluster's networks, for the commands that show apps and tasks.

use std::collections::BTreeMap;

use meros_api::networks::{Member, Networks};
use meros_objects::Spec;
use meros_objects::kinds::network::{DEFAULT_NETWORK, Network};

use crate::client::api::Api;
use crate::cluster::tasks::short_name;
use crate::objects::{Objects, namespace_of};

#[derive(Debug, Default)]
pub struct Members(Networks);

/// The addresses of members, by agent and instance: the tasks of a pod share one.
pub struct Addresses(BTreeMap<(String, String), String>);

impl Members {
    /// None if the master has no networks, or doesn't show them to the user.
    pub async fn read(master: &Api) -> Self {
        master.get("/networks").await.map(Self).unwrap_or_default()
    }

    /// Whether the app or pod `id` joins the cluster's networks by `names`, and not those of a host.
    pub async fn includes(&self, master: &str, id: &str, names: &[&str]) -> bool {
        if self.0.pools.is_empty() {
            return false;
        }
        if names.contains(&DEFAULT_NETWORK)
            || self.0.members.iter().flatten().any(|it| it.app == id)
        {
            return true;
        }
        let Ok(namespace) = namespace_of(master, id).await else { return false };
        let networks = Objects::new(master, Network::KIND, Some(namespace)).all().await;
        networks.is_ok_and(|all| all.iter().any(|it| names.contains(&&*it.key.name)))
    }

    pub fn into_addresses(self) -> Addresses {
        let entry = |it: Member| ((it.agent, instance_of(&it.task)), it.address);
        Addresses(self.0.members.into_iter().flatten().map(entry).collect())
    }
}

impl Addresses {
    /// That of a task that hasn't ended.
    pub fn of(&self, agent: &str, task: &str) -> Option<String> {
        self.0.get(&(agent.to_owned(), instance_of(task))).cloned()
    }
}

/// The same for all tasks of an instance and for a pod's executor, `instance-POD.UUID.INCARNATION`.
fn instance_of(id: &str) -> String {
    let executor = id.strip_prefix("instance-").filter(|_| !id.contains(".instance-"));
    match executor.and_then(|it| it.rsplit_once('.')?.0.rsplit_once('.')) {
        Some((pod, uuid)) => short_name(&format!("{pod}.instance-{uuid}")),
        None => short_name(id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tasks_of_a_pod_have_the_address_of_its_executor() {
        let member = Member {
            address: "10.200.0.2".into(),
            agent: "a".into(),
            app: "/shop/p".into(),
            task: "instance-shop_p.1c4b19db-aa.1".into(),
            ..Member::default()
        };
        let addresses = Members(Networks { members: Some(vec![member]), ..Networks::default() })
            .into_addresses();
        let own = addresses.of("a", "shop_p.instance-1c4b19db-aa.web.1");
        assert_eq!(own.as_deref(), Some("10.200.0.2"));
        assert_eq!(addresses.of("a", "shop_p.instance-99999999-aa.web.1"), None);
    }
}
