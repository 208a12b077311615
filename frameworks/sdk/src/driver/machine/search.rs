//! State "searching": asks masters until one opens a stream.

use meros_proto::time::Mono;
use tracing::{debug, info, warn};

use super::{Attempt, Effect, Machine, Opening, Out, State};
use crate::driver::address::Address;
use crate::driver::answer::{ToSubscribe, asks_for_tls};
use crate::driver::event::Event;

/// More consecutive redirects are considered a loop.
const HOPS_MAX: u32 = 5;

impl Machine {
    /// Asks the masters that are due.
    pub(super) fn search(&mut self, now: Mono, out: &mut Out) {
        let masters = self.masters();
        let State::Searching(leader_search) = &mut self.state else { return };
        // Without a framework ID only one master may be asked at a time, because two would register
        // two frameworks.
        let one_at_a_time = self.framework_id.is_none();
        let wave_is_done = leader_search.wave_is_over() && self.attempts.is_empty();
        if wave_is_done || !one_at_a_time {
            leader_search.round(now, &masters, &mut self.rng);
        }
        let mut asked = Vec::new();
        while !(one_at_a_time && (asked.len() + self.attempts.len()) > 0) {
            let Some(master) = leader_search.ask() else { break };
            if self.attempts.values().all(|attempt| attempt.master != master) {
                asked.push(master);
            }
        }
        for master in asked {
            self.ask(now, master, 0, out);
        }
    }

    /// The last leader, and the configured and discovered masters.
    fn masters(&self) -> Vec<Address> {
        let known = || self.configured.iter().chain(&self.discovered);
        let learned = self.learned.iter().filter(|leader| known().all(|master| master != *leader));
        learned.chain(known()).cloned().collect()
    }

    fn ask(&mut self, now: Mono, master: Address, hops: u32, out: &mut Out) {
        self.last_attempt += 1;
        let within = self.options.subscribe_timeout;
        let attempt = Attempt { master: master.clone(), until: now + within, hops };
        self.attempts.insert(self.last_attempt, attempt);
        let call = Box::new(self.subscribe_call());
        out.effect(Effect::Subscribe { attempt: self.last_attempt, master, call, within });
    }

    /// A stream was opened, which ends the search for now.
    pub(super) fn opened(
        &mut self,
        now: Mono,
        attempt: u64,
        stream_id: Option<String>,
        out: &mut Out,
    ) {
        let Some(asked) = self.attempts.remove(&attempt) else { return };
        let Some(stream_id) = stream_id else {
            out.effect(Effect::Close { attempt });
            self.unanswered(now, &asked.master, "its answer has no Mesos-Stream-Id", out);
            return;
        };
        let leader_search = match std::mem::replace(&mut self.state, State::Ended) {
            State::Searching(leader_search) => leader_search,
            // Opening a stream closes all other attempts, so there are none in other states.
            other => return self.state = other,
        };
        for attempt in std::mem::take(&mut self.attempts).into_keys() {
            out.effect(Effect::Close { attempt });
        }
        self.state = State::Opening(Opening {
            attempt,
            master: asked.master,
            stream_id,
            until: now + self.options.subscribe_timeout,
            leader_search,
        });
    }

    /// The response isn't a stream: a redirect, or a temporary or permanent rejection.
    pub(super) fn answered(
        &mut self,
        now: Mono,
        attempt: u64,
        status: u16,
        location: Option<&str>,
        body: &str,
        out: &mut Out,
    ) {
        let Some(asked) = self.attempts.remove(&attempt) else { return };
        // Masters are converted to TLS one at a time, and before their frameworks. A framework without an id has
        // never worked, so its address is wrong.
        let awaits_conversion = self.framework_id.is_some() && asks_for_tls(status, body);
        match if awaits_conversion { ToSubscribe::Later } else { ToSubscribe::of(status) } {
            ToSubscribe::Redirected => self.redirected(now, &asked, location, out),
            ToSubscribe::Later => {
                self.unanswered(now, &asked.master, &described(status, body), out);
            }
            ToSubscribe::Never => {
                warn!(master = %asked.master, status, body, "the subscription was refused");
                self.end(out);
                out.effect(Effect::Tell(Box::new(Event::Error {
                    message: described(status, body),
                })));
            }
        }
    }

    fn redirected(&mut self, now: Mono, asked: &Attempt, location: Option<&str>, out: &mut Out) {
        let Some(leader) = location.and_then(|it| asked.master.redirected(it)) else {
            let why = format!("it redirects to {:?}", location.unwrap_or_default());
            return self.unanswered(now, &asked.master, &why, out);
        };
        // A master that redirects to itself became the leader while it delayed the request.
        if asked.hops >= HOPS_MAX {
            return self.unanswered(now, &asked.master, "its redirects lead in a circle", out);
        }
        debug!(master = %asked.master, %leader, "redirected");
        self.learned = Some(leader.clone());
        if self.attempts.values().all(|attempt| attempt.master != leader) {
            self.ask(now, leader, asked.hops + 1, out);
        }
    }

    /// There was no response.
    pub(super) fn failed(&mut self, now: Mono, attempt: u64, why: &str, out: &mut Out) {
        if let Some(asked) = self.attempts.remove(&attempt) {
            self.unanswered(now, &asked.master, why, out);
        }
    }

    /// `master` isn't the leader. Asks the next one of the wave immediately.
    pub(super) fn unanswered(&mut self, now: Mono, master: &Address, why: &str, out: &mut Out) {
        info!(%master, why, "no subscription");
        self.search(now, out);
        if let State::Searching(leader_search) = &mut self.state
            && self.attempts.is_empty()
            && leader_search.wave_is_over()
            && leader_search.fail()
        {
            warn!(%master, why, "no master takes the subscription: trying on");
        }
    }
}

/// The status and the first line of the response's text.
fn described(status: u16, body: &str) -> String {
    match body.lines().next().map(str::trim).filter(|line| !line.is_empty()) {
        Some(line) => line.to_owned(),
        None if status == 401 => {
            "the master answered 401: the framework's principal or secret is wrong or missing"
                .to_owned()
        }
        None => format!("the master answered {status}"),
    }
}
