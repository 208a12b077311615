//! Turns the core's changes and frameworks' reports into updates of the endpoint table.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use meros_master_core::{AgentView, Change, FrameworkSpec, FrameworkView, Snapshot, Status, Task};
use meros_master_term::convert::{kept, task_status};
use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::services::endpoint::Kind;
use meros_proto::services::{Endpoint, Update};
use meros_proto::task_state::is_terminal;
use meros_proto::time::Timestamp;
use meros_proto::v1::{self, TaskState};
use meros_services::liveness::{AGENT_KEY, MASTER_KEY};
use meros_services::readiness::Report;
use meros_services::records::LEADER;
use meros_services::task::RunningTask;

/// Reports are kept for this many tasks that don't run here: their agents may not be back yet.
const EARLY_REPORTS_MAX: usize = 1 << 20;

type TaskKey = (FrameworkId, TaskId);

#[derive(Default)]
pub struct Deriver {
    /// Each with the time of its latest registration.
    agents: HashMap<AgentId, (IpAddr, Timestamp)>,
    frameworks: HashMap<FrameworkId, Arc<FrameworkSpec>>,
    /// Tasks in TASK_RUNNING.
    running: BTreeMap<TaskKey, Arc<Task>>,
    reports: BTreeMap<TaskKey, bool>,
    masters: Vec<Endpoint>,

    /// For the next update: tasks to derive, and other endpoints by key.
    changed_tasks: BTreeSet<TaskKey>,
    others: BTreeMap<String, Option<Endpoint>>,
    next: Update,
    /// Frameworks whose host names have to be looked up.
    unresolved: Vec<(FrameworkId, String)>,
}

impl Deriver {
    /// Starts over. Reports and masters stay.
    pub fn reset(&mut self, snapshot: &Snapshot) {
        let (reports, masters) =
            (std::mem::take(&mut self.reports), std::mem::take(&mut self.masters));
        *self = Self { reports, ..Self::default() };
        self.next.reset = true;
        self.next.awaited_agents =
            snapshot.recovered_agents.iter().map(|it| it.id.to_string()).collect();
        self.replace_masters(masters);
        snapshot.agents.iter().for_each(|agent| self.put_agent(agent));
        for framework in &snapshot.frameworks {
            self.put_framework(framework);
            framework.tasks.iter().for_each(|task| self.put_task(task));
        }
    }

    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::TaskAdded { task, .. }
            | Change::TaskUpdated { task, .. }
            | Change::TaskStateLearned(task) => self.put_task(task),
            Change::AgentAdded(agent) => self.put_agent(agent),
            Change::AgentRemoved(agent) => {
                self.agents.remove(agent);
                self.others.insert(format!("{AGENT_KEY}{agent}"), None);
            }
            Change::AgentSettled(agent) => self.next.settled_agents.push(agent.to_string()),
            Change::FrameworkAdded(view) | Change::FrameworkUpdated(view) => {
                self.put_framework(view);
            }
            Change::FrameworkRemoved(view) => {
                self.frameworks.remove(&view.id);
                self.reports.retain(|(framework, _), _| *framework != view.id);
                self.others.insert(format!("framework/{}", view.id), None);
            }
        }
    }

    pub fn report(&mut self, framework: &FrameworkId, report: Report) {
        for (task, is_ready) in report {
            let key = (framework.clone(), task);
            if self.reports.insert(key.clone(), is_ready) != Some(is_ready)
                && self.running.contains_key(&key)
            {
                self.changed_tasks.insert(key);
            }
        }
        if self.reports.len() > self.running.len() + EARLY_REPORTS_MAX {
            self.reports.retain(|key, _| self.running.contains_key(key));
        }
    }

    /// Numbers the masters by address, so that `master0` doesn't change with the leader.
    pub fn set_masters(&mut self, leader: SocketAddr, members: &[String]) {
        let all =
            BTreeSet::from_iter(members.iter().filter_map(|it| it.parse().ok()).chain([leader]));
        let endpoint = |(position, address): (usize, SocketAddr)| Endpoint {
            key: format!("{MASTER_KEY}{address}"),
            kind: Kind::Master.into(),
            id: position.to_string(),
            name: if address == leader { LEADER.to_owned() } else { String::new() },
            ..at(address)
        };
        self.replace_masters(all.into_iter().enumerate().map(endpoint).collect());
    }

    pub(super) fn take_unresolved(&mut self) -> Vec<(FrameworkId, String)> {
        std::mem::take(&mut self.unresolved)
    }

    pub(super) fn resolved(&mut self, id: &FrameworkId, addresses: &BTreeSet<IpAddr>) {
        let Some(spec) = self.frameworks.get(id) else { return };
        let endpoint = Endpoint {
            key: format!("framework/{id}"),
            kind: Kind::Framework.into(),
            id: id.to_string(),
            name: spec.name.to_string(),
            host_addresses: addresses.iter().map(IpAddr::to_string).collect(),
            ..of_framework(id, spec)
        };
        self.others.insert(endpoint.key.clone(), Some(endpoint));
    }

    pub fn has_update(&self) -> bool {
        !(self.changed_tasks.is_empty() && self.others.is_empty() && self.next == Update::default())
    }

    pub fn take_update(&mut self) -> Update {
        let (mut update, others) =
            (std::mem::take(&mut self.next), std::mem::take(&mut self.others));
        let tasks = std::mem::take(&mut self.changed_tasks).into_iter().map(|key| {
            let name = format!("task/{}/{}", key.0, key.1);
            (name.clone(), self.task_endpoint(&key, name))
        });
        for (key, endpoint) in tasks.chain(others) {
            match endpoint {
                Some(endpoint) => update.endpoints.push(endpoint),
                None => update.removed.push(key),
            }
        }
        update
    }

    fn put_task(&mut self, task: &Arc<Task>) {
        let key = (task.framework.clone(), task.id.clone());
        if is_terminal(task.state) {
            self.reports.remove(&key);
        }
        if task.state == TaskState::TaskRunning && running_status(task).is_some() {
            self.running.insert(key.clone(), Arc::clone(task));
        } else if self.running.remove(&key).is_none() {
            return;
        }
        self.changed_tasks.insert(key);
    }

    fn put_agent(&mut self, agent: &AgentView) {
        let Some(ip) = agent.spec.ip() else { return };
        let registration = (ip, agent.reregistered.unwrap_or(agent.registered));
        let before = self.agents.insert(agent.id.clone(), registration);
        // The hub takes an agent's endpoint for a sign of life, which a new label isn't.
        if before == Some(registration) {
            return;
        }
        if before.is_some_and(|(before, _)| before != ip) {
            let moved = self.running.iter().filter(|(_, task)| task.agent == agent.id);
            self.changed_tasks.extend(moved.map(|(key, _)| key.clone()));
        }
        let endpoint = Endpoint {
            key: format!("{AGENT_KEY}{}", agent.id),
            kind: Kind::Agent.into(),
            id: agent.id.to_string(),
            agent_id: agent.id.to_string(),
            ..at(SocketAddr::new(ip, agent.spec.port))
        };
        self.others.insert(endpoint.key.clone(), Some(endpoint));
    }

    fn put_framework(&mut self, view: &FrameworkView) {
        let before = self.frameworks.insert(view.id.clone(), Arc::clone(&view.spec));
        if before.is_some_and(|before| before.name != view.spec.name) {
            self.changed_tasks.extend(self.running.keys().filter(|key| key.0 == view.id).cloned());
        }
        let host = kept::<v1::FrameworkInfo>(&view.spec.raw).hostname.unwrap_or_default();
        match host.parse() {
            Ok(address) => self.resolved(&view.id, &[address].into()),
            Err(_) if host.is_empty() => {}
            Err(_) => self.unresolved.push((view.id.clone(), host)),
        }
    }

    fn replace_masters(&mut self, masters: Vec<Endpoint>) {
        self.others.extend(self.masters.iter().map(|it| (it.key.clone(), None)));
        self.others.extend(masters.iter().map(|it| (it.key.clone(), Some(it.clone()))));
        self.masters = masters;
    }

    fn task_endpoint(&self, key: &TaskKey, name: String) -> Option<Endpoint> {
        let (task, framework) = (self.running.get(key)?, self.frameworks.get(&key.0)?);
        let info: v1::TaskInfo = kept(&task.info.unpack());
        let user = info.command.as_ref().and_then(|command| command.user.as_deref());
        let endpoint = Endpoint {
            key: name,
            id: task.id.to_string(),
            name: task.name.to_string(),
            agent_id: task.agent.to_string(),
            host_addresses: vec![self.agents.get(&task.agent)?.0.to_string()],
            user: user.unwrap_or(&framework.user).to_owned(),
            role: Some(task.role.as_str()).filter(|it| *it != "*").unwrap_or_default().to_owned(),
            ..of_framework(&key.0, framework)
        };
        let running = RunningTask {
            info: &info,
            status: &task_status(running_status(task)?),
            ports: &task.resources.ports(),
            reported_ready: self.reports.get(key).copied(),
        };
        let mut endpoint = running.endpoint(endpoint);
        if let Some(name) = meros_namespaces::exact_name(&info, &framework.name) {
            endpoint.discovery_name = Some(name);
        }
        Some(endpoint)
    }
}

/// The status that has the container's address. The task's state can be ahead of it. It need not be the last: an
/// agent that has lost an acknowledgement sends TASK_STARTING again.
fn running_status(task: &Task) -> Option<&Status> {
    task.statuses.iter().rfind(|it| it.state() == TaskState::TaskRunning)
}

fn at(address: SocketAddr) -> Endpoint {
    let host_addresses = vec![address.ip().to_string()];
    Endpoint { host_addresses, host_port: address.port().into(), ..Endpoint::default() }
}

fn of_framework(id: &FrameworkId, spec: &FrameworkSpec) -> Endpoint {
    Endpoint {
        framework_id: id.to_string(),
        framework_name: spec.name.to_string(),
        framework_principal: spec.principal.clone().unwrap_or_default(),
        framework_user: spec.user.to_string(),
        ..Endpoint::default()
    }
}
