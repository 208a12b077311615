//! Tells agents at which of their tasks gateways may have open requests.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use meros_master_routing::AgentLists;
use meros_proto::ids::AgentId;
use meros_proto::link::{FromMaster, RoutedTasks, from_master};
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_stream::wrappers::WatchStream;

use super::Gateways;

/// The latest list of each registered agent. A slow agent skips the earlier ones.
pub(super) type Recipients = HashMap<String, watch::Sender<Option<RoutedTasks>>>;

/// The lists for one agent's link.
pub struct RoutedTasksFeed {
    gateways: Arc<Gateways>,
    latest: watch::Sender<Option<RoutedTasks>>,
    agent: OnceLock<String>,
}

impl RoutedTasksFeed {
    pub fn new(gateways: Arc<Gateways>) -> Arc<Self> {
        let (latest, agent) = Default::default();
        Arc::new(Self { gateways, latest, agent })
    }

    pub fn messages(&self) -> impl Stream<Item = FromMaster> + Send + use<> {
        let lists = WatchStream::new(self.latest.subscribe()).filter_map(ready);
        lists.map(|list| FromMaster { message: Some(from_master::Message::RoutedTasks(list)) })
    }

    /// The core has registered the agent under this id.
    pub fn register(&self, agent: &AgentId) {
        let agent = self.agent.get_or_init(|| agent.to_string());
        lock(&self.gateways.agents).insert(agent.clone(), self.latest.clone());
        self.gateways.change(|routing| routing.add_agent(agent));
    }
}

impl Drop for RoutedTasksFeed {
    fn drop(&mut self) {
        let Some(agent) = self.agent.get() else { return };
        let mut agents = lock(&self.gateways.agents);
        // The agent may have a newer link.
        if agents.get(agent).is_some_and(|latest| latest.same_channel(&self.latest)) {
            agents.remove(agent);
        }
    }
}

/// Passes each changed list to its agent's link.
pub(super) async fn distribute(gateways: Arc<Gateways>) {
    let clock = Clock::start();
    let (mut changed, mut reported) = (gateways.changed.subscribe(), gateways.reported.subscribe());
    loop {
        let now = clock.now().mono;
        let AgentLists { lists, ask_at } = gateways.routing().take_agent_lists(now);
        for (agent, list) in lists {
            if let Some(latest) = lock(&gateways.agents).get(&agent) {
                latest.send_replace(Some(list));
            }
        }
        tokio::select! {
            _ = changed.changed() => {}
            _ = reported.changed() => {}
            () = sleep(ask_at.unwrap_or(now).since(now)), if ask_at.is_some() => {}
        }
    }
}
