//! The agent's container runtimes, as the core knows them: which there are, and what they can do.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::abilities::Ability;
use meros_proto::containers::{Capabilities, Feature, RuntimeKind};

use crate::needs::{Needs, unsupported};

/// The runtimes of this agent.
#[derive(Debug)]
pub(crate) struct Runtimes {
    /// What each can do; `None` until it has said so.
    capabilities: BTreeMap<RuntimeKind, Option<Capabilities>>,
    /// Why the built-in one has no images, mounts and networks.
    without_namespaces: Option<String>,
    /// All of them get GPUs from the agent.
    has_gpus: bool,
    /// Those whose daemon doesn't answer.
    down: BTreeSet<RuntimeKind>,
    /// What the Docker daemon has. It is only passed on to the master.
    pub(crate) docker_inventory: Vec<String>,
    /// The entry for an outage of the cluster's networks. It is only passed on, too.
    pub(crate) network_outage: Option<String>,
    /// Likewise, those of the CSI drivers.
    pub(crate) csi_drivers: Vec<String>,
    /// One of the disks that tasks write to is nearly full.
    pub(crate) is_disk_low: bool,
}

impl Runtimes {
    /// The built-in runtime has no features beyond plain commands until it reports some.
    pub(crate) fn new(kinds: &BTreeSet<RuntimeKind>, without_namespaces: Option<String>) -> Self {
        let initially = |kind| (kind == RuntimeKind::Mesos).then(Capabilities::default);
        Self {
            capabilities: kinds.iter().map(|kind| (*kind, initially(*kind))).collect(),
            without_namespaces,
            has_gpus: false,
            down: BTreeSet::new(),
            docker_inventory: Vec::new(),
            network_outage: None,
            csi_drivers: Vec::new(),
            is_disk_low: false,
        }
    }

    pub(crate) fn with_gpus(self, has_gpus: bool) -> Self {
        Self { has_gpus, ..self }
    }

    /// The entries of the agent's list of runtimes that change while it runs. The link has one field for them.
    pub(crate) fn changing_entries(&self) -> Vec<String> {
        let others = self.network_outage.iter().chain(&self.docker_inventory);
        let of_disks = self.is_disk_low.then(|| Ability::DiskLow.name().to_owned());
        of_disks.into_iter().chain(others.chain(&self.csi_drivers).cloned()).collect()
    }

    pub(crate) fn add(&mut self, kind: RuntimeKind) {
        self.capabilities.insert(kind, None);
    }

    /// Takes in what a runtime can do from now on. A runtime that the agent doesn't have is ignored.
    pub(crate) fn update(&mut self, kind: RuntimeKind, capabilities: Capabilities) {
        if let Some(known) = self.capabilities.get_mut(&kind) {
            *known = Some(capabilities);
        }
    }

    /// Returns whether that is news.
    pub(crate) fn set_available(&mut self, kind: RuntimeKind, is_available: bool) -> bool {
        if is_available { self.down.remove(&kind) } else { self.down.insert(kind) }
    }

    pub(crate) fn is_down(&self, kind: RuntimeKind) -> bool {
        self.down.contains(&kind)
    }

    /// Why a task with these needs can't run here, for its framework. A runtime that hasn't said what it can
    /// do, since its daemon is away, decides itself.
    pub(crate) fn refusal(&self, needs: &Needs) -> Option<String> {
        let Some(capabilities) = self.capabilities.get(&needs.runtime) else {
            return Some(match (needs.runtime, &self.without_namespaces) {
                (RuntimeKind::Docker, Some(why)) => {
                    format!(
                        "This agent can't run images: it has no Docker daemon to use, and {why}"
                    )
                }
                (kind, _) => missing(kind).to_owned(),
            });
        };
        let capabilities = capabilities.as_ref()?;
        let has =
            |feature| capabilities.has(feature) || (feature == Feature::Gpus && self.has_gpus);
        let lacking = needs.features.iter().find(|feature| !has(**feature))?;
        let needs_namespaces = needs.runtime == RuntimeKind::Mesos
            && !matches!(lacking, Feature::Gpus | Feature::VolumeDrivers);
        Some(match self.without_namespaces.as_ref().filter(|_| needs_namespaces) {
            Some(why) => format!("This agent can't provide {lacking}, because {why}"),
            None => unsupported(&lacking.to_string()),
        })
    }
}

fn missing(kind: RuntimeKind) -> &'static str {
    match kind {
        RuntimeKind::Docker => {
            "This agent does not run Docker containers: start it with \
             --containerizers=mesos,docker on a host that has a Docker daemon"
        }
        RuntimeKind::Mesos => {
            "This agent runs nothing but Docker containers: start it with \
             --containerizers=mesos,docker to have it run commands"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_refused_for_a_missing_runtime_or_for_the_first_feature_that_its_runtime_lacks() {
        let both = BTreeSet::from([RuntimeKind::Mesos, RuntimeKind::Docker]);
        let needs = |runtime, features: &[Feature]| Needs { runtime, features: features.to_vec() };
        let bridged = needs(RuntimeKind::Docker, &[Feature::Images, Feature::Networks]);
        let mut runtimes = Runtimes::new(&both, None);
        assert_eq!(runtimes.refusal(&bridged), None, "its daemon may be away");
        runtimes.update(RuntimeKind::Docker, Capabilities([Feature::Images].into()));
        let refusal = runtimes.refusal(&bridged);
        assert_eq!(refusal.as_deref(), Some("This agent does not support container networks yet"));
        let image = needs(RuntimeKind::Mesos, &[Feature::Images]);
        assert!(
            runtimes.refusal(&image).is_some() && runtimes.refusal(&Needs::default()).is_none()
        );

        let mut plain = Runtimes::new(&BTreeSet::from([RuntimeKind::Mesos]), None);
        plain.update(RuntimeKind::Docker, Capabilities([Feature::Images].into()));
        let refusal = plain.refusal(&bridged).expect("there is no such runtime");
        assert!(refusal.contains("--containerizers=mesos,docker"), "{refusal}");

        let confined = Runtimes::new(&[RuntimeKind::Mesos].into(), Some("the cause".to_owned()));
        let gpus = needs(RuntimeKind::Mesos, &[Feature::Gpus]);
        let has_cause = |needs| confined.refusal(needs).is_some_and(|it| it.ends_with("the cause"));
        assert_eq!([&bridged, &image, &gpus].map(has_cause), [true, true, false]);
    }
}
