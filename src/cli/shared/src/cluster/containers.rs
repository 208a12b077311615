//! Finds a running container by a name, for the commands that reach into one.

use std::collections::HashMap;
use std::rc::Rc;

use meros_proto::ids::ContainerId;

use super::agents::{Agents, State};
use super::container_ids::Located;
use super::target::Target;
use super::tasks::{Task, Tasks, app_of, in_task_id};
use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;

pub struct Container {
    pub task: String,
    /// Its requests have no timeout.
    pub agent: Rc<Api>,
    pub id: ContainerId,
}

/// This many characters of a generated id count as all of it.
const WHOLE_ID_MIN: usize = 8;

/// One running instance of what a name stands for.
pub struct Running {
    pub target: Target,
    pub container: Container,
    /// The other containers of its pod, if the name stands for them too.
    pub siblings: Vec<Container>,
    /// Whether there were others to choose from.
    pub is_one_of_several: bool,
}

impl Running {
    /// A name that is only a part of an app's needs a confirmation.
    pub async fn find(
        master: &Api,
        name: &str,
        confirmation: Confirmation,
    ) -> Result<Self, Failure> {
        let tasks = Tasks::of(master).await?.tasks;
        if let Some(found) = Located::find(master, &tasks, name).await? {
            return Self::without_task(found, name);
        }
        let target = Target::find(master, &tasks, name).await;
        let target = target.map_err(|failure| master.noting_hidden_tasks(failure))?;
        let live = Vec::from_iter(tasks.iter().filter(|it| target.contains(it) && !it.has_ended()));
        // In which of several apps a command runs is too important to guess.
        let is_vague = match target {
            Target::Part(_) => live.len() > 1,
            Target::Group(_) | Target::Framework(_) => {
                live.len() > 1
                    && live
                        .iter()
                        .any(|it| app_of(&it.id).is_none_or(|app| Some(app) != app_of(&live[0].id)))
            }
            _ => false,
        };
        if is_vague {
            return Err(ambiguous(name, &live).hint("name one of them"));
        }
        let found = Self::among(master, &tasks, target, name, &[]).await?;
        let may_match_by_chance =
            name.len() < WHOLE_ID_MIN && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        if let (Target::Part(_) | Target::Group(_), Some(app)) =
            (&found.target, app_of(&found.container.task))
            && (in_task_id(&app).contains(&in_task_id(name)) || may_match_by_chance)
        {
            match found.target {
                Target::Group(_) => confirmation.ask_or_warn(&format!("{name} means {app}"))?,
                _ => confirmation.change_by_short_name(name, &app)?,
            }
        }
        Ok(found)
    }

    fn without_task(found: Located, name: &str) -> Result<Self, Failure> {
        if found.has_ended() {
            return Err(Failure::new(format!("{name} isn't running")));
        }
        let agent = found.agent.api().without_timeout().into();
        Ok(Self {
            target: Target::Task(name.to_owned()),
            container: Container { task: name.to_owned(), agent, id: found.id },
            siblings: Vec::new(),
            is_one_of_several: false,
        })
    }

    /// The same again, after the container has ended or its agent has failed. The tasks `tried` come last.
    pub async fn find_again(
        &self,
        master: &Api,
        name: &str,
        tried: &[String],
    ) -> Result<Self, Failure> {
        let target = match &self.target {
            Target::Part(_) => Target::Task(self.container.task.clone()),
            target => target.clone(),
        };
        Self::among(master, &Tasks::of(master).await?.tasks, target, name, tried).await
    }

    async fn among(
        master: &Api,
        tasks: &[Task],
        target: Target,
        name: &str,
        tried: &[String],
    ) -> Result<Self, Failure> {
        let agents = Agents::all(master).await?;
        let agents = agents.iter().filter(|it| !it.address().is_empty());
        let agents = HashMap::<_, _>::from_iter(agents.map(|it| (&it.id, it)));
        let running = tasks.iter().filter(|it| it.state == "TASK_RUNNING" && target.contains(it));
        let found = running
            .filter_map(|task| Some((task, *agents.get(&task.slave_id)?, container_of(task)?)));
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|(task, agent, _)| match agent.state() {
            _ if tried.contains(&task.id) => 3,
            State::Disconnected | State::Silent => 2,
            State::DockerDown => 1,
            _ => 0,
        });
        let (is_one_of_several, root) =
            (found.len() > 1, found.first().map(|(_, _, id)| id.root()));
        let instance = found.into_iter().filter(|(_, _, id)| Some(id.root()) == root);
        let mut containers = instance.map(|(task, agent, id)| Container {
            task: task.id.clone(),
            agent: agent.api().without_timeout().into(),
            id,
        });
        let container =
            containers.next().ok_or_else(|| Failure::new(format!("{name} isn't running")))?;
        Ok(Self { target, container, siblings: containers.collect(), is_one_of_several })
    }
}

/// Its id, once it has started.
pub fn container_of(task: &Task) -> Option<ContainerId> {
    ContainerId::from_proto(serde_json::from_str(&task.container()?.to_string()).ok().as_ref()).ok()
}

/// The failure for a name that should stand for one task.
pub fn ambiguous(name: &str, tasks: &[&Task]) -> Failure {
    let ids = Vec::from_iter(tasks.iter().map(|task| task.id.as_str()));
    Failure::new(format!("{} tasks match {name:?}:\n  {}", ids.len(), ids.join("\n  ")))
}
