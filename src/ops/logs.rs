//! `meros logs`: a task's output, read from its sandbox on the agent.

use std::io::Write;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_proto::ids::ContainerId;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;

use super::agents::Agents;
use super::tasks::{Task, Tasks, id_matches, in_task_id};
use super::{Api, Cluster, Failure};

/// Arguments of `meros logs`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// An app's id for all its instances, or a task's id or a unique part of it
    task: String,
    /// Print the output of all tasks whose id contains the text, each line with its task
    #[arg(short, long)]
    all: bool,
    /// Follow the output until the task ends
    #[arg(short, long)]
    follow: bool,
    /// Print standard error instead of standard output
    #[arg(long)]
    stderr: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// How often a followed file is read: the API has no notifications.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Prints the output, and what is added to it.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let tasks = find(Tasks::of(&master).await?.tasks, &flags.task, flags.all)?;
    let agents = Agents::of(&master).await?;
    let name = if flags.stderr { "stderr" } else { "stdout" };
    let are_several = tasks.len() > 1;
    let outputs = tasks.into_iter().map(|task| Output::of(task, &agents, name, are_several));
    let mut outputs = outputs.collect::<Result<Vec<_>, _>>()?;
    print_all(&master, &mut outputs, flags.follow).await?;
    if !flags.stderr && outputs.iter().all(|output| output.offset == 0) {
        errln!("standard output is empty; --stderr prints standard error");
    }
    Ok(())
}

/// Prints the outputs; with `follow`, until their tasks have ended.
pub(super) async fn print_all(
    master: &Api,
    outputs: &mut [Output],
    follow: bool,
) -> Result<(), Failure> {
    loop {
        // Checked before the files are read, so that the last output of an ended task isn't missed.
        let running = match follow {
            true => Tasks::of(master).await?.tasks,
            false => Vec::new(),
        };
        let is_running = |id: &str| running.iter().any(|task| task.id == id && !task.has_ended());
        let are_over = !outputs.iter().any(|output| is_running(&output.task));
        for output in &mut *outputs {
            output.print_new().await?;
        }
        if are_over {
            return outputs.iter_mut().try_for_each(Output::print_rest);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// What a task writes, as far as it was printed.
pub(super) struct Output {
    /// Where it goes instead of standard output. The command goes on if that is closed.
    copy_to: Option<Box<dyn Write>>,
    task: String,
    has_ended: bool,
    agent: Api,
    path: String,
    offset: usize,
    /// Put before each line, if several tasks are shown.
    prefix: Option<String>,
    /// The beginning of a line whose end hasn't been written yet. Without a prefix nothing waits here.
    line: Vec<u8>,
}

impl Output {
    pub(super) fn copied_to(self, stream: impl Write + 'static) -> Self {
        Self { copy_to: Some(Box::new(stream)), ..self }
    }

    pub(super) fn of(
        task: Task,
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
            agent: Api::agent(agent.address()),
            path: format!("/framework/{framework}/executor/{executor}/latest{nested}/{name}"),
            offset: 0,
            copy_to: None,
            has_ended: task.has_ended(),
            prefix: is_named.then(|| format!("{} | ", short_name(&task.id))),
            line: Vec::new(),
            task: task.id,
        })
    }

    /// Prints what was added since the last call. Uses READ_FILE, since `/files/read` would convert binary output to
    /// text.
    pub(super) async fn print_new(&mut self) -> Result<(), Failure> {
        loop {
            let read = json!({ "path": self.path, "offset": self.offset });
            let call = json!({ "type": "READ_FILE", "read_file": read });
            let answer = match self.agent.call(Method::POST, "/api/v1", Some(&call)).await {
                // The file of a container is created when it writes something.
                Err(failure) if !self.has_ended && failure.has_status(StatusCode::NOT_FOUND) => {
                    return Ok(());
                }
                answer => answer?,
            };
            // The file was rotated.
            if answer["read_file"]["size"].as_u64().is_some_and(|size| size < self.offset as u64) {
                self.offset = 0;
                continue;
            }
            let data = answer["read_file"]["data"].as_str().unwrap_or_default();
            let data = STANDARD.decode(data);
            let data = data.map_err(|error| Failure::new(format!("decode the output: {error}")))?;
            if data.is_empty() {
                return Ok(());
            }
            self.offset += data.len();
            let data = self.with_prefix(data);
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

pub(super) fn print(data: &[u8]) -> Result<(), Failure> {
    if !write(&mut std::io::stdout(), data)? {
        // The reader has all that it wants, and printing is all that this command does.
        std::process::exit(0);
    }
    Ok(())
}

/// Returns whether the stream still has a reader.
pub(super) fn write(stream: &mut dyn Write, data: &[u8]) -> Result<bool, Failure> {
    match stream.write_all(data).and_then(|()| stream.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("write: {error}")))
        }
        written => Ok(written.is_ok()),
    }
}

/// Finds a task by its id or a part of it, which must be unique unless `all` are wanted. Running tasks take precedence
/// over ended ones.
pub(super) fn find(tasks: Vec<Task>, wanted: &str, all: bool) -> Result<Vec<Task>, Failure> {
    let app = format!("{}.instance-", in_task_id(wanted));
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

/// Distinguishes the instances of an app: `web.instance-1c4b19db-431f-...` is `web.1c4b19db`.
pub(super) fn short_name(id: &str) -> String {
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
        let mut output = Output {
            task: id.to_owned(),
            has_ended: false,
            agent: Api::agent("127.0.0.1:9"),
            path: String::new(),
            offset: 0,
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
