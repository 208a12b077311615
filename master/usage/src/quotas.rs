//! Adds up what each namespace uses on all hosts, and derives each agent's policy and what needs attention.
//!
//! Agents enforce a disk quota themselves, since they see who grows: each learns what is used elsewhere. For a memory
//! quota the leader chooses the tasks, so that no more end than are needed.
//!
//! A namespace's trash may hold as much as its quota, so that a removal makes room and a restore ends no task. What it
//! holds beyond that counts as use.
//!
//! An agent's numbers count only for the namespaces and volumes that the leader knows to be on it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use meros_api::usage::{NamespaceUse, Problem, VolumeUse};
use meros_link::usage as link;
use meros_link::usage::{AgentSamples, NamespaceLimits, NamespaceSample, Policy, VolumeLimits};
use meros_master_core::Snapshot;
use meros_master_core::registry::PriorityClass;
use meros_namespaces::{Burst, Namespace, memory_victims};
use meros_objects::kinds::namespace::of_role;
use meros_objects::kinds::volume::{Cause, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{DEFAULT_NAMESPACE, Key, Object, Spec, Table};
use meros_proto::cluster_version::{ClusterVersion, Gate};
use meros_proto::task_state::holds_resources;

use super::rights::Rights;

const NOT_ENFORCED: &str = "`meros quota enforce on` would stop that";
/// Of one agent.
const FINDINGS_MAX: usize = 64;

/// The agents' latest samples without those of tasks, by their ids.
pub(super) type Samples = HashMap<String, Arc<AgentSamples>>;

/// The result of one survey.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    /// What is the same for all agents.
    common: Policy,
    /// The rest, by the agent's id.
    agents: HashMap<String, Policy>,
    pub(super) namespaces: Vec<NamespaceUse>,
    pub(super) volumes: Vec<VolumeUse>,
    problems: Vec<Problem>,
}

/// What a survey needs of the leader's state.
#[derive(Debug, Default)]
pub(super) struct Cluster<'a> {
    /// The agents' ids, each with the first parts of the roles that have tasks or reservations there.
    roles: HashSet<(&'a str, &'a str)>,
    hostnames: HashMap<&'a str, &'a str>,
}

/// What a survey needs of the objects. It is copied, so that their lock is held only briefly.
#[derive(Debug)]
pub(super) struct Stored {
    enforces: bool,
    version: ClusterVersion,
    namespaces: Vec<Arc<Object>>,
    volumes: Vec<Arc<Object>>,
    /// The entries of the trash whose namespaces exist.
    trash: Vec<Arc<Object>>,
}

impl<'a> Cluster<'a> {
    pub(super) fn of(snapshot: &'a Snapshot, stored: &Stored) -> Self {
        let agents = snapshot.agents.iter();
        let hostnames = agents.clone().map(|it| (it.id.as_str(), &*it.spec.hostname)).collect();
        if stored.namespaces.is_empty() {
            return Self { roles: HashSet::new(), hostnames };
        }
        let tasks = snapshot.frameworks.iter().flat_map(|it| it.tasks.iter());
        let tasks = tasks.filter(|it| holds_resources(it.state) && !it.role.is_star());
        let reserved = agents.flat_map(|agent| {
            agent.spec.resources.iter().filter_map(|it| Some((&agent.id, it.reserved_role()?)))
        });
        let all = tasks.map(|it| (&it.agent, &it.role)).chain(reserved);
        Self {
            roles: all.map(|(id, role)| (id.as_str(), of_role(role.as_str()))).collect(),
            hostnames,
        }
    }
}

impl Stored {
    pub(super) fn of(table: &Table) -> Self {
        let all = |kind| table.list(kind, None).filter(|it| !it.is_removed()).cloned().collect();
        let (namespaces, volumes) = (all(Namespace::KIND.name), all(Volume::KIND.name));
        let trash = table.list(VolumeDeletion::KIND.name, None);
        let trash = trash.filter(|it| table.owner_of_deletion(it).is_some()).cloned().collect();
        let (enforces, version) = (table.enforces_quotas(), table.cluster_version());
        Self { enforces, version, namespaces, volumes, trash }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.volumes.is_empty()
    }

    /// The MiB of removed and replaced volumes, by namespace. What an operator's drain leaves isn't a team's doing.
    /// `sizes` are by the ids of agent and copy.
    fn trash_sizes(&self, sizes: &HashMap<(&str, &str), f64>) -> HashMap<String, f64> {
        let mut sums = HashMap::<String, f64>::new();
        for (volume, entry) in self.trash.iter().filter_map(|it| it.discarded()) {
            let cause = entry.status.removal.map(|removal| removal.cause);
            if matches!(cause, Some(Cause::Removed | Cause::Replaced)) {
                let size = sizes.get(&(&*entry.agent.id, &*entry.status.id)).copied();
                *sums.entry(volume.namespace).or_default() += size.unwrap_or(0.0);
            }
        }
        sums
    }
}

impl Quotas {
    pub(super) fn survey(
        cluster: &Cluster<'_>,
        stored: &Stored,
        classes: &BTreeMap<String, PriorityClass>,
        samples: &Samples,
    ) -> Self {
        let mut own = Self::default();
        own.common.enforce = stored.enforces;
        own.common.enforces_by_default = Some(stored.version.allows(Gate::ENFORCED_QUOTAS));
        own.common.rotates_by_default = stored.version.allows(Gate::ROTATED_OUTPUT);
        for (name, PriorityClass { priority, roles, .. }) in classes {
            let (priority, roles) = (*priority, roles.iter().map(ToString::to_string).collect());
            own.common
                .priority_classes
                .insert(name.clone(), link::PriorityClass { priority, roles });
        }
        let specs = stored.namespaces.iter().filter_map(|it| Some((&*it.key.name, it.spec()?)));
        let specs: BTreeMap<&str, Namespace> = specs.collect();
        let mut hosts = HashMap::<&str, HashSet<&str>>::new();
        for (agent, role) in &cluster.roles {
            hosts.entry(role).or_default().insert(agent);
        }
        let sizes = samples.iter().flat_map(|(agent, sample)| {
            sample.volumes.iter().map(move |it| ((&**agent, &*it.id), amount(it.disk_mib)))
        });
        let sizes: HashMap<_, _> = sizes.collect();
        for volume in &stored.volumes {
            let status = &volume.status;
            let Some(ids) = status["agent"]["id"].as_str().zip(status["id"].as_str()) else {
                continue;
            };
            hosts.entry(&volume.key.namespace).or_default().insert(ids.0);
            own.add_volume(
                volume,
                ids,
                sizes.get(&ids).copied(),
                specs.get(&*volume.key.namespace),
            );
        }
        let trash = stored.trash_sizes(&sizes);
        for (name, spec) in &specs {
            let of =
                |agent: &str| samples.get(agent)?.namespaces.iter().find(|it| it.name == *name);
            let agents = hosts.get(name).into_iter().flatten().map(|agent| (*agent, of(agent)));
            let trash_mib = trash.get(*name).copied().unwrap_or(0.0);
            own.add_namespace(name, spec, &Vec::from_iter(agents), trash_mib);
        }
        for (agent, sample) in samples {
            let hostname = cluster.hostnames.get(&**agent).copied().unwrap_or(agent);
            for finding in sample.findings.iter().take(FINDINGS_MAX) {
                own.add_finding(agent, hostname, finding);
            }
            let disks = sample.filling_disks.iter().take(FINDINGS_MAX);
            own.problems.extend(disks.map(|disk| of_filling_disk(hostname, disk)));
        }
        own.problems.sort_by(|a, b| (&a.name, &a.detail).cmp(&(&b.name, &b.detail)));
        own
    }

    pub(super) fn policy_of(&self, agent: &str) -> Policy {
        let Policy { namespaces, volumes, evictions, .. } =
            self.agents.get(agent).cloned().unwrap_or_default();
        Policy { namespaces, volumes, evictions, ..self.common.clone() }
    }

    /// Members of other namespaces learn that a host is or was short, but not because of whom.
    pub(super) fn problems(&self, rights: &Rights) -> Vec<Problem> {
        let mut hidden = HashSet::new();
        let shown = self.problems.iter().filter_map(|it| match &it.agent_id {
            _ if rights.sees_all_in(&it.namespace) => Some(it.clone()),
            Some(agent) if hidden.insert(agent) => Some(Problem {
                name: agent.clone(),
                state: "under pressure".to_owned(),
                detail:
                    "another namespace has nearly exhausted this agent's disk, memory or processes"
                        .into(),
                namespace: String::new(),
                agent_id: Some(agent.clone()),
            }),
            _ => None,
        });
        shown.collect()
    }

    fn add_volume(
        &mut self,
        volume: &Object,
        (agent, id): (&str, &str),
        disk: Option<f64>,
        namespace: Option<&Namespace>,
    ) {
        let largest = namespace.and_then(|it| it.max_task.get("disk").copied());
        let limit = volume.spec["size"].as_f64().into_iter().chain(largest).reduce(f64::min);
        let policy = self.agents.entry(agent.to_owned()).or_default();
        policy.volumes.insert(id.to_owned(), VolumeLimits { size_mib: limit });
        let (Some(disk), Key { namespace, name, .. }) = (disk, volume.key.clone()) else { return };
        if let Some(limit) = limit.filter(|limit| disk > *limit) {
            let detail = format!("the volume holds {disk:.0} MiB, and its limit is {limit} MiB");
            let remedy = "no task may add to it until it is cleaned up or `meros volume resize` gives it more";
            self.add_excess(volume.key.title(), &namespace, &detail, remedy);
        }
        self.volumes.push(VolumeUse { namespace, name, disk, limit });
    }

    fn add_namespace(
        &mut self,
        name: &str,
        spec: &Namespace,
        agents: &[(&str, Option<&NamespaceSample>)],
        trash_mib: f64,
    ) {
        let used = |sample: Option<&NamespaceSample>| {
            sample.map_or((0.0, 0.0), |it| (amount(it.memory_mib), amount(it.disk_mib)))
        };
        let each = agents.iter().map(|it| used(it.1));
        let (mem, disk) = each.fold((0.0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        let [mem_quota, disk_quota] = ["mem", "disk"].map(|it| spec.quota.get(it).copied());
        let trash_excess = disk_quota.map_or(0.0, |quota| (trash_mib - quota).max(0.0));
        let disk = disk + trash_excess;
        for (agent, sample) in agents {
            let limits = NamespaceLimits {
                task_disk_mib: spec.max_task.get("disk").copied(),
                disk_quota_mib: disk_quota,
                memory_quota_mib: mem_quota,
                // Whole numbers change less often, and a policy is sent only when it has changed.
                disk_elsewhere_mib: disk_quota.map_or(0.0, |_| (disk - used(*sample).1).floor()),
                memory_elsewhere_mib: mem_quota.map_or(0.0, |_| (mem - used(*sample).0).floor()),
            };
            self.agents
                .entry((*agent).to_owned())
                .or_default()
                .namespaces
                .insert(name.to_owned(), limits);
        }
        if let Some(quota) = disk_quota.filter(|quota| disk > *quota) {
            let mut detail =
                format!("the namespace uses {disk:.0} MiB of disk, and its quota is {quota} MiB");
            if trash_excess > 0.0 {
                detail += &format!(
                    "; {trash_excess:.0} of the {trash_mib:.0} MiB in its trash count: see `meros volume rm --purge`"
                );
            }
            self.add_excess(name.to_owned(), name, &detail, "its tasks end when they write more");
        }
        if let Some(quota) = mem_quota.filter(|quota| mem > *quota) {
            let detail = format!(
                "the namespace {name} uses {mem:.0} MiB of memory, and its quota is {quota} MiB"
            );
            self.add_excess(name.to_owned(), name, &detail, "its tasks above their requests end");
            if self.common.enforce {
                self.order_evictions(agents, mem - quota, &detail);
            }
        }
        self.namespaces.push(NamespaceUse { name: name.to_owned(), mem, disk });
    }

    fn order_evictions(
        &mut self,
        agents: &[(&str, Option<&NamespaceSample>)],
        excess_mib: f64,
        why: &str,
    ) {
        let bursts = agents.iter().flat_map(|(agent, sample)| {
            sample.iter().flat_map(|it| &it.bursts).map(move |it| Burst {
                task: (*agent, &it.container),
                mib: amount(it.mib),
                namespace_excess_mib: excess_mib,
                priority: it.priority,
                has_volumes: it.has_volumes,
            })
        });
        let mut bursts = Vec::from_iter(bursts);
        // So that the next survey repeats a choice among equals.
        bursts.sort_by_key(|it| it.task);
        for Burst { task: (agent, container), mib, .. } in memory_victims(bursts, excess_mib) {
            let detail = format!("{why}; the task held {mib:.0} MiB more than it had requested");
            let eviction = link::Eviction { container: container.clone(), detail };
            self.agents.entry(agent.to_owned()).or_default().evictions.push(eviction);
        }
    }

    fn add_excess(&mut self, name: String, namespace: &str, detail: &str, consequence: &str) {
        let consequence = if self.common.enforce { consequence } else { NOT_ENFORCED };
        let (detail, namespace) = (format!("{detail}; {consequence}"), namespace.to_owned());
        self.problems.push(Problem {
            name,
            state: "over limit".to_owned(),
            detail,
            namespace,
            agent_id: None,
        });
    }

    fn add_finding(&mut self, agent: &str, hostname: &str, finding: &link::Finding) {
        let mut detail = format!("on {hostname}, {:.400}", finding.detail);
        if !finding.is_evicted && !self.common.enforce {
            detail += &format!("; {NOT_ENFORCED}");
        }
        let namespace = Some(&*finding.namespace).filter(|it| !it.is_empty());
        self.problems.push(Problem {
            name: format!("{:.200}", finding.subject),
            state: match finding {
                link::Finding { is_evicted: true, .. } => "evicted",
                link::Finding { is_pressure: true, .. } => "exhausts host",
                _ => "over limit",
            }
            .to_owned(),
            detail,
            namespace: format!("{:.200}", namespace.unwrap_or(DEFAULT_NAMESPACE)),
            agent_id: finding.is_pressure.then(|| agent.to_owned()),
        });
    }
}

/// Only those who see all of `default` learn of it, since the path may be that of any namespace's volume.
fn of_filling_disk(hostname: &str, disk: &link::FillingDisk) -> Problem {
    let outlook = match disk.seconds_left {
        Some(left) => {
            format!("will be full in {} h at the rate of the last hours", left.div_ceil(3_600))
        }
        None => "is nearly full".to_owned(),
    };
    let free = amount(disk.free_mib);
    Problem {
        name: hostname.to_owned(),
        state: "disk filling".to_owned(),
        detail: format!("the disk with {:.200} {outlook}: {free:.0} MiB are free", disk.path),
        namespace: DEFAULT_NAMESPACE.to_owned(),
        agent_id: None,
    }
}

/// 0 for a number that can't be a measurement.
fn amount(mib: f64) -> f64 {
    if (0.0..1e12).contains(&mib) { mib } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use meros_link::usage::{BurstSample, VolumeSample};
    use meros_objects::kinds::volume::{Discarded, DiskCopy, Found, Home};

    use serde_json::json;

    use super::*;

    /// blog has tasks on the agents a and b, and a volume on c. The agent d has nothing of it.
    /// The copies in its `trash` are on c too, and have 400 MiB each.
    fn survey(enforces: bool, trash: &[Cause]) -> Quotas {
        let object =
            |key, spec, status| Arc::new(Object { key, spec, status, ..Object::default() });
        let spec = json!({"quota": {"mem": 1000, "disk": 500}, "maxTask": {"disk": 200}});
        let status = json!({"id": "v", "agent": {"id": "c"}});
        let discard = |(number, cause): (usize, &Cause)| {
            let agent = Home { id: "c".into(), ..Home::default() };
            let copy = DiskCopy { id: number.to_string(), ..DiskCopy::default() };
            let entry = Discarded::of(Found { agent, copy }, *cause, 1);
            Arc::new(Object::of_discarded(&Key::of::<Volume>("blog", "old"), entry))
        };
        let stored = Stored {
            trash: trash.iter().enumerate().map(discard).collect(),
            enforces,
            version: ClusterVersion::LATEST,
            namespaces: vec![object(Key::of::<Namespace>("", "blog"), spec, json!({}))],
            volumes: vec![object(Key::of::<Volume>("blog", "data"), json!({"size": 300}), status)],
        };
        let all = [("a", 600.0, 50.0), ("b", 500.0, 20.0), ("c", 0.0, 250.0), ("d", 9e3, 9e3)];
        let samples = all.map(|(agent, memory_mib, disk_mib)| {
            let (container, has_volumes) = (format!("on-{agent}"), agent == "a");
            let burst = BurstSample { container, mib: memory_mib / 2.0, priority: 0, has_volumes };
            let own =
                NamespaceSample { name: "blog".into(), memory_mib, disk_mib, bursts: vec![burst] };
            let mut volumes = vec![VolumeSample { id: "v".into(), disk_mib }];
            volumes.extend(
                (0..trash.len()).map(|it| VolumeSample { id: it.to_string(), disk_mib: 400.0 }),
            );
            let sample = AgentSamples { namespaces: vec![own], volumes, ..AgentSamples::default() };
            (agent.to_owned(), Arc::new(sample))
        });
        let cluster =
            Cluster { roles: [("a", "blog"), ("b", "blog")].into(), ..Cluster::default() };
        Quotas::survey(&cluster, &stored, &BTreeMap::new(), &samples.into())
    }

    #[test]
    fn use_adds_up_over_the_agents_that_have_something_of_the_namespace() {
        let quotas = survey(true, &[]);
        assert_eq!(
            json!(quotas.namespaces),
            json!([{"name": "blog", "mem": 1100.0, "disk": 320.0}])
        );
        assert_eq!(quotas.policy_of("a").namespaces["blog"].disk_elsewhere_mib, 270.0);
        assert_eq!(quotas.policy_of("c").volumes["v"].size_mib, Some(200.0));
        assert_eq!(quotas.volumes[0].disk, 250.0);
        assert_eq!(quotas.policy_of("d"), quotas.common);
        assert!(quotas.common.enforce && quotas.common.namespaces.is_empty());
    }

    #[test]
    fn a_filling_disk_is_a_problem_of_its_host() {
        let disk =
            link::FillingDisk { path: "/data".into(), free_mib: 900.0, seconds_left: Some(4_000) };
        let sample = AgentSamples { filling_disks: vec![disk], ..AgentSamples::default() };
        let cluster = Cluster { hostnames: [("a", "node1")].into(), ..Cluster::default() };
        let (stored, samples) =
            (Stored::of(&Table::default()), [("a".to_owned(), Arc::new(sample))]);
        let quotas = Quotas::survey(&cluster, &stored, &BTreeMap::new(), &samples.into());
        let [Problem { name, state, detail, .. }] = &quotas.problems[..] else {
            panic!("{quotas:?}")
        };
        assert_eq!([name, state], ["node1", "disk filling"]);
        assert!(detail.starts_with("the disk with /data will be full in 2 h"), "{detail}");
    }

    #[test]
    fn the_trash_counts_as_far_as_it_is_larger_than_the_quota() {
        for (trash, excess) in [
            (&[Cause::Removed][..], 0.0),
            (&[Cause::Removed, Cause::Moved], 0.0),
            (&[Cause::Removed, Cause::Replaced], 300.0),
        ] {
            let quotas = survey(true, trash);
            assert_eq!(quotas.policy_of("a").namespaces["blog"].disk_elsewhere_mib, 270.0 + excess);
            let is_named = quotas
                .problems
                .iter()
                .any(|it| it.detail.contains("300 of the 800 MiB in its trash"));
            assert_eq!(is_named, excess > 0.0);
        }
    }

    #[test]
    fn a_memory_quota_ends_no_more_than_it_must_and_nothing_unless_it_is_enforced() {
        for (enforces, expected) in [(true, &["on-b"][..]), (false, &[])] {
            let quotas = survey(enforces, &[]);
            let orders =
                ["a", "b", "c", "d"].into_iter().flat_map(|it| quotas.policy_of(it).evictions);
            assert_eq!(Vec::from_iter(orders.map(|it| it.container)), expected);
            assert_eq!(
                Vec::from_iter(quotas.problems.iter().map(|it| &it.name)),
                ["blog", "blog/data"]
            );
            assert!(quotas.problems.iter().all(|it| it.detail.contains(NOT_ENFORCED) != enforces));
        }
    }
}
