//! What became of the executors while no agent was there.

use meros_proto::time::Now;

use super::{ExecutorKey, Kind, Stage};
use crate::dispatch::{Agent, Out};
use crate::effect::Effect;
use crate::exit::Exit;
use crate::input::{ContainerEvent, Found};

impl Agent {
    /// Takes up an executor that outlived the agent's earlier life, or its end.
    pub(crate) fn take_up_executor(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        found: Found,
        out: &mut Out,
    ) {
        let event = match found {
            Found::Running { pid } => return self.expect_back(now, key, pid, out),
            Found::Exited { exit, overrun } => ContainerEvent::Exited { exit, overrun },
            Found::LaunchFailed { message } => ContainerEvent::LaunchFailed { message },
            Found::Unknown => return,
        };
        self.observe_executor(now, key, event, out);
    }

    fn expect_back(&mut self, now: Now, key: &ExecutorKey, pid: u32, out: &mut Out) {
        let Some(executor) = self.executors.get_mut(key) else { return };
        executor.pid = Some(pid);
        let container = executor.container.clone();
        match (&executor.stage, executor.spec.kind) {
            (Stage::Ending { .. }, Kind::Custom) => {
                // Whether SHUTDOWN reached it isn't known: SIGTERM has the same effect.
                let grace = executor.spec.shutdown_grace.unwrap_or(self.config.executor_grace);
                out.effect(Effect::Kill { container, grace });
            }
            (Stage::Ending { .. }, Kind::Default) => self.end_hosted(now, key, out),
            (_, Kind::Custom) => {
                self.expect_subscription(now.mono + self.config.executor_reregistration, key);
            }
            (_, Kind::Default) => {
                executor.stage = Stage::Ready;
                match executor.tasks.is_empty() {
                    true => self.close(key, out),
                    false => self.deliver(now, key, out),
                }
            }
        }
    }

    /// Executors of which nothing is left take their tasks with them, if they were ever asked for.
    pub(crate) fn lose_executors(
        &mut self,
        now: Now,
        lost: Vec<ExecutorKey>,
        rebooted: bool,
        out: &mut Out,
    ) {
        for key in lost {
            let stage = self.executors.get(&key).map(|executor| &executor.stage);
            if !rebooted && stage == Some(&Stage::Preparing) {
                self.launch_executor(&key, out);
                continue;
            }
            let status = |agent: &Self, task: &_| agent.status_of_lost(now, task, rebooted);
            self.executor_ended(now, &key, Exit::Unknown, status, out);
        }
    }
}
