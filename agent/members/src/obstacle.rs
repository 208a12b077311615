//! Finds out why new members would fail on this host, so that frameworks start them elsewhere.

use meros_agent_network::ClusterNetwork;
use meros_proto::abilities::Ability;
use meros_proto::versions::RUNTIME_FEATURE_CHARS_MAX;
use tokio::sync::watch;

use super::ledger::Ledger;

#[derive(Debug, Default)]
pub(super) struct Obstacle {
    /// Why the leader doesn't let this host join.
    pub(super) refusal: Option<String>,
    /// The host has had peers since it lost its tunnel. They go with the start that has failed for it.
    needs_tunnel: bool,
    /// As an entry of the agent's list of runtimes.
    current: watch::Sender<Option<String>>,
}

impl Obstacle {
    pub(super) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.current.subscribe()
    }

    /// Follows each batch. `failure` is its error.
    pub(super) fn review(
        &mut self,
        ledger: &Ledger,
        kernel: &ClusterNetwork,
        failure: Option<&str>,
    ) {
        let has_peers = !ledger.view().peers().is_empty();
        self.needs_tunnel = !kernel.has_tunnel() && (self.needs_tunnel || has_peers);
        self.refusal.take_if(|_| ledger.is_current());
        let of_tunnel = kernel.tunnel_problem().filter(|_| self.needs_tunnel);
        let why = self.refusal.as_deref().or(failure).or(kernel.overlap()).or(of_tunnel);
        let why = why.map(str::to_owned).or_else(|| ledger.shortage());
        let why = why.map(|it| entry(&it));
        if *self.current.borrow() != why {
            self.current.send_replace(why);
        }
    }
}

/// The master would drop a longer one.
fn entry(why: &str) -> String {
    let mut entry = Ability::NetworkOutage
        .with_text(&format!("the cluster network takes no new member there: {why}"));
    while entry.len() > RUNTIME_FEATURE_CHARS_MAX {
        entry.pop();
    }
    entry
}
