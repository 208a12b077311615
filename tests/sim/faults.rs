//! Fault injection. Each seed draws its own kinds of faults and their frequency.

use std::time::Duration;

use meros_proto::raft::change::Kind;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::kernel::{Kernel, SYNC_MAX};
use crate::network::Node;
use crate::schedule::{Event, SimulationEvent};
use crate::world::{Role, World};

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    KillMaster,
    CutOffMaster,
    HandOver,
    ReplaceMaster,
    KillAgent,
    KillMarathon,
    KillFramework,
    KillLauncher,
    KillInTheMiddle,
    Pause,
    Cut,
    CutOne,
    BlockOneWay,
    BlockBothWays,
    SlowNetwork,
    SlowDisk,
    FullDisk,
    ClockJump,
    Reboot,
    StopAgent,
}

const ALL: &[(Fault, &str, u32)] = &[
    (Fault::KillMaster, "fault: master killed", 3),
    (Fault::CutOffMaster, "fault: master cut off from the others", 3),
    (Fault::HandOver, "fault: master hands its lead over", 1),
    (Fault::ReplaceMaster, "fault: master replaced by a new one", 1),
    (Fault::KillAgent, "fault: agent killed", 6),
    (Fault::KillMarathon, "fault: marathon killed", 4),
    (Fault::KillFramework, "fault: batch framework killed", 3),
    (Fault::KillLauncher, "fault: launcher killed", 3),
    (Fault::KillInTheMiddle, "fault: killed between two effects, soon", 5),
    (Fault::Pause, "fault: process paused", 4),
    (Fault::Cut, "fault: link cut", 6),
    (Fault::CutOne, "fault: one connection cut", 5),
    (Fault::BlockOneWay, "fault: one way blocked", 4),
    (Fault::BlockBothWays, "fault: both ways blocked", 4),
    (Fault::SlowNetwork, "fault: messages slow", 2),
    (Fault::SlowDisk, "fault: disk slow", 2),
    (Fault::FullDisk, "fault: disk full", 2),
    (Fault::ClockJump, "fault: wall clock jumped", 2),
    (Fault::Reboot, "fault: host rebooted", 2),
    (Fault::StopAgent, "fault: agent stopped for good", 1),
];

/// The names under which faults are counted.
pub(crate) fn names() -> impl Iterator<Item = &'static &'static str> {
    ALL.iter().map(|(_, name, _)| name)
}

/// The faults of one seed.
#[derive(Debug)]
pub(crate) struct Faults {
    chance: StdRng,
    kinds: Vec<(Fault, &'static str, u32)>,
    /// The mean time between two faults.
    pause: Duration,
}

impl Faults {
    pub(crate) fn new(seed: u64) -> Self {
        let mut chance = StdRng::seed_from_u64(seed ^ 0x6661_756c);
        let share = chance.random_range(0.2..=1.0);
        let mut kinds: Vec<_> = ALL.iter().filter(|_| chance.random_bool(share)).copied().collect();
        if kinds.is_empty() {
            kinds.push(ALL[chance.random_range(0..ALL.len())]);
        }
        let pause = Duration::from_secs(chance.random_range(8..60));
        Self { chance, kinds, pause }
    }

    /// Whether this seed stops agents for good.
    pub(crate) fn stop_agents(&self) -> bool {
        self.kinds.iter().any(|(fault, _, _)| *fault == Fault::StopAgent)
    }

    fn next(&mut self) -> (Fault, &'static str) {
        let total: u32 = self.kinds.iter().map(|(_, _, weight)| weight).sum();
        let mut drawn = self.chance.random_range(0..total);
        for (fault, name, weight) in &self.kinds {
            if drawn < *weight {
                return (*fault, name);
            }
            drawn -= weight;
        }
        (Fault::Cut, "fault: link cut")
    }

    fn seconds(&mut self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.chance.random_range(range.start * 1_000..range.end * 1_000))
    }

    /// A random duration: mostly short, sometimes long enough to exceed timeouts.
    fn random_duration(&mut self) -> Duration {
        match self.chance.random_range(0..10) {
            0..4 => self.seconds(0..5),
            4..8 => self.seconds(5..60),
            _ => self.seconds(60..150),
        }
    }
}

impl World {
    /// Injects the next fault.
    pub(crate) fn inject_fault(&mut self) {
        let (fault, name) = self.faults.next();
        self.kernel.counts.add(name);
        self.kernel.wake_log();
        let now = self.kernel.now();
        self.kernel.trace.note(now, 7, name.as_bytes(), || name);
        match fault {
            Fault::KillMaster => {
                let node = self.pick_master();
                self.restart_later(node);
            }
            Fault::CutOffMaster => self.cut_off_master(),
            Fault::HandOver => self.hand_over(),
            Fault::ReplaceMaster => self.replace_master(),
            Fault::KillAgent => {
                let node = self.pick_agent();
                self.restart_later(node);
            }
            Fault::KillMarathon => self.restart_later(self.marathon.node),
            Fault::KillFramework => {
                let node = self.pick_framework();
                self.restart_later(node);
            }
            Fault::KillLauncher => {
                let index = self.faults.chance.random_range(0..self.agents.len());
                self.agents[index].launcher_killed(&mut self.kernel);
            }
            Fault::KillInTheMiddle => {
                let node = self.pick_node();
                let after = self.faults.chance.random_range(0..12);
                self.kernel.process_mut(node).dies_after = Some(after);
            }
            Fault::Pause => self.pause(),
            Fault::Cut | Fault::CutOne => {
                let (node, master) = self.pick_pair();
                let just_one = fault == Fault::CutOne;
                let Kernel { network, schedule, .. } = &mut self.kernel;
                let cut = network.cut(schedule, node, master, just_one);
                if cut > 0 {
                    self.kernel.counts.add("connections were cut");
                }
            }
            Fault::BlockOneWay => {
                let (node, master) = self.pick_pair();
                match self.faults.chance.random_bool(0.5) {
                    true => self.block(node, master),
                    false => self.block(master, node),
                }
            }
            Fault::BlockBothWays => {
                let (node, master) = self.pick_pair();
                self.block(node, master);
                self.block(master, node);
            }
            Fault::SlowNetwork => {
                self.kernel.network.slow = self.faults.chance.random_range(0.01..0.5);
                self.kernel.network.slowest = self.faults.seconds(0..8);
                self.later(SimulationEvent::FastAgain);
            }
            Fault::SlowDisk => {
                let node = self.pick_node();
                self.kernel.process_mut(node).sync_max = self.faults.seconds(0..12);
                self.later(SimulationEvent::DiskFastAgain { node });
            }
            Fault::FullDisk => self.fill_disk(),
            Fault::ClockJump => {
                let node = self.pick_node();
                let nanos = self.faults.chance.random_range(-600_000_000_000..600_000_000_000);
                self.kernel.process_mut(node).clock.jump(nanos);
            }
            Fault::Reboot => {
                let node = self.pick_agent();
                self.kill(node, true);
                let back = self.faults.random_duration() + Duration::from_secs(2);
                self.kernel.schedule.at(now + back, Event::Start { node });
            }
            Fault::StopAgent => {
                let index = self.faults.chance.random_range(0..self.agents.len());
                self.agents[index].stop(&mut self.kernel);
            }
        }
        let wait = self.faults.pause.mul_f64(self.faults.chance.random_range(0.1..1.9));
        self.kernel.schedule.at(now + wait, Event::SimulationEvent(SimulationEvent::Fault));
    }

    /// Cuts a master off from the other masters in one direction or both. Agents and frameworks
    /// still reach it.
    fn cut_off_master(&mut self) {
        let master = self.pick_master();
        let (there, back) = [(true, true), (true, true), (true, false), (false, true)]
            [self.faults.chance.random_range(0..4)];
        for other in (0..self.kernel.masters).map(Node).filter(|other| *other != master) {
            if there {
                self.block(master, other);
            }
            if back {
                self.block(other, master);
            }
        }
    }

    fn hand_over(&mut self) {
        let Some(leader) = self.leader() else { return };
        let leader = &mut self.masters[usize::from(leader.0)].member;
        let others = leader.members().into_iter().map(|it| it.member.id);
        let mut others: Vec<_> = others.filter(|id| *id != leader.name().id).collect();
        if !others.is_empty() {
            let to = others.swap_remove(self.faults.chance.random_range(0..others.len()));
            leader.transfer(&mut self.kernel, to);
        }
    }

    /// Removes a master as an operator would, retrying until it is done, and lets it join again
    /// with an empty disk.
    fn replace_master(&mut self) {
        let any = Node(self.faults.chance.random_range(0..self.kernel.masters));
        let node = self.replaced.unwrap_or(any);
        let name = self.masters[usize::from(node.0)].member.name();
        if let Some(leader) = self.leader() {
            let last = self.kernel.truth.log.last_applied();
            let member = &mut self.masters[usize::from(leader.0)].member;
            let knows_all = member.registry().is_some_and(|(_, applied)| applied == last);
            let known = member.members().into_iter().find(|it| it.member.id == name.id);
            match (known, self.replaced) {
                (None, Some(_)) if knows_all => {
                    self.replaced = None;
                    self.restart_later(node);
                    return self.masters[usize::from(node.0)].replace();
                }
                _ if leader == node => self.hand_over(),
                (Some(known), None) if known.is_voter && self.kernel.masters > 1 => {
                    self.replaced = Some(node);
                }
                (Some(_), Some(_)) => {
                    member.change(&mut self.kernel, Kind::Removed, name);
                }
                _ => {}
            }
        }
        if self.replaced.is_some() {
            let again = self.kernel.now() + Duration::from_secs(1);
            self.kernel.schedule.at(again, Event::SimulationEvent(SimulationEvent::Replace));
        }
    }

    fn pause(&mut self) {
        let node = self.pick_node();
        if !self.kernel.process(node).up || self.kernel.process(node).paused {
            return;
        }
        self.kernel.process_mut(node).paused = true;
        let life = self.kernel.process(node).life;
        let at = self.kernel.now() + self.faults.random_duration();
        self.kernel.schedule.at(at, Event::Resume { node, life });
    }

    fn block(&mut self, from: Node, to: Node) {
        self.kernel.network.block(from, to);
        self.later(SimulationEvent::Unblock { from, to });
    }

    fn fill_disk(&mut self) {
        let node = self.pick_node();
        self.kernel.process_mut(node).disk_full = true;
        if let Role::Agent(index) = self.role(node) {
            self.agents[index].report_disk_space(&mut self.kernel);
        }
        self.later(SimulationEvent::RoomAgain { node });
    }

    fn later(&mut self, story: SimulationEvent) {
        let at = self.kernel.now() + self.faults.random_duration();
        self.kernel.schedule.at(at, Event::SimulationEvent(story));
    }

    /// Ends one fault.
    pub(crate) fn end_fault(&mut self, story: &SimulationEvent) {
        match story {
            SimulationEvent::Unblock { from, to } => {
                self.kernel.network.unblock(&mut self.kernel.schedule, *from, *to);
                self.mark_reachable(*from);
            }
            SimulationEvent::RoomAgain { node } => {
                self.kernel.process_mut(*node).disk_full = false;
                if let Role::Agent(index) = self.role(*node) {
                    self.agents[index].report_disk_space(&mut self.kernel);
                }
            }
            SimulationEvent::FastAgain => self.kernel.network.slow = 0.0,
            SimulationEvent::DiskFastAgain { node } => {
                self.kernel.process_mut(*node).sync_max = SYNC_MAX;
            }
            SimulationEvent::Replace => self.replace_master(),
            SimulationEvent::Fault
            | SimulationEvent::User
            | SimulationEvent::StopFaults
            | SimulationEvent::WindDown
            | SimulationEvent::Endpoints
            | SimulationEvent::Volumes
            | SimulationEvent::Inspect => {}
        }
    }

    /// Ends all faults. Processes that are down restart by themselves.
    pub(crate) fn end_all_faults(&mut self) {
        self.kernel.network.unblock_all(&mut self.kernel.schedule);
        self.kernel.network.slow = 0.0;
        for number in 0..self.kernel.nodes.len() {
            let node = Node(u8::try_from(number).expect("a handful of processes"));
            let process = self.kernel.process_mut(node);
            process.sync_max = SYNC_MAX;
            process.clock.correct_wall_clock();
            process.dies_after = None;
            if process.paused {
                self.kernel.resume(node);
            }
            self.end_fault(&SimulationEvent::RoomAgain { node });
        }
    }

    fn pick_agent(&mut self) -> Node {
        let index = self.faults.chance.random_range(0..self.agents.len());
        self.agents[index].node
    }

    fn pick_framework(&mut self) -> Node {
        if let Some(jobs) = &self.jobs
            && self.faults.chance.random_bool(0.7)
        {
            return jobs.node;
        }
        let index = self.faults.chance.random_range(0..self.batches.len());
        self.batches[index].node
    }

    fn pick_node(&mut self) -> Node {
        let number = self.faults.chance.random_range(0..self.kernel.nodes.len());
        Node(u8::try_from(number).expect("a handful of processes"))
    }

    /// Picks a master, the leader in most cases.
    fn pick_master(&mut self) -> Node {
        let any = Node(self.faults.chance.random_range(0..self.kernel.masters));
        let leader = self.leader().filter(|_| self.faults.chance.random_bool(0.6));
        leader.unwrap_or(any)
    }

    /// Picks a master and any other process.
    fn pick_pair(&mut self) -> (Node, Node) {
        let master = self.pick_master();
        let mut other = self.pick_node();
        while other == master {
            other = self.pick_node();
        }
        (other, master)
    }
}
