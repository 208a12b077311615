//! State "subscribed": handles events, and detects when the subscription is lost.

use bytes::Bytes;
use meros_proto::extension;
use meros_proto::ids::{AgentId, ExecutorId};
use meros_proto::phrase::{FRAMEWORK_REMOVED, READ_TOO_SLOWLY};
use meros_proto::time::Mono;
use meros_proto::v1::scheduler::{self, call};
use tracing::{info, warn};

use super::{Effect, Machine, Opening, Out, State, Subscription};
use crate::driver::event::{CallFailed, Event};
use crate::driver::interpret::{ReceivedEvent, interpret};
use crate::driver::leader_search::LeaderSearch;

impl Machine {
    /// An event was received.
    pub(super) fn event(
        &mut self,
        now: Mono,
        attempt: u64,
        event: scheduler::Event,
        record: Bytes,
        out: &mut Out,
    ) {
        if self.stream() != Some(attempt) {
            return;
        }
        let event = match interpret(event) {
            Ok(event) => event,
            Err(malformed) => return self.closed(now, attempt, malformed.to_string(), out),
        };
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Opening(opening) => self.first_event(now, opening, event, out),
            State::Subscribed(subscription) => {
                if subscription.awaits_hello && !is_hello(&event) {
                    out.effect(Effect::Tell(Box::new(hello_without_features())));
                }
                self.state = State::Subscribed(Subscription {
                    last_event: now,
                    awaits_hello: false,
                    ..subscription
                });
                self.next_event(now, attempt, event, record, out);
            }
            other => self.state = other,
        }
    }

    fn first_event(&mut self, now: Mono, opening: Opening, event: ReceivedEvent, out: &mut Out) {
        match event {
            ReceivedEvent::Subscribed(body) => self.subscribed(now, opening, body, out),
            ReceivedEvent::Error(message) => {
                self.state = State::Opening(opening);
                self.finish(message, out);
            }
            ReceivedEvent::Heartbeat => self.state = State::Opening(opening),
            ReceivedEvent::Tell(_) | ReceivedEvent::Unknown => {
                self.opening_failed(now, opening, "an event before SUBSCRIBED", out);
            }
        }
    }

    fn next_event(
        &mut self,
        now: Mono,
        attempt: u64,
        event: ReceivedEvent,
        record: Bytes,
        out: &mut Out,
    ) {
        match event {
            ReceivedEvent::Heartbeat => {}
            ReceivedEvent::Tell(event) => out.effect(Effect::Tell(Box::new(event))),
            ReceivedEvent::Unknown => out.effect(Effect::Tell(Box::new(Event::Unknown(record)))),
            ReceivedEvent::Error(message) => self.error(now, attempt, message, out),
            ReceivedEvent::Subscribed(_) => {
                self.closed(now, attempt, "a second SUBSCRIBED".to_owned(), out);
            }
        }
    }

    /// ERROR after SUBSCRIBED.
    fn error(&mut self, now: Mono, attempt: u64, message: String, out: &mut Out) {
        match READ_TOO_SLOWLY.is_in(&message) {
            true => self.closed(now, attempt, message, out),
            false => self.finish(message, out),
        }
    }

    /// Ends the driver with the master's message.
    pub(super) fn finish(&mut self, message: String, out: &mut Out) {
        warn!(message, "the master ended the subscription");
        self.end(out);
        out.effect(Effect::Tell(Box::new(if FRAMEWORK_REMOVED.is_in(&message) {
            Event::Removed { message }
        } else {
            Event::Error { message }
        })));
    }

    /// The stream ended or is invalid.
    pub(super) fn closed(&mut self, now: Mono, attempt: u64, why: String, out: &mut Out) {
        if self.stream() != Some(attempt) {
            return;
        }
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Opening(opening) => self.opening_failed(now, opening, &why, out),
            State::Subscribed(subscription) => {
                info!(why, "the subscription is lost");
                out.effect(Effect::Close { attempt });
                out.effect(Effect::Link(None));
                if subscription.tearing_down {
                    return self.await_teardown(now, &subscription, why);
                }
                self.lost(now, subscription.since, why, out);
            }
            other => self.state = other,
        }
    }

    /// Reports the end of a subscription that began at `since`, and searches for the leader.
    pub(super) fn lost(&mut self, now: Mono, since: Mono, why: String, out: &mut Out) {
        out.effect(Effect::Disconnected { why, renewing: false });
        self.state = State::Searching(self.search_after(now, since));
    }

    /// Searches quickly, unless subscriptions keep ending soon after they began.
    fn search_after(&mut self, now: Mono, since: Mono) -> LeaderSearch {
        let election = self.options.election_timeout;
        if now.since(since) >= election {
            self.short_lived = 0;
        } else {
            self.short_lived += 1;
        }
        let mut leader_search = LeaderSearch::after_loss(now, election);
        if self.short_lived > 1 {
            for _ in 1..self.short_lived.min(6) {
                leader_search.back_off(now, &mut self.rng);
            }
        }
        leader_search
    }

    /// The response to a call says that the framework isn't subscribed.
    pub(super) fn unsubscribed(
        &mut self,
        now: Mono,
        attempt: u64,
        call: call::Type,
        why: String,
        out: &mut Out,
    ) {
        if call == call::Type::Teardown {
            self.teardown_failed(now, out);
        }
        self.closed(now, attempt, why, out);
    }

    /// Reports a failed call to the framework.
    pub(super) fn call_failed(&mut self, now: Mono, failed: Box<CallFailed>, out: &mut Out) {
        if self.is_ended() {
            return;
        }
        let call = failed.call.r#type();
        out.effect(Effect::Tell(Box::new(Event::CallFailed(failed))));
        if call == call::Type::Teardown {
            self.teardown_failed(now, out);
        }
    }

    /// Gives up on attempts and streams that have timed out.
    pub(super) fn expire(&mut self, now: Mono, out: &mut Out) {
        let late: Vec<u64> = self
            .attempts
            .iter()
            .filter(|(_, attempt)| attempt.until <= now)
            .map(|(attempt, _)| *attempt)
            .collect();
        for attempt in late {
            out.effect(Effect::Close { attempt });
            self.failed(now, attempt, "no answer in time", out);
        }
        match &self.state {
            State::Opening(Opening { attempt, until, .. }) if *until <= now => {
                self.closed(now, *attempt, "no SUBSCRIBED in time".to_owned(), out);
            }
            State::Subscribed(subscription)
                if now.since(subscription.last_event) >= subscription.silence_max =>
            {
                let why = format!("the master was silent for {:?}", subscription.silence_max);
                self.closed(now, subscription.attempt, why, out);
            }
            State::TearingDown(tearing_down) if tearing_down.until <= now => {
                self.teardown_failed(now, out);
            }
            _ => {}
        }
        if self.previous_stream.as_ref().is_some_and(|previous_stream| previous_stream.until <= now)
        {
            self.close_previous_stream(out);
        }
    }

    /// The attempt that opened the current stream.
    pub(super) fn stream(&self) -> Option<u64> {
        match &self.state {
            State::Opening(opening) => Some(opening.attempt),
            State::Subscribed(subscription) => Some(subscription.attempt),
            State::Searching(_) | State::TearingDown(_) | State::Ended => None,
        }
    }
}

fn is_hello(event: &ReceivedEvent) -> bool {
    let ReceivedEvent::Tell(event) = event else { return false };
    matches!(event.extension(), Some(extension::event::Message::Hello(_)))
}

/// Tells the framework that the master lacks the extension.
fn hello_without_features() -> Event {
    let hello = extension::event::Message::Hello(extension::Hello::default());
    Event::Message {
        agent: AgentId::parse(extension::SENDER).expect("the sender is an id"),
        executor: ExecutorId::parse(extension::SENDER).expect("the sender is an id"),
        data: extension::wrap_event(hello).data.unwrap_or_default(),
    }
}
