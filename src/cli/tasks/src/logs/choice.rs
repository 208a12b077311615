//! Which of the tasks that a name stands for have their output printed.

use std::collections::BTreeMap;

use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::{Task, app_of, job_of, short_name};

/// The running ones. Of an app without any, the one that ended last says why; of a job, its last run.
pub(super) fn current<'a>(target: &Target, tasks: &'a [Task]) -> Vec<&'a Task> {
    let mut owners = BTreeMap::<_, Vec<&Task>>::new();
    for task in tasks.iter().filter(|task| target.contains(task)) {
        let owner = app_of(&task.id).filter(|_| matches!(target, Target::Group(_)));
        owners.entry(owner).or_default().push(task);
    }
    let choose = |mut own: Vec<&'a Task>| {
        let run_of = |task: &Task| job_of(&task.id).map(|(_, run)| run);
        let last_run = own.iter().filter_map(|task| run_of(task)).max();
        match (target, own.iter().all(|task| task.has_ended())) {
            (Target::Run { .. }, _) | (Target::Part(_), true) => {}
            (_, false) => own.retain(|task| !task.has_ended()),
            (Target::Job(_), true) => own.retain(|task| run_of(task) == last_run),
            (_, true) => return last_ended(own),
        }
        own
    };
    owners.into_values().flat_map(choose).collect()
}

/// The one that ended last; before a task, the last of its instance or else of its app. For a part of ids, all that
/// have ended.
pub(super) fn previous<'a>(target: &Target, tasks: &'a [Task]) -> Vec<&'a Task> {
    let ended = tasks.iter().filter(|task| task.has_ended());
    let Target::Task(id) = target else {
        let own = ended.filter(|task| target.contains(task)).collect();
        return if matches!(target, Target::Part(_)) { own } else { last_ended(own) };
    };
    let began = tasks.iter().find(|task| task.id == *id).and_then(Task::began_at);
    let is_earlier = |task: &&Task| {
        task.id != *id
            && kind_of(&task.id) == kind_of(id)
            && (began.is_none() || task.began_at() < began)
    };
    let earlier = ended.filter(is_earlier).filter(|_| kind_of(id).0.is_some());
    Vec::from_iter(earlier.max_by_key(|it| (short_name(&it.id) == short_name(id), it.changed_at())))
}

/// One for each app, job and container of a pod.
fn last_ended(mut tasks: Vec<&Task>) -> Vec<&Task> {
    // The master lists the newest first, and a later entry replaces an earlier one.
    tasks.reverse();
    tasks.sort_by_key(|task| task.changed_at());
    BTreeMap::from_iter(tasks.into_iter().map(|task| (kind_of(&task.id), task)))
        .into_values()
        .collect()
}

/// The app, pod or job of a task, and its container in a pod.
fn kind_of(id: &str) -> (Option<String>, Option<&str>) {
    (app_of(id).or_else(|| Some(job_of(id)?.0.to_owned())), container_name(id))
}

fn container_name(id: &str) -> Option<&str> {
    id.rsplit_once(".instance-")?.1.split('.').nth(1).filter(|name| *name != "_app")
}

/// What each line of a task begins with. That of a pod's task also names its container.
pub(super) fn prefix_of(id: &str) -> String {
    match container_name(id) {
        Some(container) => format!("{} {container} | ", short_name(id)),
        None => format!("{} | ", short_name(id)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn running_tasks_are_chosen_or_else_those_that_ended_last() {
        let tasks = [
            ("g_web.instance-a-1._app.2", 7, None),
            ("g_web.instance-b-1._app.1", 2, None),
            ("g_web.instance-a-1._app.1", 1, Some(5)),
            ("g_web.instance-c-1._app.1", 0, Some(6)),
            ("g_db.instance-d-1._app.2", 3, Some(4)),
            ("g_db.instance-d-1._app.1", 1, Some(2)),
            ("pod.instance-e-1.x.2", 3, Some(4)),
            ("pod.instance-e-1.y.2", 3, Some(5)),
            ("pod.instance-e-1.x.1", 1, Some(2)),
            ("job.1700000000000.8.0.2", 5, Some(6)),
            ("job.1700000000000.8.0.1", 3, Some(4)),
            ("job.1700000000000.7.0.1", 1, Some(2)),
        ];
        let tasks = tasks.map(|(id, began, ended): (&str, u32, Option<u32>)| {
            let state = if ended.is_some() { "TASK_FAILED" } else { "TASK_RUNNING" };
            let times = [began].into_iter().chain(ended).map(|at| json!({"timestamp": at}));
            let task = json!({"id": id, "state": state, "statuses": Vec::from_iter(times)});
            serde_json::from_value::<Task>(task).expect("a task")
        });
        for (name, now, before) in [
            ("g/web", &[0, 1][..], &[3][..]),
            ("g_web.a.2", &[0], &[2]),
            ("g_web.b.1", &[1], &[3]),
            ("g_db.d.1", &[5], &[]),
            ("g/db", &[4], &[4]),
            ("g", &[4, 0, 1], &[4, 3]),
            ("pod", &[6, 7], &[6, 7]),
            ("job", &[9, 10], &[9]),
            ("job/7", &[11], &[11]),
            ("_we", &[0, 1], &[2, 3]),
        ] {
            let target = Target::among(&tasks, name).expect(name);
            let places = |found: Vec<&Task>| {
                Vec::from_iter(
                    found.iter().filter_map(|it| tasks.iter().position(|t| t.id == it.id)),
                )
            };
            assert_eq!(places(current(&target, &tasks)), now, "{name}");
            assert_eq!(places(previous(&target, &tasks)), before, "{name}");
        }
    }

    #[test]
    fn a_prefix_names_the_instance_and_the_container() {
        let ids = ["web.instance-1c4b19db-431f._app.1", "p.instance-1c-43.db.1", "job"];
        assert_eq!(ids.map(prefix_of), ["web.1c4b19db | ", "p.1c db | ", "job | "]);
    }
}
