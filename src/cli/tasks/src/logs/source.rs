//! Where a task's output is: on which agent, and in which sandbox.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use meros_cli_shared::client::api::{AgentAddress, Api};
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::container_ids::Located;
use meros_cli_shared::cluster::containers::container_of;
use meros_cli_shared::cluster::tasks::Task;
use meros_cli_shared::failure::Failure;
use meros_proto::ids::ContainerId;
use meros_proto::{task_state, v1};
use tokio::sync::Mutex;

/// Identifies a task in the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct TaskKey {
    pub(crate) framework: String,
    pub(crate) id: String,
}

#[derive(Debug, Clone, Default)]
pub struct Source {
    pub(crate) key: TaskKey,
    pub(crate) agent: String,
    /// `None` for a command.
    pub(crate) executor: Option<String>,
    pub(crate) container: Option<ContainerId>,
    pub(crate) has_ended: bool,
    /// Its files are missing only if the agent has deleted them.
    pub(crate) had_output: bool,
    /// The sandbox of a container that is no task's own.
    pub(crate) own_sandbox: Option<String>,
}

impl From<&Task> for Source {
    fn from(task: &Task) -> Self {
        Self {
            key: TaskKey { framework: task.framework_id.clone(), id: task.id.clone() },
            agent: task.slave_id.clone(),
            executor: Some(task.executor().to_owned()).filter(|it| *it != task.id),
            container: container_of(task),
            has_ended: task.has_ended(),
            had_output: task.has_ended(),
            own_sandbox: None,
        }
    }
}

impl From<&v1::Task> for Source {
    fn from(task: &v1::Task) -> Self {
        let id = task.task_id.as_ref().map_or("", |it| it.value()).to_owned();
        let framework = task.framework_id.as_ref().map_or("", |it| it.value()).to_owned();
        Self {
            agent: task.agent_id.as_ref().map_or("", |it| it.value()).to_owned(),
            executor: task
                .executor_id
                .as_ref()
                .map(|it| it.value().to_owned())
                .filter(|it| *it != id),
            container: task.statuses.iter().find_map(container_in),
            has_ended: task_state::is_terminal(task.state()),
            had_output: false,
            own_sandbox: None,
            key: TaskKey { framework, id },
        }
    }
}

impl From<&Located> for Source {
    fn from(found: &Located) -> Self {
        Self {
            key: TaskKey { id: found.id.to_string(), ..TaskKey::default() },
            agent: found.agent.id.clone(),
            has_ended: found.has_ended(),
            own_sandbox: Some(found.sandbox()),
            ..Self::default()
        }
    }
}

pub(super) fn container_in(status: &v1::TaskStatus) -> Option<ContainerId> {
    ContainerId::from_proto(status.container_status.as_ref()?.container_id.as_ref()).ok()
}

impl Source {
    /// Its path for the agent's API. That of a pod's task is known only once it has a container.
    pub(crate) fn sandbox(&self) -> Option<String> {
        if self.own_sandbox.is_some() {
            return self.own_sandbox.clone();
        }
        let TaskKey { framework, id } = &self.key;
        let nested = match (&self.container, &self.executor) {
            (Some(container), _) => container.nested_path(),
            (None, Some(_)) if id.contains(".instance-") => return None,
            (None, _) => String::new(),
        };
        let executor = self.executor.as_ref().unwrap_or(id);
        Some(format!("/framework/{framework}/executor/{executor}/latest{nested}"))
    }
}

/// One client for each agent, whose address the master is asked for when it is needed.
pub(super) struct AgentClients<'a> {
    master: &'a Api,
    /// By agent id.
    addresses: Mutex<HashMap<String, AgentAddress>>,
    clients: RefCell<HashMap<String, Rc<Api>>>,
    /// How often the master was asked.
    lookups: Cell<u64>,
}

impl<'a> AgentClients<'a> {
    pub(super) fn of(master: &'a Api) -> Self {
        Self {
            master,
            addresses: Mutex::default(),
            clients: RefCell::default(),
            lookups: Cell::new(0),
        }
    }

    pub(super) async fn get(&self, task: &Source) -> Result<Rc<Api>, Failure> {
        let (agent, lookups) = (&task.agent, self.lookups.get());
        if let Some(client) = self.clients.borrow().get(agent) {
            return Ok(Rc::clone(client));
        }
        let mut addresses = self.addresses.lock().await;
        // A lookup that began during the wait is new enough.
        if !addresses.contains_key(agent) && self.lookups.get() == lookups {
            self.lookups.set(lookups + 1);
            let agents = Agents::of(self.master).await?.slaves;
            *addresses = agents.iter().map(|it| (it.id.clone(), it.api_address())).collect();
        }
        let address = addresses.get(agent).ok_or_else(|| {
            let what = format!("the agent of {} ({agent}) is not registered", task.key.id);
            Failure::new(what).unanswered()
        })?;
        let mut clients = self.clients.borrow_mut();
        Ok(Rc::clone(clients.entry(agent.clone()).or_insert_with(|| Api::agent(address).into())))
    }

    /// An agent that doesn't answer may come back at another address.
    pub(super) async fn forget(&self, task: &Source) {
        self.addresses.lock().await.remove(&task.agent);
        self.clients.borrow_mut().remove(&task.agent);
    }
}
