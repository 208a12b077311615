//! Invariants of the endpoint table. What runs is taken from the agents' logs and cores, never from a table.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_agent_core::Record;
use meros_agent_core::task::{TaskKey, TaskSpec};
use meros_master_core::registry::State;
use meros_master_core::{Change, Snapshot};
use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::services::endpoint::{Kind, Readiness};
use meros_proto::services::{Endpoint, Update};
use meros_proto::task_state::is_terminal;
use meros_proto::v1::{self, TaskState};
use meros_services::Table;
use prost::Message;

use crate::clock::Time;
use crate::endpoints::{News, TURN};
use crate::kernel::Kernel;
use crate::world::World;

/// The usual silence, the grace for a failed standby, and some turns.
const SUSPECT_WITHIN: Duration = Duration::from_secs(3 + 15 + 2);

/// When a leader derived something. A deposed leader may act later than its successor, and still knows less.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    pub(crate) term: u64,
    pub(crate) time: Time,
}

#[derive(Debug, Default)]
pub(crate) struct EndpointWatch {
    /// The names of Marathon's apps and pods.
    pub(crate) names: BTreeSet<String>,
    agents: BTreeMap<usize, AgentId>,
    /// The tasks that agents have reported as running, by the key of their endpoint and their agent.
    ran: BTreeSet<(String, String)>,
    /// Those that nobody has had a reason to withdraw since.
    serving: BTreeMap<String, (FrameworkId, AgentId)>,
    /// When each endpoint first entered a table.
    born: BTreeMap<String, Moment>,
}

/// The watch of a run that has the endpoint table.
pub(crate) fn watch(kernel: &mut Kernel) -> &mut EndpointWatch {
    kernel.truth.endpoints.as_mut().expect("the run has the endpoint table")
}

impl EndpointWatch {
    /// An agent stored a record.
    pub(crate) fn record_stored(&mut self, host: usize, record: &Record) {
        match (record, self.agents.get(&host)) {
            (Record::Admitted(agent), _) => _ = self.agents.insert(host, agent.clone()),
            (Record::Accepted { task, .. }, _) => self.names.extend(name_of(&info_of(task))),
            (Record::Update { task, update }, Some(agent)) => {
                if update.status.state != TaskState::TaskRunning {
                    self.serving.remove(&key_of(task));
                } else if self.ran.insert((key_of(task), agent.to_string())) {
                    self.serving.insert(key_of(task), (task.framework.clone(), agent.clone()));
                }
            }
            (Record::Forgotten(task), _) => _ = self.serving.remove(&key_of(task)),
            (Record::Left, Some(agent)) => self.serving.retain(|_, (_, on)| on != agent),
            _ => {}
        }
    }

    /// The masters have committed an operation.
    pub(crate) fn record_registry(&mut self, registry: &State) {
        self.serving.retain(|_, (framework, agent)| {
            registry.admitted().contains_key(agent) && !registry.is_removed(framework)
        });
    }

    /// A leader's core may give up a task that still runs.
    pub(crate) fn record_news(&mut self, news: &News) {
        if let News::Change(Change::TaskUpdated { task, .. }) = news
            && is_terminal(task.state)
        {
            let key = TaskKey { framework: task.framework.clone(), task: task.id.clone() };
            self.serving.remove(&key_of(&key));
        }
    }

    pub(crate) fn record_derived(&mut self, moment: Moment, update: &Update) {
        for endpoint in &update.endpoints {
            self.born.entry(endpoint.key.clone()).or_insert(moment);
        }
    }
}

/// Judges what an update did to an agent's table. It came from a table of this `moment`.
pub(crate) fn check_changes(
    kernel: &mut Kernel,
    moment: Moment,
    changes: &[meros_services::Change],
) {
    for change in changes {
        let [before, after] =
            [&change.before, &change.after].map(|it| it.as_ref().map(|it| it.endpoint()));
        let truth = watch(kernel);
        match (before, after) {
            (_, Some(Endpoint { key, agent_id, kind, .. }))
                if kind == i32::from(Kind::Task)
                    && !truth.ran.contains(&(key.clone(), agent_id.clone())) =>
            {
                let how = format!("{key} never ran on {agent_id}");
                kernel.report_violation("an endpoint is of a task that ran there", how);
            }
            // Others may also leave with a name that isn't watched any more.
            (Some(old), None) if has_address(&old) && truth.serving.contains_key(&old.key) => {
                match truth.born.get(&old.key).is_some_and(|born| moment < *born) {
                    true => kernel.counts.add("an agent moved to an older endpoint table"),
                    false => kernel.report_violation("a running task keeps its endpoint", old.key),
                }
            }
            _ => {}
        }
    }
}

/// Judges a leader's table, given for how many turns it has had no heartbeat of an address.
pub(crate) fn check_suspects(kernel: &mut Kernel, table: &Table, silence: impl Fn(&str) -> u32) {
    for agent in table.entries().filter(|it| it.key().starts_with("agent/")).map(|it| it.endpoint())
    {
        let silence = TURN * silence(&format!("{}:{}", agent.host_addresses[0], agent.host_port));
        if agent.suspect {
            kernel.counts.add("an agent was suspect");
        } else if agent.sends_heartbeats && silence > SUSPECT_WITHIN {
            let how = format!("{} is silent for {silence:?}", agent.id);
            kernel.report_violation("a silent agent is suspect in time", how);
        }
    }
}

/// What a table must say of a running task.
struct Expected {
    host: String,
    name: Option<String>,
    has_address: bool,
    is_marathons: bool,
}

/// At rest, each master has exactly the running tasks and their agents, and each agent the tasks that have a
/// virtual address or a name that it watches.
pub(super) fn find_difference(world: &mut World, master: &Snapshot) -> Option<String> {
    let endpoints = world.endpoints.as_ref()?;
    let mut running = BTreeMap::new();
    for agent in &mut world.agents {
        let view = agent.look(&world.kernel)?;
        for task in view.tasks.iter().filter(|it| it.state == TaskState::TaskRunning) {
            let info = info_of(&task.spec);
            let ports = info.discovery.iter().flat_map(|it| &it.ports).flat_map(|it| &it.ports);
            let mut labels = ports.flat_map(|it| &it.labels).flat_map(|it| &it.labels);
            let expected = Expected {
                host: agent.host.address.ip().to_string(),
                name: name_of(&info),
                has_address: labels.any(|it| it.key() == "VIP_0"),
                is_marathons: world.marathon.framework().as_ref() == Some(&task.spec.key.framework),
            };
            running.insert(key_of(&task.spec.key), expected);
        }
    }
    let agents = BTreeSet::from_iter(master.agents.iter().map(|it| it.id.to_string()));
    for (node, own) in &endpoints.masters {
        let listed = BTreeSet::from_iter(of_kind(own.table(), Kind::Agent).map(|it| it.id));
        let other =
            agents.symmetric_difference(&listed).next().map(|id| format!("differs in {id}"));
        if let Some(how) = other.or_else(|| compare(own.table(), &running, |_| true)) {
            return Some(format!("the endpoint table of master {} {how}", node.0));
        }
    }
    endpoints.agents.iter().find_map(|(node, own)| {
        let is_watched =
            |task: &Expected| task.name.as_ref().is_some_and(|it| own.watched.contains(it));
        let how = compare(&own.table, &running, |task| task.has_address || is_watched(task))?;
        Some(format!("the endpoint table of process {} {how}", node.0))
    })
}

fn compare(
    table: &Table,
    running: &BTreeMap<String, Expected>,
    is_selected: impl Fn(&Expected) -> bool,
) -> Option<String> {
    if let Some(agent) = table.awaited_agents().next() {
        return Some(format!("awaits {agent}"));
    }
    let mut missing = BTreeMap::from_iter(running.iter().filter(|(_, task)| is_selected(task)));
    for endpoint in of_kind(table, Kind::Task) {
        let Some(task) = missing.remove(&endpoint.key) else {
            return Some(format!("has {}", endpoint.key));
        };
        if endpoint.host_addresses != [&*task.host]
            || endpoint.suspect
            || has_address(&endpoint) != task.has_address
            || (task.is_marathons && endpoint.readiness() != Readiness::Ready)
        {
            return Some(format!("has {endpoint:?}"));
        }
    }
    missing.keys().next().map(|key| format!("lacks {key}"))
}

fn of_kind(table: &Table, kind: Kind) -> impl Iterator<Item = Endpoint> {
    table.entries().map(|it| it.endpoint()).filter(move |it| it.kind() == kind)
}

fn has_address(endpoint: &Endpoint) -> bool {
    endpoint.ports.iter().any(|port| !port.virtual_addresses.is_empty())
}

fn key_of(task: &TaskKey) -> String {
    format!("task/{}/{}", task.framework, task.task)
}

fn info_of(task: &TaskSpec) -> v1::TaskInfo {
    v1::TaskInfo::decode(&*task.encoded).expect("the agent has accepted it")
}

/// Only Marathon's tasks have a discovery name.
fn name_of(task: &v1::TaskInfo) -> Option<String> {
    Some(format!("{}.marathon.mesos.", task.discovery.as_ref()?.name.as_ref()?))
}
