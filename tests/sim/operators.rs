//! Simulated operators: random orders for agents and machines while faults occur, undone
//! afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_master_core::registry::{
    Activity, MachineId, MachineMode, PriorityClass, Unavailability, Window,
};
use meros_master_core::{AgentOrder, DrainOrder, MaintenanceOrder};
use meros_proto::ids::AgentId;
use rand::RngExt;

use crate::processes::master::FIRST;
use crate::world::World;

/// The names and priorities of the classes that apps name.
pub(crate) const PRIORITY_CLASSES: [(&str, i32); 3] =
    [("spare", -10), ("middle", 50), ("high", 99)];

impl World {
    /// Creates or changes the priority classes.
    pub(crate) fn set_random_classes(&mut self) {
        for (name, priority) in PRIORITY_CLASSES {
            let preempts = self.chance.random_bool(0.7);
            if let Some((leads, kernel)) = self.leading() {
                let class = PriorityClass { priority, preempts, roles: [].into() };
                leads.set_priority_class(kernel, name, class);
            }
        }
    }

    /// Gives a random order for an agent or machine. The master may refuse it.
    pub(crate) fn give_random_order(&mut self) {
        // Removed agents take their tasks with them, and a framework may wait for those: see
        // `stop_agents`.
        let for_good = self.faults.stop_agents();
        match self.chance.random_range(0..10) {
            0..7 => {
                if self.chance.random_bool(0.3) && self.cancel_a_drain() {
                    return;
                }
                let Some(agent) = self.pick_known_agent() else { return };
                let max_grace = self.chance.random_bool(0.5).then(|| Duration::from_secs(2));
                let move_within =
                    [None, Some(0), Some(3), Some(60)][self.chance.random_range(0..4)];
                let move_within = move_within.map(Duration::from_secs);
                let drain =
                    |mark_gone| AgentOrder::Drain(DrainOrder { max_grace, mark_gone, move_within });
                let order = match self.chance.random_range(0..10) {
                    0..2 => AgentOrder::Deactivate,
                    2..5 => AgentOrder::Reactivate,
                    5 if for_good => AgentOrder::MarkGone,
                    6 if for_good => drain(true),
                    _ => drain(false),
                };
                self.order(agent, order);
            }
            _ => {
                let machine = self.pick_machine();
                let mode = self.kernel.truth.registry.maintenance().mode(&machine);
                let order = match mode {
                    MachineMode::Down => MaintenanceOrder::Stop([machine].into()),
                    MachineMode::Draining if for_good => MaintenanceOrder::Start([machine].into()),
                    MachineMode::Draining | MachineMode::Up => self.change_schedule(machine),
                };
                self.maintain(order);
            }
        }
    }

    /// Whether there was one to cancel.
    fn cancel_a_drain(&mut self) -> bool {
        let mut known = self.kernel.truth.registry.admitted().iter();
        let draining = known.find(|(_, agent)| matches!(agent.activity, Activity::Draining(_)));
        let Some(agent) = draining.map(|(agent, _)| agent.clone()) else { return false };
        self.order(agent, AgentOrder::CancelDrain);
        true
    }

    /// Undoes all orders, as far as possible by now.
    pub(crate) fn undo_orders(&mut self) {
        let now = self.kernel.read_clock(FIRST).wall;
        let registry = &self.kernel.truth.registry;
        let is_back = |activity| matches!(activity, Activity::Active | Activity::Draining(_));
        let known = registry.admitted().iter();
        let out: Vec<AgentId> = known
            .filter(|(_, agent)| !is_back(agent.activity))
            .map(|(agent, _)| agent.clone())
            .collect();
        // Shorter drains have to end by themselves.
        let is_long = |activity| matches!(activity, Activity::Draining(config) if config.time_left(now) > Some(Duration::from_secs(60)));
        let long = registry.admitted().iter().filter(|(_, agent)| is_long(agent.activity));
        let long: Vec<AgentId> = long.map(|(agent, _)| agent.clone()).collect();
        let down: BTreeSet<MachineId> = registry.maintenance().down().cloned().collect();
        let is_planned = registry.maintenance().windows().len() > 0;
        for agent in out {
            self.order(agent, AgentOrder::Reactivate);
        }
        long.into_iter().for_each(|agent| self.order(agent, AgentOrder::CancelDrain));
        if !down.is_empty() {
            self.maintain(MaintenanceOrder::Stop(down));
        } else if is_planned {
            self.maintain(MaintenanceOrder::Schedule(Vec::new()));
        }
    }

    /// Sends an order about an agent. Without a leader it is refused.
    fn order(&mut self, agent: AgentId, order: AgentOrder) {
        if let Some((leads, kernel)) = self.leading() {
            leads.order(kernel, agent, order);
        }
    }

    fn maintain(&mut self, order: MaintenanceOrder) {
        if let Some((leads, kernel)) = self.leading() {
            leads.maintain(kernel, order);
        }
    }

    /// The maintenance schedule with one machine added or removed.
    fn change_schedule(&mut self, machine: MachineId) -> MaintenanceOrder {
        let registry = &self.kernel.truth.registry;
        let mut windows: Vec<Window> = registry.maintenance().windows().cloned().collect();
        windows.retain(|window| !window.machines.contains(&machine));
        if self.chance.random_bool(0.7) {
            let start = self.kernel.read_clock(FIRST).wall;
            let duration = Some(Duration::from_secs(self.chance.random_range(1..600)));
            let unavailability = Unavailability { start, duration };
            windows.push(Window { machines: [machine].into(), unavailability });
        }
        MaintenanceOrder::Schedule(windows)
    }

    fn pick_machine(&mut self) -> MachineId {
        let index = self.chance.random_range(0..self.agents.len());
        MachineId::new(&self.agents[index].host.hostname, "").expect("every host has a name")
    }

    fn pick_known_agent(&mut self) -> Option<AgentId> {
        let registry = &self.kernel.truth.registry;
        let unreachable = registry.unreachable().map(|(agent, _)| agent);
        let known: Vec<&AgentId> = registry.admitted().keys().chain(unreachable).collect();
        (!known.is_empty()).then(|| known[self.chance.random_range(0..known.len())].clone())
    }
}
