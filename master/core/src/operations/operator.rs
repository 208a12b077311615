//! Operator calls that reserve and unreserve resources, and create, resize and destroy volumes on
//! an agent without an offer.
//!
//! Offers that contain the needed resources are rescinded, but no more than necessary.

use bytes::Bytes;
use meros_proto::caller::Caller;
use meros_proto::ids::AgentId;
use meros_proto::resources::{Conversion, Resources};
use meros_proto::time::Now;

use crate::allocator::AllocatorInput;
use crate::arena::AgentIx;
use crate::input::{Operation, ReplyTo};
use crate::offers::OperationContext;
use crate::output::{AgentMessage, Answer, Effect, Refusal};
use crate::{Master, Out};

impl Master {
    /// Applies an operation to free resources of an agent.
    pub(crate) fn operator_change(
        &mut self,
        now: Now,
        reply: ReplyTo,
        caller: &Caller,
        agent: &AgentId,
        operation: &Operation,
        out: &mut Out,
    ) {
        let changed = self.change_on(now, caller, agent, operation, out);
        let answer = changed.map_or_else(Answer::Refused, |()| Answer::Accepted);
        out.effect(Effect::Reply { to: reply, answer });
    }

    fn change_on(
        &mut self,
        now: Now,
        caller: &Caller,
        id: &AgentId,
        operation: &Operation,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let Some(index) = self.agents.connected(id) else {
            return Err(Refusal::Invalid("No agent found with specified ID".to_owned()));
        };
        let Some((spec, used)) = self.agents.get(index).map(|agent| (&agent.spec, &agent.used))
        else {
            return Err(Refusal::Invalid("No agent found with specified ID".to_owned()));
        };
        let (principal, is_of_token) = (caller.principal.as_deref(), !caller.claims.is_empty());
        let context = OperationContext { principal, is_of_token, role: None, agent: spec, used };
        let invalid = |why: String| {
            Refusal::Invalid(format!("Invalid {} operation: {why}", operation.name()))
        };
        let resources = match operation.resource_change().map(|change| &change.resources) {
            Some(Ok(resources)) => resources.unallocated(),
            Some(Err(why)) => return Err(invalid(why.clone())),
            None => return Err(invalid("it needs an offer".to_owned())),
        };
        let conversion = operation.conversion(&resources, &context);
        let conversion = conversion.map_err(|why| invalid(why.to_string()))?;
        // Volumes in use exist, but aren't free.
        if matches!(operation, Operation::Destroy(_))
            && !spec.resources.contains(&conversion.consumed)
        {
            return Err(invalid("Persistent volumes not found".to_owned()));
        }
        if !self.free_up(now, index, &conversion.consumed, out) {
            let wanted = &conversion.consumed;
            let message = format!("Not enough available resources on agent {id}: {wanted}");
            return Err(Refusal::Conflict(message));
        }
        self.convert_free(now, index, conversion, out);
        Ok(())
    }

    /// Ends holds and rescinds offers until `wanted` is free on an agent. Returns `false`, without rescinding any,
    /// if that isn't possible.
    fn free_up(&mut self, now: Now, index: AgentIx, wanted: &Resources, out: &mut Out) -> bool {
        let Some(agent) = self.agents.get(index) else { return false };
        let free = |master: &Self| master.allocator.free(index).cloned().unwrap_or_default();
        let (unheld, offers) = (free(self) + agent.offered.unallocated(), agent.offers.clone());
        if !unheld.contains(wanted) {
            if !(unheld + self.demands.held_on(&self.allocator, index)).contains(wanted) {
                return false;
            }
            self.release_holds_on(now, index);
        }
        for number in offers {
            let missing = wanted.clone() - &free(self);
            if missing.is_empty() {
                break;
            }
            let offer = self.offers.get(number).map(|live| live.offer.resources.unallocated());
            // Rescind the offer if it contains some of the missing resources.
            if offer.is_some_and(|offer| (missing.clone() - &offer) != missing) {
                self.rescind(now, number, out);
            }
        }
        free(self).contains(wanted)
    }

    fn convert_free(&mut self, now: Now, index: AgentIx, conversion: Conversion, out: &mut Out) {
        let Some(agent) = self.agents.get_mut(index) else { return };
        let resources = &mut std::sync::Arc::make_mut(&mut agent.spec).resources;
        if !resources.try_convert(&conversion) {
            return;
        }
        let total = resources.clone();
        self.allocator.handle(now, AllocatorInput::AgentChanged { agent: index, total });
        let (feedback, conversion, raw) = (None, Box::new(conversion), Bytes::new());
        let message = AgentMessage::ApplyOperation { feedback, conversion, raw };
        self.agents.send(index, message, out);
    }
}
