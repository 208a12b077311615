//! Which volumes of an agent have to move together, and which agents suit their instances.

use std::collections::BTreeSet;

use meros_api::apps::{Relocation, Relocations};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::agents::Agent;
use meros_cli_shared::output::numbers::number;
use meros_objects::Object;
use meros_objects::kinds::volume::Volume;

#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) namespace: String,
    pub(super) names: BTreeSet<String>,
    pub(super) users: Vec<Relocation>,
}

/// Whether a volume is a directory with data on this agent.
pub(super) fn is_movable_from(volume: &Object, agent: &str) -> bool {
    let status = volume.volume_status();
    volume.spec().is_some_and(|it: Volume| it.is_directory())
        && status.generation > 0
        && status.agent.is_some_and(|it| it.id == agent)
}

/// Divides those of `volumes` that can leave the agent.
pub(super) async fn on_agent(marathon: &str, agent: &str, volumes: &[Object]) -> Vec<Group> {
    let path = format!("/v2/relocations?agent={}", encoded(agent));
    let answer = Api::marathon(marathon).get(&path).await.unwrap_or_else(|failure| {
        errln!("warning: the apps' constraints and resources aren't checked: {}", failure.what());
        Relocations::default()
    });
    let volumes = || volumes.iter().filter(|it| is_movable_from(it, agent));
    let mut groups = Vec::from_iter(volumes().map(|it| Group {
        namespace: it.key.namespace.clone(),
        names: [it.key.name.clone()].into(),
        users: Vec::new(),
    }));
    for volume in volumes() {
        let together = volume.volume_status().moving.unwrap_or_default().together;
        let group = take_joined(&mut groups, &volume.key.namespace, &together);
        groups.extend(group);
    }
    for user in answer.relocations {
        let Some(mut group) = take_joined(&mut groups, &user.namespace, &user.volumes) else {
            continue;
        };
        group.users.extend((user.instances > 0).then_some(user));
        groups.push(group);
    }
    groups
}

/// Takes out the groups that have any of these volumes, as one.
pub(super) fn take_joined(
    groups: &mut Vec<Group>,
    namespace: &str,
    names: &[String],
) -> Option<Group> {
    let has_one = |it: &mut Group| {
        it.namespace == namespace && names.iter().any(|name| it.names.contains(name))
    };
    groups.extract_if(.., has_one).reduce(|mut all, other| {
        all.names.extend(other.names);
        all.users.extend(other.users);
        all
    })
}

impl Group {
    /// `volume a`, or `volumes a, b in namespace shop`.
    pub(super) fn title(&self) -> String {
        let names = Vec::from_iter(self.names.iter().map(String::as_str)).join(", ");
        let plural = if self.names.len() > 1 { "s" } else { "" };
        format!("volume{plural} {names} in namespace {}", self.namespace)
    }

    /// The CPUs and the memory of its instances.
    pub(super) fn needs(&self) -> (f64, f64) {
        let sum = |of: fn(&Relocation) -> f64| {
            self.users.iter().map(|it| of(it) * f64::from(it.instances)).sum()
        };
        (sum(|it| it.cpus), sum(|it| it.mem))
    }

    /// Why its instances couldn't run on an agent.
    pub(super) fn objection(&self, agent: &Agent) -> Option<String> {
        let title = agent.title();
        if let Some(user) = self.users.iter().find(|it| !it.agents.contains(&agent.id)) {
            return Some(format!(
                "agent {title} doesn't meet the constraints or needs of {}",
                user.app_id
            ));
        }
        let ((cpus, mem), total, used) = (self.needs(), &agent.resources, &agent.used_resources);
        // Mesos counts in thousandths.
        let is_full = used.cpus + cpus > total.cpus + 0.0005 || used.mem + mem > total.mem + 0.0005;
        is_full.then(|| {
            format!("agent {title} doesn't have {} cpus and {} MiB free", number(cpus), number(mem))
        })
    }
}
