//! The driver's state machine: which master to subscribe to, and when a subscription is lost.
//!
//! ```text
//!            ┌────────────── every attempt failed: wait, ask again ◄─┐
//!            ▼                                                       │
//!        Searching ── a stream opens ──► Opening ── closed, silent ──┘
//!            ▲                              │ SUBSCRIBED
//!            │ closed, silent, unsubscribed ▼
//!            ├───────────────────────── Subscribed ── ERROR, stop ──► Ended
//!            │                              │ closed after TEARDOWN was sent   ▲
//!            └── refused, unanswered ── TearingDown ── accepted ──────────────┘
//! ```
//!
//! While searching, several masters may be asked at once, but only if the framework has an ID.
//! Without one, two masters could register two frameworks. The first stream that opens closes the
//! other attempts.
//!
//! If a master doesn't support UPDATE_FRAMEWORK, a changed framework is subscribed again: see
//! [`renew`].
//!
//! Calls don't go through the state machine, see [`Effect::Link`]. It receives only those responses
//! that affect the subscription.

mod effect;
mod input;
mod renew;
mod search;
mod subscribe;
mod subscribed;
mod teardown;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use meros_proto::ids::FrameworkId;
use meros_proto::machine::{Core, Outputs};
use meros_proto::time::{Mono, Now};
use meros_proto::v1;
use rand::SeedableRng;
use rand::rngs::StdRng;

use renew::PreviousStream;
use teardown::TearingDown;

use super::address::{Address, AddressError};
use super::leader_search::LeaderSearch;
use super::options::Options;

pub use effect::Effect;
pub use input::Input;

/// The outputs of the state machine. It has no records.
pub type Out = Outputs<Infallible, Effect>;

/// The driver's state machine. See the [module](self).
#[derive(Debug)]
pub struct Machine {
    options: Options,
    configured: Vec<Address>,
    /// The masters that the cluster has named, except the configured ones.
    discovered: Vec<Address>,
    /// The last known leader, if it isn't a configured master.
    learned: Option<Address>,
    framework_id: Option<FrameworkId>,
    state: State,
    attempts: BTreeMap<u64, Attempt>,
    last_attempt: u64,
    /// Attempts up to this number used an outdated description of the framework.
    described_after: u64,
    /// The previous stream, which stays open until the new one is subscribed.
    previous_stream: Option<PreviousStream>,
    ever_subscribed: bool,
    /// The number of consecutive subscriptions that were shorter than an election.
    short_lived: u32,
    rng: StdRng,
}

/// A SUBSCRIBE without a response yet.
#[derive(Debug)]
struct Attempt {
    master: Address,
    until: Mono,
    /// The number of redirects that led to this master.
    hops: u32,
}

#[derive(Debug)]
enum State {
    Searching(LeaderSearch),
    /// A stream is open, but SUBSCRIBED hasn't arrived.
    Opening(Opening),
    Subscribed(Subscription),
    /// The stream ended after TEARDOWN was sent, which hasn't been answered.
    TearingDown(TearingDown),
    Ended,
}

#[derive(Debug)]
struct Opening {
    attempt: u64,
    master: Address,
    stream_id: String,
    until: Mono,
    leader_search: LeaderSearch,
}

#[derive(Debug)]
struct Subscription {
    attempt: u64,
    since: Mono,
    last_event: Mono,
    silence_max: Duration,
    /// Whether TEARDOWN was sent but hasn't been answered.
    tearing_down: bool,
    /// The framework has opted in to Meros's extension, and no event has followed SUBSCRIBED yet.
    awaits_hello: bool,
}

impl Machine {
    /// Creates the state machine. Its first [`Core::round`] starts the search.
    ///
    /// # Errors
    /// `options` contain no master or an invalid address.
    pub fn new(options: Options, now: Now, seed: u64) -> Result<Self, AddressError> {
        let mut configured = Vec::new();
        for address in options.addresses()? {
            if !configured.contains(&address) {
                configured.push(address);
            }
        }
        let framework_id =
            options.framework.id.as_ref().and_then(|id| FrameworkId::try_from(id).ok());
        Ok(Self {
            configured,
            discovered: Vec::new(),
            learned: None,
            framework_id,
            state: State::Searching(LeaderSearch::first(now.mono)),
            attempts: BTreeMap::new(),
            last_attempt: 0,
            described_after: 0,
            previous_stream: None,
            ever_subscribed: false,
            short_lived: 0,
            rng: StdRng::seed_from_u64(seed),
            options,
        })
    }

    /// Sets the masters that are asked in addition to the configured ones.
    pub fn set_discovered(&mut self, mut masters: Vec<Address>) {
        masters.retain(|master| !self.configured.contains(master));
        self.discovered = masters;
    }

    /// Whether the driver has ended.
    pub fn is_ended(&self) -> bool {
        matches!(self.state, State::Ended)
    }

    /// The framework's ID, once a master has assigned one.
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.framework_id.as_ref()
    }

    /// Ends the driver and closes all streams.
    fn end(&mut self, out: &mut Out) {
        for attempt in std::mem::take(&mut self.attempts).into_keys() {
            out.effect(Effect::Close { attempt });
        }
        self.close_previous_stream(out);
        match &self.state {
            State::Opening(Opening { attempt, .. }) => {
                out.effect(Effect::Close { attempt: *attempt });
            }
            State::Subscribed(Subscription { attempt, .. }) => {
                out.effect(Effect::Close { attempt: *attempt });
                out.effect(Effect::Link(None));
            }
            State::Searching(_) | State::TearingDown(_) | State::Ended => {}
        }
        self.state = State::Ended;
    }

    fn subscribe_call(&self) -> v1::scheduler::Call {
        let mut framework_info = self.options.framework.clone();
        framework_info.id = self.framework_id.as_ref().map(FrameworkId::to_proto);
        v1::scheduler::Call {
            framework_id: framework_info.id.clone(),
            r#type: Some(v1::scheduler::call::Type::Subscribe.into()),
            subscribe: Some(v1::scheduler::call::Subscribe {
                framework_info: Some(framework_info),
                suppressed_roles: self.options.suppressed_roles.clone(),
                offer_constraints: self.options.offer_constraints.clone(),
            }),
            ..v1::scheduler::Call::default()
        }
    }
}

impl Core for Machine {
    type Input = Input;
    type Record = Infallible;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, out: &mut Out) {
        let now = now.mono;
        match input {
            Input::Opened { attempt, stream_id } => self.opened(now, attempt, stream_id, out),
            Input::Answered { attempt, status, location, body } => {
                self.answered(now, attempt, status, location.as_deref(), &body, out);
            }
            Input::Failed { attempt, why } => self.failed(now, attempt, &why, out),
            Input::Event { attempt, event, record } => {
                self.event(now, attempt, *event, record, out);
            }
            Input::Closed { attempt, why } => self.closed(now, attempt, why, out),
            Input::Unsubscribed { attempt, call, why } => {
                self.unsubscribed(now, attempt, call, why, out);
            }
            Input::CallFailed { failed } => self.call_failed(now, failed, out),
            Input::FrameworkChanged { attempt, update, taken } => {
                self.framework_changed(attempt, *update, taken);
            }
            Input::TearingDown { attempt } => self.tearing_down(attempt),
            Input::TornDown { attempt } => self.torn_down(attempt, out),
            Input::Stop => self.end(out),
        }
    }

    fn round(&mut self, now: Now, out: &mut Out) {
        let now = now.mono;
        self.expire(now, out);
        self.renew(now, out);
        self.search(now, out);
    }

    fn deadline(&self) -> Option<Mono> {
        let first_attempt = self.attempts.values().map(|attempt| attempt.until).min();
        let state = match &self.state {
            // Without a framework ID, a wave must wait for the end of the previous one.
            State::Searching(_) if self.framework_id.is_none() && !self.attempts.is_empty() => None,
            State::Searching(leader_search) => Some(leader_search.next()),
            State::Opening(opening) => Some(opening.until),
            State::Subscribed(subscription) => {
                Some(subscription.last_event + subscription.silence_max)
            }
            State::TearingDown(tearing_down) => Some(tearing_down.until),
            State::Ended => None,
        };
        let previous_stream =
            self.previous_stream.as_ref().map(|previous_stream| previous_stream.until);
        [state, first_attempt, previous_stream].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests;
