//! Keeps a framework that has stopped answering, as at a breakpoint, from holding resources that others need.
//!
//! ```text
//! Answering ──no answer for the timeout──▶ Paused ──the timeout again──▶ OnTrial
//!                                             ▲──────no answer for 1 s──────┘
//! ```
//!
//! A framework is only paused while another one wants something that it was offered. Any answer leads back to the first
//! state. The trials are for frameworks that keep offers on purpose, and would never ask for new ones. A timeout of
//! single offers isn't enough: with its small share, a silent framework gets them again.
//!
//! Clients that read the stream by lines, such as mesoshttp and avmesos, see an event only when the next one begins. So
//! a HEARTBEAT follows offers that have no answer yet, long before they can be taken back.

use std::time::Duration;

use meros_proto::time::{Mono, Now};

use crate::allocator::AllocatorInput;
use crate::arena::FrameworkIx;
use crate::output::SchedulerEvent;
use crate::timers::Timer;
use crate::{Master, Out};

const TRIAL: Duration = Duration::from_secs(1);
/// The time from offers to the HEARTBEAT that follows them.
const REMINDER_DELAY: Duration = Duration::from_millis(250);
/// How often overdue offers are compared with what other frameworks want.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attention {
    /// With the time of its last answer.
    Answering(Mono),
    /// It gets no offers.
    Paused,
    OnTrial,
}

impl Master {
    /// A framework has subscribed, or has accepted, declined, revived or suppressed offers.
    pub(crate) fn note_answer(&mut self, now: Now, index: FrameworkIx) {
        self.set_attention(now, index, Attention::Answering(now.mono));
    }

    /// A framework has got offers.
    pub(super) fn await_answer(&mut self, now: Now, index: FrameworkIx) {
        if self.config.silence_timeout.is_some() && !self.timers.is_set(Timer::Reminder(index)) {
            self.timers.set(Timer::Reminder(index), now.mono + REMINDER_DELAY);
        }
        if !self.timers.is_set(Timer::Silence(index))
            && let Some(due) = self.answer_due(index)
        {
            self.timers.set(Timer::Silence(index), due);
        }
    }

    pub(crate) fn remind_of_offers(&self, index: FrameworkIx, out: &mut Out) {
        if let Some(framework) = self.frameworks.all.get(index)
            && !framework.offers.is_empty()
        {
            framework.send(SchedulerEvent::Heartbeat, out);
        }
    }

    pub(crate) fn check_silence(&mut self, now: Now, index: FrameworkIx, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let offers = framework.offers.clone();
        if framework.attention == Attention::Paused {
            self.set_attention(now, index, Attention::OnTrial);
        }
        match self.answer_due(index).zip(self.config.silence_timeout) {
            Some((due, _)) if due > now.mono => self.timers.set(Timer::Silence(index), due),
            Some(_) if !offers.iter().any(|number| self.is_offer_wanted(now, *number)) => {
                self.timers.set(Timer::Silence(index), now.mono + OVERDUE_INTERVAL);
            }
            Some((_, pause)) => {
                self.set_attention(now, index, Attention::Paused);
                offers.into_iter().for_each(|number| self.rescind(now, number, out));
                self.timers.set(Timer::Silence(index), now.mono + pause);
            }
            None => {}
        }
    }

    /// Whether a framework has stopped answering, also if nobody has wanted its offers yet.
    pub(crate) fn has_stopped_answering(&self, now: Now, index: FrameworkIx) -> bool {
        self.frameworks.all.get(index).is_some_and(|framework| match framework.attention {
            Attention::Answering(_) => self.answer_due(index).is_some_and(|due| due <= now.mono),
            Attention::Paused | Attention::OnTrial => true,
        })
    }

    /// Whether another framework would be offered these resources if they were free.
    fn is_offer_wanted(&self, now: Now, number: u64) -> bool {
        self.offers.get(number).is_some_and(|live| {
            self.allocator.is_wanted(now.mono, live.framework, live.agent, &live.offer.resources)
        })
    }

    /// `None`: it has no offers, or may keep them for ever.
    fn answer_due(&self, index: FrameworkIx) -> Option<Mono> {
        let timeout = self.config.silence_timeout?;
        let framework = self.frameworks.all.get(index)?;
        let offered = self.offers.get(*framework.offers.first()?)?.made;
        Some(match framework.attention {
            Attention::Answering(last) => offered.max(last) + timeout,
            Attention::Paused | Attention::OnTrial => offered + TRIAL.min(timeout),
        })
    }

    /// Only connected frameworks come here.
    fn set_attention(&mut self, now: Now, index: FrameworkIx, attention: Attention) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let input = match (std::mem::replace(&mut framework.attention, attention), attention) {
            (_, Attention::Paused) => AllocatorInput::FrameworkDeactivated { framework: index },
            (Attention::Paused, _) => AllocatorInput::FrameworkActivated { framework: index },
            _ => return,
        };
        self.allocator.handle(now, input);
    }
}
