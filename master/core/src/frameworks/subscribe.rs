//! SUBSCRIBE: by a new framework, after a disconnection, or by a new scheduler that takes over.
//!
//! A refused subscription is an ERROR event on the stream, which is then closed. The newest
//! SUBSCRIBE always wins: the last one sent if they are from the same scheduler, otherwise the last
//! one to arrive.

use std::sync::Arc;

use meros_namespaces::Limit;
use meros_proto::ids::{FrameworkId, StreamId};
use meros_proto::phrase::{FAILED_OVER, FRAMEWORK_REMOVED};
use meros_proto::subscription::Attempt;
use meros_proto::time::Now;

use crate::allocator::AllocatorInput;
use crate::arena::FrameworkIx;
use crate::frameworks::{Connection, Framework};
use crate::input::{StreamRef, Subscribe};
use crate::model::FrameworkSpec;
use crate::output::{AgentMessage, Effect, Notice, SchedulerEvent};
use crate::timers::Timer;
use crate::{Master, Out};

impl Master {
    pub(crate) fn subscribe(&mut self, now: Now, call: Subscribe, out: &mut Out) {
        self.counters.calls.subscribe += 1;
        let Subscribe { caller, may_claim, stream, stream_id, attempt, framework_id, framework } =
            call;
        let known = framework_id.as_ref().and_then(|id| self.frameworks.find(id));
        let newest = known.and_then(|(_, framework)| framework.subscribed_by);
        if attempt.zip(newest).is_some_and(|(attempt, newest)| attempt.is_before(newest)) {
            // The scheduler has given up this attempt.
            return out.effect(Effect::CloseStream { stream });
        }
        // Only the masters' own users have claims, and those that may not claim frameworks are members.
        let has_token = !caller.claims.is_empty();
        let is_new_member = known.is_none() && !may_claim && has_token;
        let spec = framework.map(|spec| FrameworkSpec {
            principal: spec.principal.clone().or(caller.principal),
            ..spec
        });
        let spec = match spec
            .and_then(|spec| self.check_subscription(framework_id.as_ref(), spec, may_claim))
            .and_then(|spec| {
                if is_new_member {
                    self.check_member(framework_id.as_ref(), spec)
                } else {
                    Ok(spec)
                }
            }) {
            Ok(spec) => spec,
            Err(message) => {
                out.effect(Effect::Notice(Notice::SubscribeRefused {
                    framework: framework_id,
                    message: message.clone(),
                }));
                return end_stream(stream, message, out);
            }
        };
        let id = framework_id.unwrap_or_else(|| {
            let id = self.registry.new_framework_id(out);
            let Some(rules) = self.namespaces.of_framework(&spec.name).filter(|_| is_new_member)
            else {
                return id;
            };
            FrameworkId::parse(&format!("{id}.{}", rules.name))
                .expect("an id with a label is an id")
        });
        let is_new = !self.frameworks.by_id.contains_key(&id);
        let (index, again) = self.add_or_update(now, &id, spec, attempt, out);
        if let Some(framework) = self.frameworks.all.get_mut(index) {
            framework.has_token = has_token;
        }
        self.connect(now, index, stream, stream_id, again, out);
        self.publish_framework(index, is_new, out);
    }

    /// Does the checks that depend on the configuration and the master's state.
    fn check_subscription(
        &self,
        id: Option<&FrameworkId>,
        spec: FrameworkSpec,
        may_claim: bool,
    ) -> Result<FrameworkSpec, String> {
        self.check_user(&spec)?;
        let Some(id) = id else { return Ok(spec) };
        if self.registry.state().is_removed(id) {
            return Err(format!("Framework {FRAMEWORK_REMOVED}"));
        }
        match self.frameworks.find(id) {
            Some((_, known)) if may_claim && known.spec.principal.is_none() => Ok(spec),
            Some((_, known)) if known.spec.principal != spec.principal => {
                Err("Changing framework's principal is not allowed.".to_owned())
            }
            Some(_) | None => Ok(spec),
        }
    }

    /// Checks a member's framework that this master doesn't know. A new leader doesn't know whose an id is, so those
    /// of members end with their namespace.
    fn check_member(
        &self,
        id: Option<&FrameworkId>,
        spec: FrameworkSpec,
    ) -> Result<FrameworkSpec, String> {
        let Some(rules) = self.namespaces.of_framework(&spec.name) else { return Ok(spec) };
        let is_own = |text: &str| text.rsplit('.').next() == Some(&*rules.name);
        if id.is_some_and(|it| !is_own(it.as_str())) {
            return Err(format!("The framework's ID is not one of the namespace {}", rules.name));
        }
        let count = self.frameworks.by_id.keys().filter(|it| is_own(it.as_str())).count() as u64;
        rules.judge_count(Limit::Frameworks, count, count + 1).map(|()| spec)
    }

    /// Adds or updates the framework. Also returns whether it had subscribed before.
    fn add_or_update(
        &mut self,
        now: Now,
        id: &FrameworkId,
        mut spec: FrameworkSpec,
        attempt: Option<Attempt>,
        out: &mut Out,
    ) -> (FrameworkIx, bool) {
        let Some(index) = self.frameworks.by_id.get(id).copied() else {
            spec.set_id(id);
            let mut framework = Framework::new(id.clone(), spec, now.wall);
            framework.subscribed_by = attempt;
            return (self.add_framework(now, framework), false);
        };
        self.fail_over(now, index, attempt, out);
        let Some(framework) = self.frameworks.all.get_mut(index) else { return (index, true) };
        framework.subscribed_by = attempt;
        let again = framework.connection != Connection::Recovered;
        let differs = again && super::update::fixed_field_changed(&framework.spec, &spec).is_some();
        framework.ignored = differs.then(|| Box::new(spec.clone()));
        if again {
            spec.keep_fixed_fields(&framework.spec);
            framework.reregistered = Some(now.wall);
        } else {
            framework.registered = now.wall;
        }
        spec.set_id(id);
        let changed = framework.spec.raw != spec.raw;
        framework.spec = Arc::new(spec);
        framework.unregistered = None;
        // Agents then send their open updates again, whose next repetition may be ten minutes away.
        if std::mem::take(&mut framework.has_missed_updates) || changed {
            self.send_framework_info(index, out);
        }
        self.describe_framework(now, index);
        (index, again)
    }

    /// Closes the old stream and discards its offers; the new stream gets no RESCIND for them.
    /// Another scheduler gets an ERROR event; one that re-subscribed itself doesn't, because it
    /// already uses the newer stream.
    fn fail_over(&mut self, now: Now, index: FrameworkIx, attempt: Option<Attempt>, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let Some(stream) = framework.stream() else { return };
        let both = attempt.zip(framework.subscribed_by);
        if both.is_some_and(|(new, old)| new.is_of_same(old)) {
            self.drop_stream(now, index, None, out);
            out.effect(Effect::CloseStream { stream });
        } else {
            self.drop_stream(now, index, Some(&FAILED_OVER.to_string()), out);
        }
    }

    /// Checks that the framework's user may run tasks (`--root_submissions`).
    pub(super) fn check_user(&self, spec: &FrameworkSpec) -> Result<(), String> {
        match &*spec.user == "root" && !self.config.root_submissions {
            true => Err("User 'root' is not allowed to run frameworks without root submissions \
                         enabled"
                .to_owned()),
            false => Ok(()),
        }
    }

    /// Sends the FrameworkInfo to the agents that run the framework's tasks.
    pub(super) fn send_framework_info(&self, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        for agent in framework.tasks_on.keys() {
            let message = AgentMessage::UpdateFramework {
                framework: framework.id.clone(),
                framework_info: framework.spec.raw.clone(),
            };
            self.agents.send(*agent, message, out);
        }
    }

    fn connect(
        &mut self,
        now: Now,
        index: FrameworkIx,
        stream: StreamRef,
        stream_id: StreamId,
        again: bool,
        out: &mut Out,
    ) {
        self.frameworks.by_stream.insert(stream, index);
        let heartbeat_interval = self.config.heartbeat_interval;
        self.timers.cancel(Timer::Failover(index));
        self.timers.set(Timer::Heartbeat(index), now.mono + heartbeat_interval);
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        framework.connection = Connection::Connected { stream, stream_id };
        let id = framework.id.clone();
        out.effect(Effect::Notice(Notice::FrameworkSubscribed {
            framework: id.clone(),
            name: Arc::clone(&framework.spec.name),
            again,
        }));
        framework.send(SchedulerEvent::Subscribed { framework: id, heartbeat_interval }, out);
        self.open_extension(index, out);
        out.effect(Effect::Event { stream, event: SchedulerEvent::Heartbeat });
        self.allocator.handle(now, AllocatorInput::FrameworkActivated { framework: index });
        self.note_answer(now, index);
        self.queue_inverse_offers_to(index);
    }

    pub(crate) fn heartbeat(&mut self, now: Now, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        framework.send(SchedulerEvent::Heartbeat, out);
        self.timers.set(Timer::Heartbeat(index), now.mono + self.config.heartbeat_interval);
    }
}

/// Closes a stream with an ERROR event.
pub(crate) fn end_stream(stream: StreamRef, message: String, out: &mut Out) {
    out.effect(Effect::Event { stream, event: SchedulerEvent::Error { message } });
    out.effect(Effect::CloseStream { stream });
}
