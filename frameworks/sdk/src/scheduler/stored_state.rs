//! The state that a scheduler stores: its framework ID and all tasks that haven't ended.
//!
//! Every change is stored before it is acted on. Rows: `framework/id`, and `task/ID` with the
//! agent's ID as the value.

use std::collections::BTreeMap;

use meros_proto::ids::{AgentId, FrameworkId, TaskId};

use crate::state::{AsyncStore, StateError, Transaction};

const FRAMEWORK_ID: &str = "framework/id";
const TASK_PREFIX: &str = "task/";
/// The masters' store takes no more in one transaction.
const CHANGES_MAX: usize = 128;

/// The state in memory and, if there is a store, in the store.
#[derive(Debug)]
pub(super) struct StoredState {
    store: Option<AsyncStore>,
    pub(super) framework_id: Option<FrameworkId>,
    tasks: BTreeMap<TaskId, AgentId>,
}

impl StoredState {
    /// Without a store.
    pub(super) fn ephemeral() -> Self {
        Self { store: None, framework_id: None, tasks: BTreeMap::new() }
    }

    /// Loads the state from `store`.
    pub(super) async fn open(store: AsyncStore) -> Result<Self, StateError> {
        let unreadable = |key: &str| StateError::Storage {
            doing: "read",
            why: format!("row {key} doesn't hold what a scheduler writes there"),
        };
        let framework_id = match store.get(FRAMEWORK_ID).await? {
            Some(row) => Some(
                parse(&row.value, FrameworkId::parse).ok_or_else(|| unreadable(FRAMEWORK_ID))?,
            ),
            None => None,
        };
        let mut tasks = BTreeMap::new();
        for row in store.list(TASK_PREFIX).await? {
            let task = row.key.strip_prefix(TASK_PREFIX).and_then(|id| TaskId::parse(id).ok());
            let agent = parse(&row.value, AgentId::parse);
            let (task, agent) = task.zip(agent).ok_or_else(|| unreadable(&row.key))?;
            tasks.insert(task, agent);
        }
        Ok(Self { store: Some(store), framework_id, tasks })
    }

    /// Tasks that haven't ended, with their agents.
    pub(super) fn tasks(&self) -> impl Iterator<Item = (&TaskId, &AgentId)> {
        self.tasks.iter()
    }

    pub(super) fn agent_of(&self, task: &TaskId) -> Option<&AgentId> {
        self.tasks.get(task)
    }

    pub(super) async fn named(&mut self, id: &FrameworkId) -> Result<(), StateError> {
        if self.framework_id.as_ref() != Some(id) {
            self.commit(Transaction::new().put(FRAMEWORK_ID, id.as_str().to_owned())).await?;
            self.framework_id = Some(id.clone());
        }
        Ok(())
    }

    /// Stores tasks before they are launched.
    pub(super) async fn launching(
        &mut self,
        tasks: &[(TaskId, AgentId)],
    ) -> Result<(), StateError> {
        for tasks in tasks.chunks(CHANGES_MAX) {
            let rows = tasks.iter().fold(Transaction::new(), |rows, (task, agent)| {
                rows.put(format!("{TASK_PREFIX}{task}"), agent.as_str().to_owned())
            });
            self.commit(rows).await?;
        }
        self.tasks.extend(tasks.iter().cloned());
        Ok(())
    }

    /// Removes tasks that have ended or were not launched.
    pub(super) async fn over<'a>(
        &mut self,
        tasks: impl IntoIterator<Item = &'a TaskId>,
    ) -> Result<(), StateError> {
        let stored =
            Vec::from_iter(tasks.into_iter().filter(|it| self.tasks.remove(*it).is_some()));
        for tasks in stored.chunks(CHANGES_MAX) {
            let keys = tasks.iter().map(|task| format!("{TASK_PREFIX}{task}"));
            let rows = keys.fold(Transaction::new(), Transaction::delete);
            self.commit(rows).await?;
        }
        Ok(())
    }

    /// Removes everything, because the framework was removed.
    pub(super) async fn clear(&mut self) -> Result<(), StateError> {
        let tasks = Vec::from_iter(self.tasks.keys().cloned());
        self.over(&tasks).await?;
        self.commit(Transaction::new().delete(FRAMEWORK_ID)).await?;
        self.framework_id = None;
        Ok(())
    }

    async fn commit(&self, rows: Transaction) -> Result<(), StateError> {
        match &self.store {
            Some(store) if !rows.is_empty() => store.commit(rows).await.map(drop),
            _ => Ok(()),
        }
    }
}

fn parse<T, E>(value: &[u8], parse: impl Fn(&str) -> Result<T, E>) -> Option<T> {
    std::str::from_utf8(value).ok().and_then(|text| parse(text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Memory;

    #[tokio::test]
    async fn the_state_survives_a_restart() {
        let store = AsyncStore::new(Memory::new());
        let mut stored_state = StoredState::open(store.clone()).await.expect("opens");
        let id = FrameworkId::parse("f-1").expect("an id");
        let task = |name: &str| {
            (TaskId::parse(name).expect("an id"), AgentId::parse("a-1").expect("an id"))
        };
        stored_state.named(&id).await.expect("written");
        stored_state.launching(&[task("t-1"), task("t-2")]).await.expect("written");
        stored_state.over([&task("t-1").0]).await.expect("written");

        let mut stored_state = StoredState::open(store.clone()).await.expect("opens");
        assert_eq!(stored_state.framework_id, Some(id));
        assert_eq!(stored_state.tasks().map(|(id, _)| id.to_string()).collect::<Vec<_>>(), ["t-2"]);

        stored_state.clear().await.expect("written");
        assert!(store.list("").await.expect("reads").is_empty());
    }
}
