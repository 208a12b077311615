//! Two hosts with the disk of one agent, as after a virtual machine was cloned: the connected one stays.
//!
//! A registration from another boot is either a copy, or the same host after a power failure that has left its link
//! open. So it is refused while the connected agent answers a ping, and taken once that doesn't.

use std::net::IpAddr;
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now, Timestamp};

use crate::output::AgentMessage;
use crate::{Master, Out};

/// How long the connected agent has for its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Another host that has tried to register with an agent's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Duplicate {
    /// Where its connection came from.
    pub address: Option<IpAddr>,
    /// Its last attempt.
    pub seen: Timestamp,
}

/// A ping that decides whether a registration comes from a duplicate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Challenge {
    sent: Mono,
    pub(super) rival: Duplicate,
}

impl Master {
    /// Why a registration as `id` is refused, if another host with that id is connected.
    pub(super) fn duplicate_error(
        &mut self,
        now: Now,
        id: &AgentId,
        (boot_id, address): (&str, Option<IpAddr>),
        out: &mut Out,
    ) -> Option<String> {
        let index = self.agents.connected(id)?;
        let agent = self.agents.get(index).filter(|it| it.spec.holder.is_some())?;
        let is_late = |challenge: Challenge| now.mono.since(challenge.sent) >= ANSWER_TIMEOUT;
        if agent.boot_id == boot_id
            || agent.pings.is_suspect
            || agent.pings.challenge.is_some_and(is_late)
        {
            return None;
        }
        let reason = format!(
            "agent {id} is connected from {}: if this host is a copy of that one, run `meros leave` here",
            agent.spec.ip_text()
        );
        let pings = self.agents.pings_mut(index)?;
        pings.challenge.get_or_insert(Challenge {
            sent: now.mono,
            rival: Duplicate { address, seen: now.wall },
        });
        let message = AgentMessage::Ping { sequence: pings.sequence };
        self.agents.send(index, message, out);
        Some(reason)
    }
}
