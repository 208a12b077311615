//! Follows outputs until their tasks have ended. The agent says when a task has written, and the caller when one has
//! ended.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::{allow_many_connections, encoded};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::watch::next_change;
use meros_proto::error_code::ErrorCode;
use meros_sdk::http::{StatusCode, Streaming};
use tokio::sync::watch;
use tokio::time::sleep;

use super::output::{Output, print_all};
use super::source::{AgentClients, Source, TaskKey};

/// For an agent that doesn't report writes, as those of Mesos, or has no sandbox yet.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Between two reads, so that a task that writes all the time doesn't keep its agent busy.
const READ_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);
/// How often the output of an ended task is asked for during a failover: for about 15 s.
const LAST_READS_MAX: u32 = 10;

/// Prints the output of tasks while one of its methods is awaited.
pub(crate) struct Followers<'a> {
    agents: Rc<AgentClients<'a>>,
    /// The followed tasks that haven't ended.
    running: HashMap<TaskKey, watch::Sender<Source>>,
    printing: FuturesUnordered<LocalBoxFuture<'a, (TaskKey, Result<(), Failure>)>>,
    /// The first one. Later ones are warnings, and so are all if there is no end.
    failure: Option<Failure>,
    is_endless: bool,
}

impl<'a> Followers<'a> {
    /// Without an end, they wait for tasks even if they have none.
    pub(crate) fn new(master: &'a Api, is_endless: bool) -> Self {
        let (running, printing) = (HashMap::new(), FuturesUnordered::new());
        Self {
            agents: AgentClients::of(master).into(),
            running,
            printing,
            failure: None,
            is_endless,
        }
    }

    /// Prints what the tasks have written so far. With `follows`, they are then added.
    pub(crate) async fn begin(
        &mut self,
        mut outputs: Vec<Output>,
        follows: bool,
    ) -> Result<(), Failure> {
        allow_many_connections();
        let printed = print_all(&mut outputs, &self.agents).await;
        if !follows {
            return outputs.iter_mut().try_for_each(Output::print_rest).and(printed);
        }
        // An agent that doesn't answer is asked again.
        match printed.err().filter(|failure| !is_passing(failure)) {
            Some(failure) if outputs.iter().any(Output::is_open) => self.fail(failure),
            Some(failure) => return Err(failure),
            None => {}
        }
        outputs.into_iter().for_each(|output| self.add(output));
        Ok(())
    }

    pub(crate) fn add(&mut self, output: Output) {
        let (key, (sender, task)) = (output.task.key.clone(), watch::channel(output.task.clone()));
        if !output.task.has_ended {
            self.running.insert(key.clone(), sender);
        }
        let following = follow(output, task, Rc::clone(&self.agents));
        self.printing.push(following.map(|result| (key, result)).boxed_local());
    }

    /// Changes a task, if it is followed and hasn't ended.
    pub(crate) fn update(&mut self, key: &TaskKey, change: impl FnOnce(&mut Source)) {
        let Some(task) = self.running.get(key) else { return };
        task.send_modify(change);
        if task.borrow().has_ended {
            self.running.remove(key);
        }
    }

    pub(crate) fn end_where(&mut self, has_ended: impl Fn(&Source) -> bool) {
        for (_, task) in self.running.extract_if(|_, task| has_ended(&task.borrow())) {
            task.send_modify(|task| task.has_ended = true);
        }
    }

    /// Awaits `work`. `None`: all tasks have ended before, and are printed.
    pub(crate) async fn during<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let printing = async {
            while self.print_one().await {}
            if self.is_endless {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = printing => None,
            done = work => Some(done),
        }
    }

    /// Returns when the tasks that have ended are printed.
    pub(crate) async fn settle(&mut self) {
        while self.printing.len() > self.running.len() && self.print_one().await {}
    }

    /// Prints the rest of all tasks.
    pub(crate) async fn finish(mut self) -> Result<(), Failure> {
        self.end_where(|_| true);
        self.settle().await;
        self.failure.map_or(Ok(()), Err)
    }

    /// Prints until the end of one task. False if there is none.
    async fn print_one(&mut self) -> bool {
        let Some((key, result)) = self.printing.next().await else { return false };
        self.running.remove(&key);
        result.unwrap_or_else(|failure| self.fail(failure));
        true
    }

    fn fail(&mut self, failure: Failure) {
        match self.is_endless || self.failure.is_some() {
            true => errln!("warning: {failure}"),
            false => self.failure = Some(failure),
        }
    }
}

/// Prints what is added until the task has ended, also through a restart of its agent.
async fn follow(
    mut output: Output,
    mut task: watch::Receiver<Source>,
    agents: Rc<AgentClients<'_>>,
) -> Result<(), Failure> {
    let (mut writes, mut failures) = (None, 0);
    loop {
        // Taken before the files are read, so that the last output of an ended task isn't missed.
        output.task = task.borrow_and_update().clone();
        let is_running = !output.task.has_ended;
        if is_running && writes.is_none() {
            writes = open_writes(&output.task, &agents).await;
        }
        match output.print_new(&agents).await {
            Ok(()) if is_running => failures = 0,
            Err(failure) if is_running && is_passing(&failure) => {
                if failures == 0 {
                    errln!("warning: waiting for the agent of {}: {failure}", output.task.key.id);
                }
                (writes, failures) = (None, failures + 1);
                agents.forget(&output.task).await;
            }
            Err(failure) if is_failover(&failure) && failures < LAST_READS_MAX => {
                failures += 1;
                agents.forget(&output.task).await;
                sleep(POLL_INTERVAL * failures).await;
                continue;
            }
            result => return result.and(output.print_rest()),
        }
        let written = async {
            sleep(READ_PAUSE).await;
            match &mut writes {
                Some(stream) => return next_change(stream).await,
                None if output.task.sandbox().is_none() => std::future::pending().await,
                None => sleep((POLL_INTERVAL * (failures + 1)).min(RETRY_PAUSE_MAX)).await,
            }
            false
        };
        // The sender is dropped only after the task's end was sent.
        let is_open = tokio::select! { is_open = written => is_open, _ = task.changed() => true };
        writes = writes.filter(|_| is_open);
    }
}

/// The agent's events for writes to the task's output.
async fn open_writes(task: &Source, agents: &AgentClients<'_>) -> Option<Streaming> {
    let path = format!("/files/changes?path={}", encoded(&task.sandbox()?));
    agents.get(task).await.ok()?.events(&path).await
}

fn is_passing(failure: &Failure) -> bool {
    failure.is_unanswered
        || failure.has_status(StatusCode::SERVICE_UNAVAILABLE)
        || is_failover(failure)
}

/// A standby passes requests for agents on to the leader.
fn is_failover(failure: &Failure) -> bool {
    failure.has_code(ErrorCode::NoLeader) || failure.has_code(ErrorCode::LeaderSilent)
}
