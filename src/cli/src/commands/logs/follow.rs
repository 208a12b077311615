//! Follows outputs until their tasks have ended, or an app's outputs through the replacement of its tasks.

use std::collections::HashSet;
use std::io::IsTerminal;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;

use super::{Output, POLL_INTERVAL};
use crate::client::api::Api;
use crate::cluster::agents::Agents;
use crate::cluster::tasks::{Task, Tasks};
use crate::failure::Failure;

/// The flags of the commands that follow output.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Following {
    /// Follow the output until its tasks end; at a terminal, that of an app until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Follow the output of an app until Ctrl-C, including its later tasks
    #[arg(short = 'F', long)]
    follow_app: bool,
}

/// The tasks whose output is added when they start.
pub(crate) struct LaterTasks<'a> {
    /// Their ids begin with one of these.
    pub(crate) prefixes: Vec<String>,
    pub(crate) files: &'a [&'a str],
    pub(crate) has_timestamps: bool,
    /// Those that existed when the first outputs were chosen.
    pub(crate) known: HashSet<String>,
}

impl Following {
    pub(crate) fn is_on(self) -> bool {
        self.follow || self.follow_app
    }

    /// A script may wait for the end of `--follow`.
    fn includes_later_tasks(self) -> bool {
        self.follow_app || std::io::stderr().is_terminal()
    }

    pub(super) async fn print(
        self,
        master: &Api,
        outputs: &mut [Output],
        mut later: LaterTasks<'_>,
    ) -> Result<(), Failure> {
        if !self.includes_later_tasks() {
            later.prefixes.clear();
        }
        let is_endless = !later.prefixes.is_empty();
        let (sender, running) = watch::channel(running_ids(&Tasks::of(master).await?.tasks));
        let first = join_all(outputs.iter_mut().map(|output| output.follow(running.clone())));
        let first = async {
            let result: Result<(), Failure> = first.await.into_iter().collect();
            if !is_endless {
                return result;
            }
            warn_of(result);
            std::future::pending().await
        };
        let mut added = FuturesUnordered::new();
        let looking = async {
            loop {
                let looked = async {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    let tasks = Tasks::of(master).await?.tasks;
                    sender.send_replace(running_ids(&tasks));
                    later.outputs_of(master, tasks).await
                };
                let printing = async {
                    while let Some(result) = added.next().await {
                        warn_of(result);
                    }
                    std::future::pending().await
                };
                let looked = tokio::select! { it = looked => it, it = printing => it };
                match looked {
                    Ok(outputs) => added.extend(outputs.into_iter().map(|mut output| {
                        let running = running.clone();
                        async move { output.follow(running).await }
                    })),
                    Err(failure) if is_endless && failure.is_unanswered => {}
                    Err(failure) => return Err(failure),
                }
            }
        };
        tokio::select! { result = first => result, failed = looking => failed }
    }
}

impl LaterTasks<'_> {
    async fn outputs_of(&mut self, master: &Api, tasks: Vec<Task>) -> Result<Vec<Output>, Failure> {
        // The path of a pod's sandbox contains its container's id.
        let is_new = |task: &Task| {
            self.prefixes.iter().any(|prefix| task.id.starts_with(prefix))
                && task.container().is_some()
                && !self.known.contains(&task.id)
        };
        let new = Vec::from_iter(tasks.into_iter().filter(is_new));
        if new.is_empty() {
            return Ok(Vec::new());
        }
        let (agents, mut outputs) = (Agents::of(master).await?, Vec::new());
        // The newest comes first.
        for task in new.iter().rev() {
            self.known.insert(task.id.clone());
            for file in self.files {
                let output = Output::of(task, &agents, file, true);
                warn_of(output.map(|it| outputs.push(it.stamped_if(self.has_timestamps))));
            }
        }
        Ok(outputs)
    }
}

fn running_ids(tasks: &[Task]) -> HashSet<String> {
    tasks.iter().filter(|task| !task.has_ended()).map(|task| task.id.clone()).collect()
}

fn warn_of(result: Result<(), Failure>) {
    if let Err(failure) = result {
        errln!("warning: {failure}");
    }
}
