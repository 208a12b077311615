//! The argument that names an agent.

use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::cluster::agents::{Agent, Agents};
use crate::cluster::names;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;

const KIND: (&str, &str) = ("agent", "agent list");

/// The agent that a verb changes.
#[derive(Debug, clap::Args)]
pub struct Which {
    /// The agent's id, its end (S1) or its host name; a unique beginning is enough
    #[arg(value_name = "AGENT")]
    agent: String,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub cluster: Cluster,
}

impl Which {
    pub fn new(agent: String, confirmation: Confirmation, cluster: Cluster) -> Self {
        Self { agent, confirmation, cluster }
    }

    pub fn master(&self) -> Api {
        Api::master(&self.cluster.master)
    }

    pub async fn find(&self, master: &Api) -> Result<Agent, Failure> {
        Ok(self.find_with_others(master).await?.0)
    }

    /// Also returns the other agents that are registered.
    pub async fn find_with_others(&self, master: &Api) -> Result<(Agent, Vec<Agent>), Failure> {
        let mut all = Agents::of(master).await?.into_all();
        let candidates = candidates(&all, &self.agent);
        let (at, _) = names::find_to_change(
            KIND,
            &self.agent,
            candidates,
            |(_, agent)| agent.names(),
            self.confirmation,
        )?;
        let agent = all.swap_remove(at);
        all.retain(|it| !it.address().is_empty());
        Ok((agent, all))
    }
}

/// The agent that `wanted` names, for a verb that only reads.
pub fn find(mut all: Vec<Agent>, wanted: &str) -> Result<Agent, Failure> {
    let (at, _) = names::find(KIND, wanted, candidates(&all, wanted), |(_, agent)| agent.names())?;
    Ok(all.swap_remove(at))
}

/// Registered agents come first: a lost one may have had the same host, or the same end of its id.
fn candidates<'a>(all: &'a [Agent], wanted: &str) -> Vec<(usize, &'a Agent)> {
    let is_registered = |agent: &Agent| !agent.address().is_empty();
    let is_named = |agent: &Agent| agent.names().iter().any(|it| it.eq_ignore_ascii_case(wanted));
    let is_taken = all.iter().any(|it| is_registered(it) && is_named(it));
    all.iter().enumerate().filter(|(_, it)| !is_taken || is_registered(it)).collect()
}
