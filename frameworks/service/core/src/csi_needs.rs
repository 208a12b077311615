//! What a task's CSI volumes ask of an agent: their drivers, and a place in their topologies.

use meros_objects::kinds::volume::csi::Need;
use meros_placement::Agent;

/// A volume as a task names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeUse {
    pub(crate) name: String,
    /// Holds if the task creates it.
    pub(crate) need: Option<Need>,
}

/// The needs of a task's CSI volumes, each with the volume's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CsiNeeds(pub(crate) Vec<(String, Need)>);

impl VolumeUse {
    /// With the options that describe a missing volume.
    pub fn new<'a>(
        name: String,
        options: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    ) -> Self {
        Self { name, need: Need::of_reference(options) }
    }
}

impl CsiNeeds {
    /// An agent that has said nothing is never ruled out.
    pub fn are_met_by(&self, agent: &Agent) -> bool {
        let nodes = agent.runtimes.as_ref().map(|it| it.csi_nodes());
        nodes.is_none_or(|nodes| self.0.iter().all(|it| it.1.is_met_by(nodes)))
    }

    pub(crate) fn explain(&self) -> String {
        let all = self.0.iter().map(|(name, need)| format!("{need} for the volume {name}"));
        format!("it needs an agent with {}", Vec::from_iter(all).join(" and "))
    }
}
