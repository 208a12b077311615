//! The endpoint table beside the simulated processes: the leader derives it, standbys relay it, and agents
//! keep their part of it.
//!
//! The deriver, the hubs and the tables are the real ones. A [`master`] and an [`agent`] have their shells, and
//! a [`stream`] connects them. They share the fate of their processes, and all take a turn four times a second,
//! as an idle hub does. The invariants are in [`crate::invariants::endpoints`].

mod agent;
mod master;
mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_master_core::{Change, Snapshot};
use meros_proto::ids::FrameworkId;
use meros_services::readiness::Report;
use rand::RngExt;

use crate::invariants::endpoints::EndpointWatch;
use crate::kernel::Kernel;
use crate::network::Node;
use crate::schedule::{Event, SimulationEvent};
use crate::world::World;
use agent::AgentTable;
use master::MasterTable;
use stream::Streams;

pub(crate) const TURN: Duration = Duration::from_millis(250);

/// What a leader's endpoint table learns of.
#[derive(Debug)]
pub(crate) enum News {
    Snapshot(Arc<Snapshot>),
    Change(Change),
    Report(FrameworkId, Report),
}

/// The tables of the processes that have run.
pub(crate) struct Endpoints {
    pub(crate) masters: BTreeMap<Node, MasterTable>,
    pub(crate) agents: BTreeMap<Node, AgentTable>,
    streams: Streams,
}

impl Endpoints {
    pub(crate) fn new(kernel: &mut Kernel) -> Self {
        kernel.truth.endpoints = Some(EndpointWatch::default());
        schedule_turn(kernel);
        Self { masters: BTreeMap::new(), agents: BTreeMap::new(), streams: Streams::default() }
    }
}

impl World {
    pub(crate) fn take_endpoint_turn(&mut self) {
        let Some(Endpoints { masters, agents, streams }) = &mut self.endpoints else { return };
        let kernel = &mut self.kernel;
        for master in &mut self.masters {
            if takes_turn(kernel, master.node) {
                let life = kernel.process(master.node).life;
                masters.retain(|node, table| *node != master.node || table.life == life);
                let table = masters.entry(master.node).or_insert_with(|| MasterTable::new(life));
                table.turn(kernel, master, streams);
            }
        }
        for agent in &self.agents {
            if takes_turn(kernel, agent.node) {
                agents.entry(agent.node).or_default().turn(
                    kernel,
                    &agent.host,
                    agent.node,
                    streams,
                );
            }
        }
        schedule_turn(kernel);
    }
}

/// Among faults a process sometimes misses a turn, so that messages wait and are coalesced.
fn takes_turn(kernel: &mut Kernel, node: Node) -> bool {
    let is_late = kernel.injects_faults && kernel.chance.random_bool(0.2);
    let process = kernel.process(node);
    process.up && !process.paused && !is_late
}

fn schedule_turn(kernel: &mut Kernel) {
    let at = kernel.now() + TURN;
    kernel.schedule.at(at, Event::SimulationEvent(SimulationEvent::Endpoints));
}
