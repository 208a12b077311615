//! `meros logs`, and the output of tasks for other commands. It is read from the sandboxes on the agents.
//!
//! After the `choice` of tasks, each has an `output`: the lines of its `task_log`, which merges two of `stream`. To
//! `follow` them, agents report writes and the master's `task_feed` reports tasks.

mod choice;
mod container;
mod options;

mod follow;
mod output;
mod requests;
pub mod server_log;
mod source;
mod task_feed;

mod line_times;
mod sandbox_file;
mod stream;
mod task_log;

use std::collections::HashSet;
use std::time::Duration;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::container_ids::Located;
use meros_cli_shared::cluster::containers::ambiguous;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::{Task, Tasks};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;

use self::source::AgentClients;
use self::task_feed::{Change, TaskFeed};
use self::task_log::{Kind, Selection, TaskLog};

pub(crate) use self::follow::{Followers, POLL_INTERVAL};
pub use self::options::{Lines, Options};
pub(crate) use self::output::{Output, Style};
pub(crate) use self::source::{Source, TaskKey};

/// How long the master may be away before a script's `--follow` gives up.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const QUOTE_TIMEOUT: Duration = Duration::from_secs(3);
const QUOTED_BYTES_MAX: usize = 300;

/// Arguments of `meros logs`.
#[derive(Debug, clap::Args)]
// As in kubectl. For Compose, -p is the project.
#[command(mut_arg("previous", |arg| arg.short('p')))]
pub struct Flags {
    /// An app, pod, group or job for all its tasks; a task, or a unique part of its id; or a container
    task: String,
    /// Print the output of all running tasks whose id contains the text; with --previous, of all that have ended
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    options: Options,
    /// Print only standard output
    #[arg(long, conflicts_with = "stderr")]
    stdout: bool,
    /// Print only standard error, on standard output
    #[arg(long)]
    stderr: bool,
    /// Print the app's last requests at all gateways instead
    #[arg(long, conflicts_with_all = ["all", "stdout", "stderr", "previous"])]
    requests: bool,
    /// With --requests: a line of JSON for each
    #[arg(long, requires = "requests")]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// The tasks of some targets, to be printed.
struct Listing<'a> {
    master: &'a Api,
    targets: Vec<Target>,
    options: Options,
    style: Style,
}

pub async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { task: name, options, .. } = &flags;
    let master = Api::master(&flags.cluster.master);
    if flags.requests {
        return requests::print(master, name, *options, flags.json).await;
    }
    let tasks = Tasks::of(&master).await?.tasks;
    let mut style = Style { is_joined: flags.stderr, ..options.lines.style() };
    style.selection.only =
        flags.stdout.then_some(Kind::Stdout).or(flags.stderr.then_some(Kind::Stderr));
    if !flags.all
        && let Some(found) = Located::find(&master, &tasks, name).await?
    {
        return container::print(&master, &found, *options, style).await;
    }
    let found = Target::find(&master, &tasks, name).await;
    let part = Target::Part(name.clone());
    let target = match found.map_err(|it| master.noting_hidden_tasks(it))? {
        found @ Target::Task(_) => found,
        _ if flags.all && tasks.iter().any(|task| part.contains(task)) => part,
        Target::Part(_) => match choice::current(&part, &tasks)[..] {
            [only] => Target::Task(only.id.clone()),
            ref several => {
                return Err(
                    ambiguous(name, several).hint("name one of them, or print all with --all")
                );
            }
        },
        found => found,
    };
    let listing = Listing { master: &master, targets: vec![target], options: *options, style };
    let chosen = listing.choose(&tasks);
    if chosen.is_empty() {
        let what = if options.lines.previous { "no earlier task" } else { "no task" };
        return Err(Failure::new(format!("the master knows {what} of {name}"))
            .hint("`meros task list --all` lists those that it remembers"));
    }
    listing.print(&tasks, &chosen, chosen.len() > 1).await
}

/// Prints both streams on standard output, each line with its task. False if none of the targets has a task.
pub async fn print_services(
    master: &Api,
    targets: Vec<Target>,
    options: &Options,
) -> Result<bool, Failure> {
    let style = Style { is_joined: true, ..options.lines.style() };
    let listing = Listing { master, targets, options: *options, style };
    let tasks = Tasks::of(master).await?.tasks;
    let chosen = listing.choose(&tasks);
    if chosen.is_empty() {
        return Ok(false);
    }
    listing.print(&tasks, &chosen, true).await.map(|()| true)
}

/// The last lines of both streams, to be quoted: long ones are cut, and control characters escaped.
pub async fn last_lines(
    master: &Api,
    source: Source,
    count: usize,
) -> Result<Vec<String>, Failure> {
    let (id, mut lines) = (&source.key.id, Vec::<Vec<u8>>::new());
    let Some(sandbox) = source.sandbox() else { return Ok(Vec::new()) };
    let read = async {
        let agent = AgentClients::of(master).get(&source).await?;
        let selection = Selection { tail: Some(count as u64), ..Selection::default() };
        let mut log = TaskLog::open(id, &agent, &sandbox, selection).await?;
        while let Some(line) = log.next().await? {
            lines.extend(line.is_start.then_some(line.bytes));
        }
        Ok(())
    };
    let late = |_| Failure::new(format!("the agent of {id} doesn't answer")).unanswered();
    tokio::time::timeout(QUOTE_TIMEOUT, Box::pin(read)).await.map_err(late).flatten()?;
    let quote = |line: &Vec<u8>| {
        let start = String::from_utf8_lossy(&line[..line.len().min(QUOTED_BYTES_MAX)]);
        let more = if line.trim_ascii_end().len() > QUOTED_BYTES_MAX { "…" } else { "" };
        format!("{}{more}", escape(&start.trim_end().replace('\t', "    ")))
    };
    Ok(lines[lines.len().saturating_sub(count)..].iter().map(quote).collect())
}

impl Listing<'_> {
    fn choose<'t>(&self, tasks: &'t [Task]) -> Vec<&'t Task> {
        let choose = if self.options.lines.previous { choice::previous } else { choice::current };
        let mut seen = HashSet::new();
        let all = self.targets.iter().flat_map(|target| choose(target, tasks));
        all.filter(|task| seen.insert((&task.framework_id, &task.id))).collect()
    }

    async fn print(&self, all: &[Task], chosen: &[&Task], are_named: bool) -> Result<(), Failure> {
        let outputs = chosen.iter().map(|task| self.output(Source::from(*task), are_named));
        let may_grow = |target: &Target| !matches!(target, Target::Task(_));
        let is_endless = self.options.follows_later_tasks() && self.targets.iter().any(may_grow);
        let mut followers = Followers::new(self.master, is_endless);
        followers.begin(outputs.collect(), self.options.follows()).await?;
        let mut known = HashSet::<_>::from_iter(all.iter().map(|task| Source::from(task).key));
        let mut feed =
            TaskFeed::new(self.master, if is_endless { Duration::MAX } else { OUTAGE_MAX });
        loop {
            let next = async {
                tokio::select! {
                    change = feed.next() => Some(change),
                    () = self.options.lines.end() => None,
                }
            };
            let Some(Some(change)) = followers.during(next).await else {
                return followers.finish().await;
            };
            for task in apply(change?, &mut followers) {
                let TaskKey { id, framework } = &task.key;
                let is_wanted =
                    is_endless && self.targets.iter().any(|it| it.contains_id(id, framework));
                if is_wanted && known.insert(task.key.clone()) {
                    followers.add(self.output(task, true));
                }
            }
        }
    }

    fn output(&self, task: Source, is_named: bool) -> Output {
        let name = || escape(&choice::prefix_of(&task.key.id)).into_owned();
        let prefix =
            is_named.then(|| if self.options.no_log_prefix { String::new() } else { name() });
        Output::new(task, self.style, prefix)
    }
}

/// Updates the followed tasks, and returns those that may be new.
fn apply(change: Change, followers: &mut Followers<'_>) -> Vec<Source> {
    let mut update = |key: &TaskKey, container, has_ended| {
        followers.update(key, |task| {
            (task.container, task.has_ended) = (task.container.take().or(container), has_ended);
        });
    };
    match change {
        Change::All { tasks, awaited_agents } => {
            tasks.iter().for_each(|task| update(&task.key, task.container.clone(), task.has_ended));
            let keys: HashSet<&TaskKey> = tasks.iter().map(|task| &task.key).collect();
            followers
                .end_where(|it| !keys.contains(&it.key) && !awaited_agents.contains(&it.agent));
            return tasks;
        }
        // Also when its agent registers with a new master.
        Change::Added(task) => {
            update(&task.key, task.container.clone(), task.has_ended);
            return vec![task];
        }
        Change::Updated { key, container, has_ended } => update(&key, container, has_ended),
        Change::FrameworkRemoved(id) => followers.end_where(|task| task.key.framework == id),
    }
    Vec::new()
}
