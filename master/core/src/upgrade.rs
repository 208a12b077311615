//! The cluster's version: what all masters support, and finalizing an upgrade.

use meros_proto::time::Now;

use crate::input::ReplyTo;
use crate::output::{Answer, Effect, Refusal};
use crate::registry::VERSION;
use crate::{Master, Out};

impl Master {
    /// All masters support the registry's operations up to this version.
    pub(crate) fn masters_support(&mut self, now: Now, version: u32, out: &mut Out) {
        let before = std::mem::replace(&mut self.config.masters_support, version);
        self.ensure_cluster(now, out);
        if version > before {
            self.bind_agents(out);
        }
    }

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
