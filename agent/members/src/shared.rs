//! Lets the agents of one process use the host's one part of the networks, as those of `meros dev` do.
//!
//! The first agent runs it, and the leader takes the containers of all for that agent's members.

use std::collections::HashSet;
use std::io;
use std::sync::{Arc, Mutex};

use meros_agent_network::Survey;
use meros_proto::ids::ContainerId;
use meros_runtime::sync::lock;

use super::claim::Claim;
use super::handle::Networks;

/// For agents on the addresses from 127.0.0.1 to 127.0.0.127 that start one after the other, and whose containers
/// end with them. Clones lead to the same one.
#[derive(Debug, Clone)]
pub struct SharedNetworks(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// Until the first agent takes it.
    claim: Option<Claim>,
    networks: Option<Networks>,
    /// Members of an earlier process that no agent has found yet.
    missing: HashSet<ContainerId>,
    /// The number of agents that have yet to look.
    searching: usize,
}

impl SharedNetworks {
    /// Reserves the host's network for so many agents.
    ///
    /// # Errors
    /// Another agent has it.
    pub fn claim(agents: usize) -> io::Result<Self> {
        let (claim, missing) = (Some(Claim::take_temporarily()?), HashSet::new());
        Ok(Self(Arc::new(Mutex::new(State { claim, networks: None, missing, searching: agents }))))
    }

    /// `None` for the first agent.
    pub fn opened(&self) -> Option<Networks> {
        lock(&self.0).networks.clone()
    }

    pub(super) fn take_claim(&self) -> Option<Claim> {
        lock(&self.0).claim.take()
    }

    pub(super) fn share(&self, networks: Networks, members: HashSet<ContainerId>) {
        let mut state = lock(&self.0);
        (state.networks, state.missing) = (Some(networks), members);
    }

    /// Takes the containers that one agent has found. After the last agent, all other members are released.
    pub fn keep(&self, existing: &HashSet<ContainerId>) {
        let mut state = lock(&self.0);
        state.missing.retain(|it| !existing.contains(it));
        state.searching = state.searching.saturating_sub(1);
        if let (0, Some(networks)) = (state.searching, &state.networks) {
            state.missing.iter().for_each(|it| networks.release(it));
        }
    }
}

/// No agent may have started.
impl Drop for State {
    fn drop(&mut self) {
        if let Some(claim) = &self.claim
            && Survey::take().is_ok_and(|it| !it.is_installed)
        {
            claim.release();
        }
    }
}
