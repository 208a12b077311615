//! `meros logs`: a task's output, read from its sandbox on the agent.

mod follow;
mod line_times;
mod sandbox_file;
mod stream;

use std::collections::HashSet;
use std::io::Write;
use std::time::Duration;

use futures_util::StreamExt;
use meros_proto::ids::ContainerId;
use meros_proto::time::Timestamp;
use tokio::sync::watch;

use self::sandbox_file::SandboxFile;
use self::stream::{Next, Selection, Stream};
use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::cluster::agents::Agents;
use crate::cluster::tasks::{Task, Tasks, id_matches, in_task_id};
use crate::failure::Failure;
use crate::output::raw::{print, write};

pub(crate) use self::follow::{Following, LaterTasks};

/// Arguments of `meros logs`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// An app's id for all its instances, or a task's id or a unique part of it
    task: String,
    /// Print the output of all tasks whose id contains the text, each line with its task
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    following: Following,
    /// Print standard error instead of standard output
    #[arg(long)]
    stderr: bool,
    /// Print only what arrived in this span (10m), or from this time on (2030-01-31T09:00:00Z)
    #[arg(long, value_name = "TIME", value_parser = line_times::since)]
    since: Option<Timestamp>,
    /// Print only the last lines of each task
    #[arg(short = 'n', long, value_name = "LINES")]
    tail: Option<u64>,
    /// Print before each line when it arrived, in UTC
    #[arg(short, long)]
    timestamps: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// How often a followed file is read: the API has no notifications.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How many outputs are searched for their first line at once.
const OPENING_MAX: usize = 64;

/// Prints the output, and what is added to it.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let tasks = Tasks::of(&master).await?.tasks;
    let known = HashSet::from_iter(tasks.iter().map(|task| task.id.clone()));
    let tasks = find(tasks, &flags.task, flags.all).map_err(|it| master.noting_hidden_tasks(it))?;
    let app = Some(task_prefix(&flags.task)).filter(|it| tasks[0].id.starts_with(it));
    let agents = Agents::of(&master).await?;
    let name = if flags.stderr { "stderr" } else { "stdout" };
    let are_several = tasks.len() > 1;
    let opening = tasks.into_iter().map(async |task| {
        let mut output =
            Output::of(&task, &agents, name, are_several)?.stamped_if(flags.timestamps);
        output.select(&flags).await.map(|()| output)
    });
    // An agent that fails hides no output of the others.
    let (mut outputs, mut opened) = (Vec::new(), Ok(()));
    for result in
        futures_util::stream::iter(opening).buffered(OPENING_MAX).collect::<Vec<_>>().await
    {
        match result {
            Ok(output) => outputs.push(output),
            Err(failure) => opened = opened.and(Err::<(), Failure>(failure)),
        }
    }
    if let (Err(failure), true) = (&opened, flags.following.is_on() && !outputs.is_empty()) {
        errln!("warning: not all tasks are followed: {failure}");
    }
    let (prefixes, has_timestamps) = (Vec::from_iter(app), flags.timestamps);
    let later = LaterTasks { prefixes, files: &[name], has_timestamps, known };
    print_all(&master, &mut outputs, flags.following, later).await.and(opened)?;
    if !flags.stderr && outputs.iter().all(|output| output.stream.is_at_start()) {
        errln!("standard output is empty; --stderr prints standard error");
    }
    Ok(())
}

/// Prints the outputs, and follows them if that is asked for. Fails only after it has printed those that can be read.
pub(crate) async fn print_all(
    master: &Api,
    outputs: &mut [Output],
    following: Following,
    later: LaterTasks<'_>,
) -> Result<(), Failure> {
    if following.is_on() {
        return following.print(master, outputs, later).await;
    }
    let mut result = Ok(());
    for output in outputs {
        result = result.and(output.print_new().await).and(output.print_rest());
    }
    result
}

/// How the ids of an app's or a pod's tasks begin.
pub(crate) fn task_prefix(app: &str) -> String {
    format!("{}.instance-", in_task_id(app))
}

/// What a task writes, as far as it was printed.
pub(crate) struct Output {
    /// Where it goes instead of standard output. The command goes on if that is closed.
    copy_to: Option<Box<dyn Write>>,
    task: String,
    stream: Stream,
    /// Put before each line, if several tasks are shown.
    prefix: Option<String>,
    /// The beginning of a line whose end hasn't been written yet. Without a prefix nothing waits here.
    line: Vec<u8>,
}

impl Output {
    pub(crate) fn copied_to(self, stream: impl Write + 'static) -> Self {
        Self { copy_to: Some(Box::new(stream)), ..self }
    }

    pub(crate) fn of(
        task: &Task,
        agents: &Agents,
        name: &str,
        is_named: bool,
    ) -> Result<Self, Failure> {
        let agent = agents.find(&task.slave_id).ok_or_else(|| {
            Failure::new(format!("the agent of {} ({}) is not registered", task.id, task.slave_id))
        })?;
        let (framework, executor) = (&task.framework_id, task.executor());
        let container = task.container().and_then(|id| serde_json::from_str(&id.to_string()).ok());
        let nested = ContainerId::from_proto(container.as_ref())
            .map(|id| id.nested_path())
            .unwrap_or_default();
        Ok(Self {
            stream: Stream::new(SandboxFile {
                agent: Api::agent(agent.address()).into(),
                path: format!("/framework/{framework}/executor/{executor}/latest{nested}/{name}"),
                // The file of a container is created when it writes something.
                may_be_missing: !task.has_ended(),
            }),
            copy_to: None,
            prefix: is_named.then(|| prefix_of(&task.id)),
            line: Vec::new(),
            task: task.id.clone(),
        })
    }

    fn stamped_if(mut self, has_timestamps: bool) -> Self {
        if has_timestamps {
            self.stream.add_timestamps();
        }
        self
    }

    /// Applies `--since` and `--tail`.
    async fn select(&mut self, flags: &Flags) -> Result<(), Failure> {
        if (flags.since.is_some() || flags.timestamps) && self.stream.lacks_times().await? {
            errln!(
                "the output of {} has no recorded times, and is printed without regard to them",
                self.task
            );
        }
        match (flags.since, flags.tail) {
            (None, None) => Ok(()),
            (since, tail) => self.stream.select(Selection { since, tail }).await,
        }
    }

    /// Prints what is added until the task has ended, also through a restart of its agent.
    async fn follow(
        &mut self,
        mut running: watch::Receiver<HashSet<String>>,
    ) -> Result<(), Failure> {
        let mut has_warned = false;
        loop {
            // Checked before the file is read, so that the last output of an ended task isn't missed.
            let is_running = running.borrow_and_update().contains(&self.task);
            match self.print_new().await {
                Ok(()) if is_running => has_warned = false,
                Err(failure) if is_running && failure.is_unanswered => {
                    if !std::mem::replace(&mut has_warned, true) {
                        errln!("warning: waiting for the agent of {}: {failure}", self.task);
                    }
                }
                result => return result.and(self.print_rest()),
            }
            // Can't fail: the caller has the sender.
            let _ = running.changed().await;
        }
    }

    /// Prints what was added since the last call.
    pub(crate) async fn print_new(&mut self) -> Result<(), Failure> {
        loop {
            let data = match self.stream.next().await? {
                Next::Data(data) => self.with_prefix(data),
                Next::Gap => {
                    errln!(
                        "warning: rotation has deleted output of {} before it was read",
                        self.task
                    );
                    continue;
                }
                Next::Nothing => return Ok(()),
            };
            match &mut self.copy_to {
                Some(stream) => _ = write(stream, &data)?,
                None => print(&data)?,
            }
        }
    }

    /// Prints a last line that has no end.
    fn print_rest(&mut self) -> Result<(), Failure> {
        match self.line.is_empty() {
            true => Ok(()),
            false => print(&self.with_prefix(b"\n".to_vec())),
        }
    }

    /// The whole lines of `data`, each with the prefix.
    fn with_prefix(&mut self, data: Vec<u8>) -> Vec<u8> {
        let Some(prefix) = &self.prefix else { return data };
        self.line.extend(data);
        let Some(end) = self.line.iter().rposition(|byte| *byte == b'\n') else {
            return Vec::new();
        };
        let rest = self.line.split_off(end + 1);
        let lines = std::mem::replace(&mut self.line, rest);
        let lines = lines.split_inclusive(|byte| *byte == b'\n');
        lines.flat_map(|line| [prefix.as_bytes(), line].concat()).collect()
    }
}

/// Finds a task by its id or a part of it, which must be unique unless `all` are wanted. Running tasks take precedence
/// over ended ones.
pub(crate) fn find(tasks: Vec<Task>, wanted: &str, all: bool) -> Result<Vec<Task>, Failure> {
    let app = task_prefix(wanted);
    let is_app = tasks.iter().any(|task| task.id.starts_with(&app));
    let (live, ended): (Vec<Task>, Vec<Task>) = tasks
        .into_iter()
        .filter(|task| match is_app && !all {
            true => task.id == wanted || task.id.starts_with(&app),
            false => id_matches(&task.id, wanted),
        })
        .partition(|task| !task.has_ended());
    let mut found = if live.is_empty() { ended } else { live };
    if let Some(exact) = found.iter().position(|task| task.id == wanted) {
        return Ok(vec![found.swap_remove(exact)]);
    }
    match found.len() {
        0 => Err(Failure::new(format!("no task id contains {wanted:?}"))
            .hint("`meros tasks --all` lists them")),
        1 => Ok(found),
        _ if all => Ok(found),
        // Of an app that keeps failing, the newest task says why.
        _ if is_app && found[0].has_ended() => Ok(vec![found.swap_remove(0)]),
        _ if is_app => Ok(found),
        _ => {
            let ids: Vec<&str> = found.iter().map(|task| task.id.as_str()).collect();
            let list = ids.join("\n  ");
            Err(Failure::new(format!("{} tasks match {wanted:?}:\n  {list}", ids.len()))
                .hint("name one of them, or print all with --all"))
        }
    }
}

/// What each line of a task begins with. That of a pod's task also names its container.
fn prefix_of(id: &str) -> String {
    let container = id.split_once(".instance-").and_then(|(_, rest)| rest.split('.').nth(1));
    match container.filter(|name| *name != "_app") {
        Some(container) => format!("{} {container} | ", short_name(id)),
        None => format!("{} | ", short_name(id)),
    }
}

/// Distinguishes the instances of an app: `web.instance-1c4b19db-431f-...` is `web.1c4b19db`.
pub(crate) fn short_name(id: &str) -> String {
    match id.split_once(".instance-") {
        Some((app, instance)) => {
            format!("{app}.{}", instance.split('-').next().unwrap_or_default())
        }
        None => id.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, state: &str) -> Task {
        Task { id: id.to_owned(), state: state.to_owned(), ..Task::default() }
    }

    fn found(wanted: &str, all: bool) -> Result<String, String> {
        let tasks = vec![
            task("web.1", "TASK_RUNNING"),
            task("web.10", "TASK_RUNNING"),
            task("web.0", "TASK_FAILED"),
            task("webcam.1", "TASK_RUNNING"),
            task("shop_db.1", "TASK_RUNNING"),
            task("shop_db.0", "TASK_FAILED"),
            task("old.1", "TASK_FINISHED"),
        ];
        let found = find(tasks, wanted, all).map_err(|failure| failure.to_string())?;
        Ok(found.iter().map(|task| task.id.as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn tasks_are_found_by_their_ids_or_parts_of_them_and_running_ones_go_first() {
        assert_eq!(found("web.1", false).as_deref(), Ok("web.1"));
        assert_eq!(found("web.", true).as_deref(), Ok("web.1 web.10"));
        assert_eq!(found("/shop/db", false).as_deref(), Ok("shop_db.1"));
        assert_eq!(found("old", false).as_deref(), Ok("old.1"));
        assert!(
            found("we", false).expect_err("three match").contains("web.1\n  web.10\n  webcam.1")
        );
        assert!(
            found("none", true).expect_err("no match").contains("no task id contains \"none\"")
        );
    }

    #[test]
    fn lines_of_several_tasks_have_their_names_before_them() {
        let id = "web.instance-1c4b19db-431f._app.1";
        assert_eq!((short_name(id), short_name("job")), ("web.1c4b19db".into(), "job".into()));
        assert_eq!([id, "p.instance-1c-43.db.1"].map(prefix_of), ["web.1c4b19db | ", "p.1c db | "]);
        let mut output = Output {
            task: id.to_owned(),
            stream: Stream::new(SandboxFile {
                agent: Api::agent("127.0.0.1:9").into(),
                path: String::new(),
                may_be_missing: true,
            }),
            copy_to: None,
            prefix: Some("a | ".to_owned()),
            line: Vec::new(),
        };
        for (written, shown) in
            [("on", ""), ("e\ntwo\nthr", "a | one\na | two\n"), ("ee\n", "a | three\n")]
        {
            assert_eq!(output.with_prefix(written.into()), shown.as_bytes(), "{written:?}");
        }
    }
}
