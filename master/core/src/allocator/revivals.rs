//! Decides when a REVIVE clears a client's refusals.
//!
//! A revival makes the master offer every refused agent again, so a framework that declines and
//! revives in a loop gets one revival per allocation interval. A framework that uses its offers
//! isn't in such a loop: each offer that it uses earns it an early revival. Early revivals are
//! paced by the number of agents that they offer again.

use std::time::Duration;

use meros_proto::time::Mono;

/// How many early revivals a client can save up.
pub(super) const EARLY_REVIVALS_MAX: u8 = 16;

/// The time between an early revival and the one before it, for each refused agent. It limits a
/// client to 25,000 repeated offers a second.
pub(super) const PAUSE_PER_AGENT: Duration = Duration::from_micros(40);

/// A revival first offers so many agents, if more than twice as many have free resources. The pause after
/// each sample is long enough for a framework to store its launches, and to suppress its offers.
pub(super) const SAMPLES: [(usize, Duration); 3] = [
    (256, Duration::from_millis(100)),
    (1_536, Duration::from_millis(400)),
    (1_536, Duration::from_millis(500)),
];

/// Later samples are only for a client that has used an offer since the one before. Its SUPPRESS may be
/// waiting behind its launches.
pub(super) const SAMPLES_FOR_ALL: usize = 2;

/// The revivals of one client.
#[derive(Debug, Default)]
pub(super) struct Revivals {
    /// When one last cleared the refusals.
    last: Option<Mono>,
    /// When the one that waits is due.
    pending: Option<Mono>,
    early_left: u8,
}

impl Revivals {
    /// The client has used an offer.
    pub(super) fn earn(&mut self) {
        self.early_left = EARLY_REVIVALS_MAX.min(self.early_left + 1);
    }

    /// Takes a REVIVE of a client that refuses `agents` agents. Returns when it is due.
    pub(super) fn request(&mut self, now: Mono, interval: Duration, agents: usize) -> Mono {
        let Some(last) = self.last else { return now };
        let regular = self.pending.unwrap_or(last + interval).max(now);
        let pause = PAUSE_PER_AGENT.saturating_mul(u32::try_from(agents).unwrap_or(u32::MAX));
        let early = (last + pause).max(now);
        let is_early = early < regular && self.early_left > 0;
        self.early_left -= u8::from(is_early);
        *self.pending.insert(if is_early { early } else { regular })
    }

    /// When the revival that waits is due.
    pub(super) fn pending(&self) -> Option<Mono> {
        self.pending
    }

    /// Drops the revival that waits, and returns when it was due.
    pub(super) fn cancel(&mut self) -> Option<Mono> {
        self.pending.take()
    }

    pub(super) fn applied(&mut self, now: Mono) {
        self.last = Some(now);
    }
}
