//! Finalizes an upgrade.

use crate::input::ReplyTo;
use crate::output::{Answer, Effect, Refusal};
use crate::registry::VERSION;
use crate::{Master, Out};

impl Master {
    /// Raises the cluster's version to this release's, after which earlier masters refuse the registry.
    pub(crate) fn finalize_upgrade(&mut self, reply: ReplyTo, out: &mut Out) {
        let answer = if self.config.masters_support >= VERSION {
            self.registry.raise_version(VERSION, out);
            Answer::Done
        } else {
            let why = "a master runs an earlier release, or hasn't answered yet";
            Answer::Refused(Refusal::Invalid(why.to_owned()))
        };
        out.effect(Effect::Reply { to: reply, answer });
    }
}
