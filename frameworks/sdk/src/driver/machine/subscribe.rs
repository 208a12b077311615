//! State "opening": a stream is open, and SUBSCRIBED must be its first event.

use std::time::Duration;

use meros_proto::ids::FrameworkId;
use meros_proto::time::Mono;
use meros_proto::v1::scheduler::event;
use tracing::warn;

use super::{Effect, Machine, Opening, Out, State, Subscription};
use crate::driver::calls::Link;
use crate::driver::event::{Event, Subscribed};

/// Mesos's default, for masters that don't specify it.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(15);
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
const HEARTBEAT_MAX: Duration = Duration::from_secs(3_600);

impl Machine {
    /// The master sent SUBSCRIBED.
    pub(super) fn subscribed(
        &mut self,
        now: Mono,
        opening: Opening,
        body: event::Subscribed,
        out: &mut Out,
    ) {
        let framework_id = match FrameworkId::from_proto(body.framework_id.as_ref()) {
            Ok(id) => id,
            Err(error) => {
                return self.opening_failed(
                    now,
                    opening,
                    &format!("a bad SUBSCRIBED: {error}"),
                    out,
                );
            }
        };
        let heartbeat_interval = heartbeat(body.heartbeat_interval_seconds);
        self.state = State::Subscribed(Subscription {
            attempt: opening.attempt,
            since: now,
            last_event: now,
            silence_max: heartbeat_interval * self.options.missed_heartbeats.max(1),
            tearing_down: false,
            awaits_hello: meros_proto::extension::opted_in(&self.options.framework).is_some(),
        });
        self.close_previous_stream(out);
        self.learned = Some(opening.master.clone());
        self.framework_id = Some(framework_id.clone());
        let again = std::mem::replace(&mut self.ever_subscribed, true);
        out.effect(Effect::Link(Some(Link {
            epoch: opening.attempt,
            master: opening.master.clone(),
            stream_id: opening.stream_id,
            framework_id: framework_id.clone(),
        })));
        out.effect(Effect::Tell(Box::new(Event::Subscribed(Subscribed {
            framework_id,
            master_info: body.master_info,
            master: opening.master.as_str().to_owned(),
            heartbeat_interval,
            again,
        }))));
    }

    /// The stream ended or stayed silent before SUBSCRIBED. Continues the search with backoff, in
    /// case a master accepts streams only to drop them.
    pub(super) fn opening_failed(&mut self, now: Mono, opening: Opening, why: &str, out: &mut Out) {
        warn!(master = %opening.master, why, "no subscription");
        out.effect(Effect::Close { attempt: opening.attempt });
        let mut leader_search = opening.leader_search;
        leader_search.back_off(now, &mut self.rng);
        self.state = State::Searching(leader_search);
    }
}

/// Restricts the master's heartbeat interval to sensible values.
fn heartbeat(seconds: Option<f64>) -> Duration {
    seconds
        .filter(|seconds| *seconds > 0.0)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .map_or(HEARTBEAT_DEFAULT, |interval| interval.clamp(HEARTBEAT_MIN, HEARTBEAT_MAX))
}
