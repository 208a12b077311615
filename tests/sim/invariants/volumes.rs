//! Invariants of named volumes. Each running task keeps writing to its copy, and expects the volume's last write there.
//!
//! Claims aren't consulted. Only a task on an agent that an operator has declared gone is excused: it writes nothing.

use std::collections::BTreeMap;

use super::Breach;
use crate::kernel::Kernel;
use crate::processes::agent::AgentProcess;
use crate::volumes::Location;

#[derive(Debug, Default)]
pub(crate) struct VolumeWatch {
    /// Numbers the writes to all volumes.
    writes: u64,
    /// By the volumes' names.
    last_writes: BTreeMap<String, u64>,
    /// The number under which each was first used.
    numbers: BTreeMap<String, Option<String>>,
}

impl VolumeWatch {
    /// A user has removed a volume.
    pub(crate) fn record_removal(&mut self, name: &str) {
        self.last_writes.remove(name);
    }

    /// Lets each running task read and write once.
    pub(crate) fn write(
        &mut self,
        kernel: &mut Kernel,
        agents: &[AgentProcess],
        disks: &mut BTreeMap<Location, u64>,
    ) -> Option<Breach> {
        if let Some((name, _)) =
            self.last_writes.iter().find(|(_, last)| disks.values().all(|it| it != *last))
        {
            return Some((
                "no data is deleted without a request",
                format!("no disk has the last write to {name}"),
            ));
        }
        let mut hosts = BTreeMap::new();
        for agent in agents {
            for (container, user) in &agent.volumes.users {
                if !agent.launcher.is_alive(container) || user.is_given_up {
                    continue;
                }
                let name = &user.volume;
                let how =
                    |what| format!("{} on host {} has {name}, {what}", user.task, agent.index);
                if let Some(other) = hosts.insert(name, agent.index).filter(|it| *it != agent.index)
                {
                    return Some((
                        "no volume is mounted on two agents",
                        how(format!("as host {other} does")),
                    ));
                }
                let first = self.numbers.entry(name.clone()).or_insert(user.number.clone());
                if *first != user.number {
                    return Some((
                        "a volume is never used under another number",
                        how(format!("which is of {first:?}")),
                    ));
                }
                let last = self.last_writes.entry(name.clone()).or_default();
                match user.mount().and_then(|it| disks.get_mut(it)) {
                    Some(found) if found == last => {
                        self.writes += 1;
                        (*found, *last) = (self.writes, self.writes);
                    }
                    found => {
                        return Some((
                            "no task has an empty or outdated copy",
                            how(format!("with {found:?} and not {last}")),
                        ));
                    }
                }
                kernel.counts.add(match user.task.task.as_str().contains(".instance-") {
                    true => "an app wrote to a named volume",
                    false => "a job wrote to a named volume",
                });
            }
        }
        None
    }
}
