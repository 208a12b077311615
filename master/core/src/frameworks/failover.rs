//! Disconnection and removal of frameworks.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::ids::FrameworkId;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::allocator::AllocatorInput;
use crate::arena::FrameworkIx;
use crate::frameworks::Connection;
use crate::frameworks::subscribe::end_stream;
use crate::input::{ReplyTo, StreamRef};
use crate::output::{AgentMessage, Answer, Effect, Notice, Refusal};
use crate::registry::ops::FrameworkRemoved;
use crate::tasks::{Archive, MasterUpdate};
use crate::timers::Timer;
use crate::watch::Change;
use crate::{Master, Out};

impl Master {
    /// A scheduler disconnected. The framework may reconnect within its failover timeout. The
    /// default timeout of 0 removes it at once.
    pub(crate) fn stream_closed(&mut self, now: Now, stream: StreamRef, out: &mut Out) {
        // The stream was replaced or refused.
        let Some(index) = self.frameworks.by_stream.get(&stream).copied() else { return };
        self.drop_stream(now, index, None, out);
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        framework.unregistered = Some(now.wall);
        let failover_timeout = framework.spec.failover_timeout;
        out.effect(Effect::Notice(Notice::FrameworkDisconnected {
            framework: framework.id.clone(),
            failover_timeout,
        }));
        self.timers.set(Timer::Failover(index), now.mono + failover_timeout);
        self.publish_framework(index, false, out);
    }

    /// Ends a scheduler's stream, with an ERROR event if `error` is given, and everything that
    /// depends on it: offers, refusals and heartbeats.
    pub(crate) fn drop_stream(
        &mut self,
        now: Now,
        index: FrameworkIx,
        error: Option<&str>,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let Some(stream) = framework.stream() else { return };
        framework.connection = Connection::Disconnected;
        self.frameworks.by_stream.remove(&stream);
        self.frameworks.unreported.remove(&stream);
        if let Some(error) = error {
            end_stream(stream, error.to_owned(), out);
        }
        self.timers.cancel(Timer::Heartbeat(index));
        self.timers.cancel(Timer::Silence(index));
        self.timers.cancel(Timer::Reminder(index));
        self.agent_feed.unsubscribe(index);
        self.discard_offers_to(now, index);
        self.forget_demand(now, index);
        self.discard_inverse_offers_to(index);
        self.allocator.handle(now, AllocatorInput::FrameworkDeactivated { framework: index });
    }

    /// A disconnected framework didn't reconnect in time.
    pub(crate) fn failover_timed_out(&mut self, now: Now, index: FrameworkIx, out: &mut Out) {
        self.remove_framework(now, index, "it did not come back within its failover timeout", out);
    }

    /// TEARDOWN by an operator.
    pub(crate) fn operator_teardown(
        &mut self,
        now: Now,
        reply: ReplyTo,
        id: &FrameworkId,
        out: &mut Out,
    ) {
        let answer = match self.frameworks.by_id.get(id).copied() {
            Some(index) => {
                self.remove_framework(now, index, "an operator tore it down", out);
                Answer::Done
            }
            None => Answer::Refused(Refusal::NoSuchFramework),
        };
        out.effect(Effect::Reply { to: reply, answer });
    }

    /// Removes a framework: kills its tasks on the agents, closes its stream and makes its id
    /// invalid.
    pub(crate) fn remove_framework(
        &mut self,
        now: Now,
        index: FrameworkIx,
        reason: &'static str,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let id = framework.id.clone();
        let mut agents: BTreeSet<_> = framework.tasks_on.keys().copied().collect();
        agents.extend(framework.executors.keys().map(|(agent, _)| *agent));
        let stream = framework.stream();
        // Agents with finished operations store their final status until it is acknowledged.
        let of_operations = self.operations.remove_framework(&id);
        agents.extend(of_operations.iter().filter_map(|agent| self.agents.by_id.get(agent)));
        self.record(FrameworkRemoved { framework: id.clone(), at: now.wall }, out);
        out.effect(Effect::Notice(Notice::FrameworkRemoved { framework: id.clone(), reason }));
        if let Some(stream) = stream {
            self.drop_stream(now, index, None, out);
            out.effect(Effect::CloseStream { stream });
        }
        self.release_places(now, index);
        for agent in agents {
            let message = AgentMessage::ShutdownFramework { framework: id.clone() };
            self.agents.send(agent, message, out);
            self.agents.queue_drain_check(agent);
        }
        self.end_all_tasks(now, index, out);
        self.forget_inverse_offers_to(index);
        self.remove_executors_of(now, index);
        self.timers.cancel(Timer::Failover(index));
        self.allocator.handle(now, AllocatorInput::FrameworkRemoved { framework: index });

        self.frameworks.by_id.remove(&id);
        if let Some(mut framework) = self.frameworks.all.remove(index) {
            framework.unregistered = Some(now.wall);
            let view = Arc::new(self.view_of_framework(&framework));
            self.publish(|| Change::FrameworkRemoved(Arc::clone(&view)), out);
            self.frameworks.completed.push_back(view);
        }
        if self.frameworks.completed.len() > self.config.max_completed_frameworks {
            self.frameworks.completed.pop_front();
        }
    }

    /// Marks all tasks as killed. No scheduler is subscribed to be informed.
    fn end_all_tasks(&mut self, now: Now, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let tasks: Vec<_> = framework.tasks.keys().cloned().collect();
        for task in tasks {
            let update = MasterUpdate {
                state: TaskState::TaskKilled,
                reason: Reason::FrameworkRemoved,
                message: "Framework was removed",
            };
            self.end_task(now, index, &task, &update, out);
            self.archive_task(now, index, &task, Archive::Completed);
        }
    }
}
