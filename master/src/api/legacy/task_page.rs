//! `/tasks` with filters and paging.

use std::cmp::Reverse;

use meros_master_core::{Snapshot, Status, Task};
use meros_master_term::viewer::Viewer;
use meros_runtime::http::Query;
use serde::Serialize;
use serde::ser::Serializer;

use crate::api::legacy::sequence::Sequence;
use crate::api::legacy::tasks::{TaskObject, all_frameworks, all_tasks};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Page {
    framework: Option<String>,
    task: Option<String>,
    oldest_first: bool,
    offset: usize,
    /// `None`: no limit.
    limit: Option<usize>,
}

impl Page {
    /// Parses the query of `/tasks`. A negative limit means no limit. As in Mesos, invalid values
    /// mean the default.
    pub(super) fn from_query(query: &Query) -> Self {
        let number =
            |name, default: i64| query.get(name).and_then(|it| it.parse().ok()).unwrap_or(default);
        Self {
            framework: query.filled("framework_id").map(str::to_owned),
            task: query.filled("task_id").map(str::to_owned),
            oldest_first: query.get("order") == Some("asc"),
            offset: usize::try_from(number("offset", 0)).unwrap_or(0),
            limit: usize::try_from(number("limit", 100)).ok(),
        }
    }

    fn of<'a>(&self, snapshot: &'a Snapshot, viewer: &Viewer<'_>) -> Vec<&'a Task> {
        let wanted = |wanted: &Option<String>, id: &str| wanted.as_ref().is_none_or(|w| w == id);
        let mut tasks: Vec<&Task> = all_frameworks(snapshot)
            .filter(|framework| wanted(&self.framework, framework.id.as_str()))
            .filter(|framework| viewer.sees_framework(&framework.id, &framework.spec))
            .flat_map(|framework| all_tasks(framework).map(move |task| (framework, task)))
            .filter(|(_, task)| wanted(&self.task, task.id.as_str()))
            .filter(|(framework, task)| viewer.sees_task(&framework.spec, task))
            .map(|(_, task)| task)
            .collect();
        let first_heard =
            |task: &&Task| (task.statuses.first().map(Status::timestamp), task.id.clone());
        if self.oldest_first {
            tasks.sort_by_cached_key(first_heard);
        } else {
            tasks.sort_by_cached_key(|task| Reverse(first_heard(task)));
        }
        tasks.into_iter().skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}

pub(super) struct Tasks<'a>(Vec<&'a Task>);

impl<'a> Tasks<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, viewer: &Viewer<'_>, page: &Page) -> Self {
        Self(page.of(snapshot, viewer))
    }
}

impl Serialize for Tasks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Body<T> {
            tasks: T,
        }
        let tasks = Sequence(self.0.iter().map(|task| TaskObject(task)));
        Body { tasks }.serialize(serializer)
    }
}
