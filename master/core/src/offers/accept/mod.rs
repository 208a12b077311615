//! ACCEPT: uses offers to launch tasks and convert resources, and declines what remains.
//!
//! All offers must have been made to this framework and must be of the same agent and role, or
//! nothing is done. Operations are applied in order to the remaining resources, the [`OfferPool`].
//! Invalid operations are skipped. Errors are reported on the event stream, because the call was
//! already answered.
//!
//! RESERVE, CREATE, GROW_VOLUME and their opposites convert resources into others (`proto/src/resources`). The
//! master applies the conversion to the offer, to its accounts and to its view of the agent, and continues without
//! waiting. The agent applies it to what it has. If it can't, the master's view was wrong: the agent closes the
//! stream, ignores what still arrives on it, and registers again with its actual state.

mod in_executor;
mod launch;

mod change;
mod create;
mod reserve;

mod refuse;

use std::collections::BTreeSet;

use meros_proto::ids::OfferId;
use meros_proto::resources::{Resources, Role};
use meros_proto::time::Now;
use meros_proto::v1::task_status::Reason;

pub(crate) use self::change::OperationContext;
use self::launch::LaunchError;
use crate::allocator::{AllocatorInput, ReturnReason};
use crate::arena::{AgentIx, FrameworkIx};
use crate::input::{Filters, Operation};
use crate::{Master, Out};

/// Why the offers of an ACCEPT can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum OffersError {
    #[error("No offers specified")]
    None,
    #[error("Offer {0} is no longer valid")]
    Gone(OfferId),
    #[error("Duplicate offer {0} in offer list")]
    Duplicate(OfferId),
    #[error("Offer {0} was made to another framework")]
    Foreign(OfferId),
    #[error("Aggregated offers must belong to one single agent; offer {0} is of another")]
    OtherAgent(OfferId),
    #[error("Aggregated offers must be allocated to one single role; offer {0} is to another")]
    OtherRole(OfferId),
}

/// The resources of the accepted offers.
struct OfferPool {
    framework: FrameworkIx,
    agent: AgentIx,
    role: Role,
    /// Allocated to `role`.
    remaining: Resources,
    /// Resized volumes, which can't be used by this ACCEPT. They are returned to the allocator.
    resized: Resources,
}

impl Master {
    pub(crate) fn accept(
        &mut self,
        now: Now,
        index: FrameworkIx,
        offers: &[OfferId],
        mut operations: Vec<Operation>,
        filters: Filters,
        out: &mut Out,
    ) {
        let numbers = match self.check_offers(index, offers) {
            Ok(numbers) => numbers,
            Err(error) => return self.refuse_accept(now, index, offers, operations, &error, out),
        };
        if operations.is_empty() {
            numbers.iter().for_each(|number| self.demands.offer_declined(now.mono, *number));
        }
        let Some(mut pool) = self.take_offers(now, &numbers) else { return };
        if let Some((framework, agent)) =
            self.frameworks.all.get(index).zip(self.agents.get(pool.agent))
        {
            self.namespaces.admit(&pool.role, (&framework.spec.name, &agent.spec), &mut operations);
            self.namespaces
                .limit_tasks((&framework.spec.name, framework.tasks.len()), &mut operations);
            let tasks = agent
                .tasks
                .iter()
                .filter_map(|(of, id)| Some(&*self.frameworks.all.get(*of)?.tasks.get(id)?.task));
            self.namespaces.limit_ports(
                &pool.role,
                (&agent.spec.resources, tasks),
                &mut operations,
            );
        }
        let offered = pool.remaining.clone();
        for operation in operations {
            match operation {
                Operation::Launch { id, tasks } => {
                    let forbidden = id.map(|_| LaunchError::OperationId);
                    for task in tasks {
                        if forbidden.is_none() && task.has_executor() {
                            self.launch_in_executor(now, &mut pool, vec![task], false, out);
                            continue;
                        }
                        self.launch(now, &mut pool, task, forbidden.as_ref(), out);
                    }
                }
                Operation::LaunchGroup { id: Some(_), tasks } => {
                    let (error, reason) = (LaunchError::OperationId, Reason::TaskGroupInvalid);
                    for task in tasks {
                        self.refuse_task(now, &pool, &task.id, &error, reason, out);
                    }
                }
                Operation::LaunchGroup { id: None, tasks } => {
                    self.launch_in_executor(now, &mut pool, tasks, true, out);
                }
                Operation::Reserve(_)
                | Operation::Unreserve(_)
                | Operation::Create(_)
                | Operation::Destroy(_)
                | Operation::Grow(_)
                | Operation::Shrink(_) => self.change(now, &mut pool, &operation, out),
                Operation::Unsupported { name, id } => {
                    self.refuse_unsupported(&pool, name, id, out);
                }
            }
        }
        if pool.remaining != offered {
            let (framework, role) = (pool.framework, pool.role.clone());
            self.allocator.handle(now, AllocatorInput::OfferUsed { framework, role });
        }
        self.allocator.handle(
            now,
            AllocatorInput::Returned {
                framework: pool.framework,
                role: pool.role,
                agent: pool.agent,
                resources: pool.remaining + pool.resized,
                reason: ReturnReason::Declined { refuse_for: filters.refuse_for() },
            },
        );
    }

    /// Checks that the offers can be used together. Returns their numbers.
    fn check_offers(&self, index: FrameworkIx, ids: &[OfferId]) -> Result<Vec<u64>, OffersError> {
        let mut numbers = Vec::new();
        let mut seen = BTreeSet::new();
        let mut first = None;
        for id in ids {
            let (number, live) =
                self.offers.find(id).ok_or_else(|| OffersError::Gone(id.clone()))?;
            let first = first.get_or_insert(live);
            if !seen.insert(number) {
                return Err(OffersError::Duplicate(id.clone()));
            }
            if live.framework != index {
                return Err(OffersError::Foreign(id.clone()));
            }
            if live.agent != first.agent {
                return Err(OffersError::OtherAgent(id.clone()));
            }
            if live.offer.role != first.offer.role {
                return Err(OffersError::OtherRole(id.clone()));
            }
            numbers.push(number);
        }
        if numbers.is_empty() { Err(OffersError::None) } else { Ok(numbers) }
    }

    /// Removes the offers, and puts their resources into the pool.
    fn take_offers(&mut self, now: Now, numbers: &[u64]) -> Option<OfferPool> {
        let mut pool: Option<OfferPool> = None;
        for number in numbers {
            let live = self.take_offer(now, *number)?;
            let pool = pool.get_or_insert_with(|| OfferPool {
                framework: live.framework,
                agent: live.agent,
                role: live.offer.role.clone(),
                remaining: Resources::new(),
                resized: Resources::new(),
            });
            pool.remaining += &live.offer.resources;
        }
        pool
    }
}
