//! `meros task show`, and the last lines of a task that has crashed.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::{ALL, Task, Tasks, app_of, job_of, shown_id};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::{age, number};
use meros_cli_shared::output::table::shown_state;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::items;
use serde_json::Value;

const NAMED_MAX: usize = 5;
pub const QUOTED_LINES: usize = 10;

/// The only running task of `target`, or else the one that ended last. `name` is what the user called it.
pub fn only<'a>(tasks: &'a [Task], target: &Target, name: &str) -> Result<&'a Task, Failure> {
    let all = || tasks.iter().filter(|task| target.contains(task));
    match &Vec::from_iter(all().filter(|task| !task.has_ended()))[..] {
        [] => all()
            .max_by_key(|task| task.changed_at())
            .ok_or_else(|| Failure::new(format!("{name} has no task"))),
        [only] => Ok(only),
        several => {
            let ids = Vec::from_iter(several.iter().take(NAMED_MAX).map(|it| shown_id(&it.id)));
            Err(Failure::new(format!(
                "{} tasks match {name}, such as {}",
                several.len(),
                ids.join(", ")
            ))
            .hint(format!("`meros task list {name}` lists them")))
        }
    }
}

pub async fn run(master: &Api, task: &Task, format: Format) -> Result<(), Failure> {
    if format.is_data() {
        let all: Value = master.get(ALL).await?;
        let is_it = |it: &&Value| it["id"] == task.id && it["framework_id"] == task.framework_id;
        format.print(items(&all["tasks"]).find(is_it).unwrap_or(&Value::Null));
        return Ok(());
    }
    let (agents, resources) = (Agents::of(master).await?, &task.resources);
    let [cpus, mem, disk] = [resources.cpus, resources.mem, resources.disk].map(number);
    let run = job_of(&task.id).map(|(job, run)| format!("{job}/{run}"));
    facts::print([
        ("id", task.id.clone()),
        ("state", shown_state(&task.state).to_owned()),
        ("app", app_of(&task.id).unwrap_or_default()),
        ("run", run.unwrap_or_default()),
        ("framework", task.framework_id.clone()),
        ("agent", agents.find(&task.slave_id).map_or(task.slave_id.clone(), |it| it.title())),
        ("resources", format!("{cpus} cpus, {mem} MiB memory, {disk} MiB disk")),
        ("ports", super::list::ranges(resources.ports.as_deref().unwrap_or_default())),
    ]);
    let history =
        task.statuses.iter().map(|it| format!("{} {} ago", shown_state(&it.state), age(it.at())));
    facts::print([("history", Vec::from_iter(history).join("\n"))]);
    if task.has_ended() && task.state != "TASK_FINISHED" {
        print_quote(&task.id, &quote(master, task).await);
    }
    Ok(())
}

/// The last lines of the task `id`. None if the master has forgotten it, or its agent doesn't answer.
pub async fn last_lines(master: &Api, id: &str) -> Vec<String> {
    let id_only = percent_encoding::utf8_percent_encode(id, percent_encoding::NON_ALPHANUMERIC);
    let found: Tasks = master.get(&format!("{ALL}&task_id={id_only}")).await.unwrap_or_default();
    match found.tasks.iter().find(|task| task.id == id) {
        Some(task) => quote(master, task).await,
        None => Vec::new(),
    }
}

/// An explanation is useful without them.
async fn quote(master: &Api, task: &Task) -> Vec<String> {
    crate::logs::last_lines(master, task.into(), QUOTED_LINES).await.unwrap_or_default()
}

pub fn print_quote(task: &str, lines: &[String]) {
    if !lines.is_empty() {
        outln!("\nthe last lines of {}:", escape(&shown_id(task)));
        lines.iter().for_each(|line| outln!("  | {}", escape(line)));
    }
}
