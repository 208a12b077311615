//! Named volumes. The rules of [`Status`] and both frameworks' placement are the real ones. The masters' store and the
//! agents' steps are models of their shells, which take turns beside the other processes and share their faults.
//!
//! [`crate::invariants::volumes`] judges by the disks and by the processes that really run.

mod agent;
mod mirror;
mod moves;
mod users;

use std::collections::BTreeMap;

use meros_objects::kinds::volume::Status;
use meros_proto::v1;
use rand::RngExt;

pub(crate) use agent::HostVolumes;
pub(crate) use mirror::Mirror;
pub(crate) use users::{APPS, JOBS, with_named_volume};

use crate::clock::Time;
use crate::invariants::volumes::VolumeWatch;
use crate::kernel::Kernel;
use crate::network::Node;
use crate::schedule::{Event, SimulationEvent};
use crate::world::World;

/// By the volumes' names.
pub(crate) type Statuses = BTreeMap<String, Status>;
/// A host, or none for storage that all reach, and the id under which data lies there.
pub(crate) type Location = (Option<usize>, String);

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    /// What the masters have committed.
    statuses: Statuses,
    /// Their orders to delete data: a work directory, and an id.
    deletions: Vec<(String, String)>,
    /// Releases on their way, which may outlast their agent: a volume's name and id, a claim's number, and the arrival.
    releases: Vec<(String, String, u64, Time)>,
    /// The names of removed volumes, the identities that a user gives up for each, and when.
    acceptances: Vec<(String, Vec<String>, Time)>,
    rounds: Vec<moves::Round>,
    /// The last write that each copy has; 0 if it is empty.
    disks: BTreeMap<Location, u64>,
    last_id: u64,
    watch: VolumeWatch,
}

impl World {
    pub(crate) fn take_volume_turn(&mut self) {
        let leader = self.leader();
        let Self { volumes: Some(volumes), kernel, agents, marathon, jobs, .. } = self else {
            return;
        };
        let is_connected =
            |kernel: &Kernel, node| leader.is_some_and(|it| can_talk(kernel, node, it));
        for user in agents.iter_mut().flat_map(|it| it.volumes.users.values_mut()) {
            user.is_given_up |= is_removed(kernel, user.agent.as_str());
        }
        if let Some((rule, how)) = volumes.watch.write(kernel, agents, &mut volumes.disks) {
            kernel.report_violation(rule, how);
        }
        if leader.is_some() {
            volumes.end_claims(kernel);
            volumes.accept_replacements(kernel.now());
        }
        for agent in agents.iter_mut() {
            if is_connected(kernel, agent.node) && is_quick(kernel) {
                agent.tend_volumes(kernel, volumes);
            }
        }
        if let Some(leader) = leader {
            volumes.advance_moves(kernel, agents, leader);
        }
        if is_connected(kernel, marathon.node) && is_quick(kernel) {
            marathon.show_volumes(kernel, &volumes.statuses);
        }
        if let Some(jobs) = jobs
            && is_connected(kernel, jobs.node)
            && is_quick(kernel)
        {
            jobs.show_volumes(kernel, &volumes.statuses);
        }
        let next = kernel.now() + kernel.micros(50_000..800_000);
        kernel.schedule.at(next, Event::SimulationEvent(SimulationEvent::Volumes));
    }

    /// In the end nothing moves, each claim has a task, each task has its claim, and each copy on a host is a volume's.
    pub(crate) fn find_unsettled_volume(&self) -> Option<String> {
        let volumes = self.volumes.as_ref()?;
        let is_used = |name: &str| self.agents.iter().any(|it| it.volumes.has(name));
        let open = volumes
            .statuses
            .iter()
            .find(|(name, it)| it.moving.is_some() || it.claims.is_empty() == is_used(name));
        let is_stray = |(host, id): &Location| {
            host.is_some() && volumes.statuses.values().all(|it| it.id != *id)
        };
        let stray = volumes.disks.iter().find(|(at, write)| **write > 0 && is_stray(at));
        let mut users = self.agents.iter().flat_map(|it| it.volumes.users.values());
        let unclaimed = users.find(|user| {
            let claims = volumes.statuses.get(&user.volume).map(|it| &it.claims);
            claims.is_some_and(|all| all.iter().all(|it| it.agent != user.agent.as_str()))
        });
        open.map(|it| format!("{it:?}"))
            .or(stray.map(|it| format!("{it:?} is of no volume")))
            .or(unclaimed.map(|it| format!("{it:?} has no claim")))
    }
}

impl Volumes {
    /// Those that were released, in any order, and those of removed agents.
    fn end_claims(&mut self, kernel: &mut Kernel) {
        for (name, id, number, _) in self.releases.extract_if(.., |it| it.3 <= kernel.now()) {
            if let Some(status) = self.statuses.get_mut(&name).filter(|it| it.id == id) {
                status.end_claims(|it| it.number == number);
            }
        }
        for status in self.statuses.values_mut() {
            status.end_claims(|it| is_removed(kernel, &it.agent));
        }
    }

    fn new_id(&mut self) -> String {
        self.last_id += 1;
        format!("id{}", self.last_id)
    }
}

fn is_removed(kernel: &Kernel, agent: &str) -> bool {
    let registry = &kernel.truth.registry;
    let mut known = registry.admitted().keys().chain(registry.unreachable().map(|it| it.0));
    known.all(|it| it.as_str() != agent)
}

/// The tasks of these tests have at most one.
fn volume_of(task: &v1::TaskInfo) -> Option<&str> {
    let mut volumes = task.container.as_ref()?.volumes.iter();
    volumes.find_map(|it| Some(it.source.as_ref()?.docker_volume.as_ref()?.name()))
}

/// Its storage is on no host, and takes one agent at a time.
fn is_movable(name: &str) -> bool {
    name.contains("disk")
}

fn can_talk(kernel: &Kernel, one: Node, other: Node) -> bool {
    let sends = |from, to| {
        let process = kernel.process(from);
        process.up && !process.paused && !kernel.network.is_blocked(from, to)
    };
    sends(one, other) && sends(other, one)
}

/// When a step that begins now ends: mostly soon, and sometimes after a task has stopped and started again.
fn later(kernel: &mut Kernel) -> Time {
    let most = if is_quick(kernel) { 1_000_000 } else { 20_000_000 };
    kernel.now() + kernel.micros(1_000..most)
}

fn is_quick(kernel: &mut Kernel) -> bool {
    !kernel.injects_faults || kernel.chance.random_bool(0.6)
}
