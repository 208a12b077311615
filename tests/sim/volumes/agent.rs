//! An agent's steps, as in `agent/storage/src/volumes`: claim, create, confirm, mount; release, evict, delete.

use std::collections::BTreeMap;

use meros_agent_core::effect::Launch;
use meros_agent_core::input::{ContainerEvent, Input};
use meros_agent_core::task::TaskKey;
use meros_objects::kinds::volume::{Home, Status};
use meros_proto::ids::{AgentId, ContainerId};
use meros_proto::v1;

use super::{Location, Volumes, is_movable, is_quick, is_removed, later, volume_of};
use crate::kernel::Kernel;
use crate::processes::agent::AgentProcess;
use crate::wire;

#[derive(Debug, Default)]
pub(crate) struct HostVolumes {
    /// The id in the agent's log.
    pub(crate) agent: Option<AgentId>,
    pub(crate) users: BTreeMap<ContainerId, User>,
}

/// A container with a volume, from its preparation until it is forgotten.
#[derive(Debug)]
pub(crate) struct User {
    pub(crate) task: TaskKey,
    pub(crate) agent: AgentId,
    pub(crate) volume: String,
    /// In an ordered app.
    pub(crate) number: Option<String>,
    /// Its agent was removed while it ran, by which an operator says that it doesn't.
    pub(crate) is_given_up: bool,
    stage: Stage,
}

#[derive(Debug, Clone)]
enum Stage {
    Claiming,
    Confirming(Location),
    Mounted(Location),
    Failed,
}

impl HostVolumes {
    /// Returns false if the task has no volume.
    pub(crate) fn prepare(&mut self, launch: &Launch) -> bool {
        let info: v1::TaskInfo =
            wire::decoded(&launch.task.encoded).expect("the agent has read it");
        let Some(volume) = volume_of(&info).map(str::to_owned) else { return false };
        let mut variables =
            info.command.iter().flat_map(|it| &it.environment).flat_map(|it| &it.variables);
        let number = variables
            .find(|it| it.name() == "MARATHON_INSTANCE_NUMBER")
            .and_then(|it| it.value.clone());
        let (task, agent) = (launch.task.key.clone(), launch.agent.clone());
        self.users.insert(
            launch.container.clone(),
            User { task, agent, volume, number, is_given_up: false, stage: Stage::Claiming },
        );
        true
    }

    /// Returns whether the container was being prepared.
    pub(crate) fn interrupt(&mut self, container: &ContainerId) -> bool {
        let user = self.users.get_mut(container).filter(|it| it.is_waiting());
        user.map(|it| it.stage = Stage::Failed).is_some()
    }

    pub(super) fn has(&self, volume: &str) -> bool {
        self.users.values().any(|it| it.volume == volume)
    }
}

impl User {
    pub(crate) fn mount(&self) -> Option<&Location> {
        if let Stage::Mounted(location) = &self.stage { Some(location) } else { None }
    }

    fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Claiming | Stage::Confirming(_))
    }

    /// One request to the leader. Returns the stage that follows from its answer.
    fn ask(&self, volumes: &mut Volumes, host: usize, home: &Home) -> Result<Stage, String> {
        let is_movable = is_movable(&self.volume);
        if let Stage::Confirming(location) = &self.stage {
            let status = volumes.statuses.get_mut(&self.volume).filter(|it| it.id == location.1);
            let has_claim = status.is_some_and(|it| it.set_created(&home.disk, is_movable));
            return has_claim
                .then(|| Stage::Mounted(location.clone()))
                .ok_or("the claim has ended".into());
        }
        let new = Status { id: volumes.new_id(), ..Status::default() };
        let status = volumes.statuses.entry(self.volume.clone()).or_insert(new);
        status.claim(home)?;
        let location = ((!is_movable).then_some(host), status.id.clone());
        if status.generation > 0 {
            return Ok(Stage::Mounted(location));
        }
        volumes.disks.entry(location.clone()).or_default();
        Ok(Stage::Confirming(location))
    }
}

impl AgentProcess {
    /// `None` while the masters would refuse it. Its work directory has the name of its host.
    pub(super) fn home(&self, kernel: &Kernel) -> Option<Home> {
        let id = self.volumes.agent.as_ref().filter(|it| !is_removed(kernel, it.as_str()))?;
        let hostname = self.host.hostname.clone();
        Some(Home { id: id.to_string(), disk: hostname.clone(), hostname })
    }

    /// It can talk to the leader.
    pub(super) fn tend_volumes(&mut self, kernel: &mut Kernel, volumes: &mut Volumes) {
        let Some(home) = self.home(kernel) else { return };
        self.follow_duties(kernel, volumes, &home);
        let mut events = Vec::new();
        for (container, user) in self.volumes.users.iter_mut().filter(|it| it.1.is_waiting()) {
            let answer = user.ask(volumes, self.index, &home);
            // The answer is lost.
            if !is_quick(kernel) {
                continue;
            }
            user.stage = answer.clone().unwrap_or(Stage::Failed);
            match answer {
                Ok(Stage::Mounted(_)) => events.push((container.clone(), ContainerEvent::Prepared)),
                Ok(_) => {}
                Err(message) => {
                    kernel.counts.add("a claim was refused");
                    events.push((container.clone(), ContainerEvent::LaunchFailed { message }));
                }
            }
        }
        events.into_iter().for_each(|it| self.handle_launcher_event(kernel, it));
    }

    fn follow_duties(&mut self, kernel: &mut Kernel, volumes: &mut Volumes, home: &Home) {
        for (name, status) in &mut volumes.statuses {
            status.hand_over(home);
            let users = self.volumes.users.iter().filter(|it| it.1.volume == *name);
            let Some(claim) = status.claim_of(&home.disk) else {
                let served = users.filter(|it| it.1.mount().is_some());
                let served = Vec::from_iter(served.map(|it| it.0.clone()));
                if !served.is_empty() {
                    self.feed(kernel, Input::Evict(served));
                }
                continue;
            };
            let containers = Vec::from_iter(users.map(|it| it.0.clone()));
            if containers.is_empty() {
                volumes.releases.push((
                    name.clone(),
                    status.id.clone(),
                    claim.number,
                    later(kernel),
                ));
            } else if status.is_stopped() {
                kernel.counts.add("a move stopped a task");
                self.feed(kernel, Input::Evict(containers));
            }
        }
        for (_, id) in volumes.deletions.extract_if(.., |it| it.0 == home.disk) {
            // A deletion waits for a round that writes to the copy.
            volumes.rounds.retain(|it| !it.will_write(&id));
            volumes.disks.remove(&(Some(self.index), id));
        }
    }
}
