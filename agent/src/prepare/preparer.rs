//! Runs the hooks: a task for each container that is being prepared or released.

use std::collections::{HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use meros_agent_containers::additions::{Additions, AllAdditions};
use meros_agent_core::Input;
use meros_agent_core::input::ContainerEvent;
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::hook::{Hook, Job};

const RELEASE_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Sends requests to a [`Preparer`]. Only queues.
#[derive(Debug, Clone)]
pub(crate) struct Preparations {
    orders: mpsc::UnboundedSender<Order>,
    additions: AllAdditions,
}

#[derive(Debug)]
enum Order {
    Prepare(Box<Job>),
    Stop(ContainerId),
    NoteStart(ContainerId, i32),
    Release(ContainerId),
}

impl Preparations {
    /// The answer is an input of the core.
    pub(crate) fn prepare(&self, job: Job) {
        self.additions.set(job.spec.container.clone(), Additions::default());
        self.order(Order::Prepare(Box::new(job)));
    }

    /// Interrupts a container's preparation, if there is one.
    pub(crate) fn stop(&self, container: &ContainerId) {
        if self.additions.has(container) {
            self.order(Order::Stop(container.clone()));
        }
    }

    /// Tells the hooks of a container's first process, if it was prepared.
    pub(crate) fn note_start(&self, container: &ContainerId, pid: u32) {
        if self.additions.has(container) {
            self.order(Order::NoteStart(container.clone(), pid.cast_signed()));
        }
    }

    /// Releases what was prepared for a container, if anything was.
    pub(crate) fn release(&self, container: &ContainerId) {
        if self.additions.remove(container) {
            self.order(Order::Release(container.clone()));
        }
    }

    fn order(&self, order: Order) {
        // Fails only when the agent stops. The next one takes over.
        let _ = self.orders.send(order);
    }
}

pub(crate) struct Preparer {
    hooks: Arc<[Box<dyn Hook>]>,
    additions: AllAdditions,
    orders: mpsc::UnboundedReceiver<Order>,
    answers: mpsc::UnboundedSender<Input>,
    /// Of an earlier agent.
    abandoned: HashSet<ContainerId>,
}

impl Preparer {
    /// Takes over what an earlier agent prepared for the containers that still exist. `answers` takes inputs for
    /// the core.
    pub(crate) fn new(
        hooks: Vec<Box<dyn Hook>>,
        additions: AllAdditions,
        exists: impl Fn(&ContainerId) -> bool,
        answers: mpsc::UnboundedSender<Input>,
    ) -> (Self, Preparations) {
        let left = hooks.iter().flat_map(|hook| hook.left());
        let (kept, abandoned): (HashSet<_>, _) = left.partition(exists);
        for container in kept {
            let mut own = Additions::default();
            hooks.iter().for_each(|hook| hook.recover(&container, &mut own));
            additions.set(container, own);
        }
        // The host's containers bound the queue: each causes a few orders.
        let (sender, orders) = mpsc::unbounded_channel();
        let preparations = Preparations { orders: sender, additions: additions.clone() };
        (Self { hooks: hooks.into(), additions, orders, answers, abandoned }, preparations)
    }

    /// Works until `done`. What isn't prepared or released by then is left to the next agent.
    pub(crate) async fn run(mut self, done: CancellationToken) {
        let (mut stops, mut preparing, mut releasing) =
            (HashMap::new(), JoinSet::new(), JoinSet::new());
        // One of them may be prepared again, so this comes first.
        for container in std::mem::take(&mut self.abandoned) {
            release(Arc::clone(&self.hooks), container, None).await;
        }
        loop {
            tokio::select! {
                biased;
                Some(Ok((container, outcome))) = preparing.join_next(), if !done.is_cancelled() => {
                    stops.remove(&container);
                    self.finish(container, outcome);
                }
                Some(_) = releasing.join_next() => {}
                order = self.orders.recv() => match order {
                    Some(Order::Prepare(job)) => {
                        let stop = done.child_token();
                        stops.insert(job.spec.container.clone(), stop.clone());
                        preparing.spawn(prepare(Arc::clone(&self.hooks), job, stop));
                    }
                    Some(Order::Stop(container)) => {
                        stops.get(&container).inspect(|stop| stop.cancel());
                    }
                    Some(Order::NoteStart(container, pid)) => {
                        self.hooks.iter().for_each(|hook| hook.note_start(&container, pid));
                    }
                    Some(Order::Release(container)) => {
                        releasing.spawn(release(Arc::clone(&self.hooks), container, Some(done.clone())));
                    }
                    None => break,
                },
                () = done.cancelled() => break,
            }
        }
        stops.values().for_each(CancellationToken::cancel);
        while preparing.join_next().await.is_some() {}
        while releasing.join_next().await.is_some() {}
    }

    fn finish(&self, container: ContainerId, outcome: Result<Additions, String>) {
        let event = match outcome {
            Ok(additions) => {
                self.additions.set(container.clone(), additions);
                ContainerEvent::Prepared
            }
            Err(message) => ContainerEvent::LaunchFailed { message },
        };
        // The receiver lives as long as the agent takes inputs.
        let _ = self.answers.send(Input::Container(container, event));
    }
}

async fn prepare(
    hooks: Arc<[Box<dyn Hook>]>,
    job: Box<Job>,
    stop: CancellationToken,
) -> (ContainerId, Result<Additions, String>) {
    let all = async {
        let mut additions = Additions::default();
        for hook in hooks.iter() {
            hook.prepare(&job, &mut additions, &stop).await?;
        }
        Ok(additions)
    };
    // A panic has reported itself, and the container still waits for an answer.
    let failed = |_| Err("the agent could not prepare it".to_owned());
    let outcome = AssertUnwindSafe(all).catch_unwind().await.unwrap_or_else(failed);
    (job.spec.container.clone(), outcome)
}

/// Repeats what fails until `until`. Without it, each hook has one attempt.
async fn release(
    hooks: Arc<[Box<dyn Hook>]>,
    container: ContainerId,
    until: Option<CancellationToken>,
) {
    for hook in hooks.iter().rev() {
        while let Err(error) = hook.release(&container).await {
            warn!(%error, %container, "could not release what was prepared for a container");
            let pause = tokio::time::sleep(RELEASE_AGAIN_AFTER);
            let Some(until) = &until else { break };
            if until.run_until_cancelled(pause).await.is_none() {
                break;
            }
        }
    }
}
