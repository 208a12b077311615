//! The master's decisions as a pure state machine: subscriptions, registrations, offers and tasks.
//!
//! Start at [`Master`]: it handles an [`Input`] and returns [`Effect`]s, and [`registry::Op`]s that
//! must be made durable; its `round` makes offers. It knows nothing of HTTP, sockets or encodings:
//! the shell parses messages ([`validate`]) before it sends an input.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod config;
mod constraints;
pub mod encoded;
mod model;
pub mod validate;

pub mod registry;

mod input;
mod output;

mod agents;
mod demand;
mod executors;
mod extension;
mod frameworks;
mod maintenance;
mod namespaces;
mod offers;
mod operations;
mod tasks;

mod explain;
mod quota;
mod reclaim;
mod record;
mod snapshot;
mod trust;
mod upgrade;
mod watch;
mod weights;

pub mod allocator;
mod arena;
mod invariants;
mod shared_map;
mod timers;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use meros_proto::machine::{Core, Outputs};
use meros_proto::time::{Mono, Now, Timestamp};

pub use agents::{DrainOrder, DrainWait, Duplicate, RemainingTask};
pub use arena::{AgentIx, Dense, FrameworkIx};
pub use config::Config;
pub use constraints::{ConstraintError, OfferConstraints, PatternError, PatternLimits};
pub use demand::{
    Demand, DemandExplanation, DemandReport, DemandState, Gang, GangStanding, HoldExplanation,
    HoldReason, Preemption, PreemptionOutcome, Shape, UnmetDemand,
};
pub use explain::{Explanation, OfferHolder};
pub use extension::{EvictionAnswer, ExtensionCall, FetchRequest};
pub use frameworks::refusals::RefusedCall;
pub use input::{
    AgentOrder, AgentRegister, Call, ExecutorReport, Filters, FrameworkReport, Input, LinkRef,
    MaintenanceOrder, Operation, OperationReport, ReplyTo, ResourceChange, SchedulerCall,
    StreamRef, Subscribe, TaskReport,
};
pub use invariants::BrokenInvariant;
pub use maintenance::{DrainingMachine, InverseOffer, InverseOfferAnswer, MaintenanceView};
pub use model::{
    AgentSpec, Capabilities, ExecutorSpec, FaultDomain, FrameworkSpec, GeneratedStatus, LaunchTask,
    Offer, OperationStatus, Status, StatusReport, Task, TaskSpec, Uuid,
};
pub use namespaces::NamespaceChanges;
pub use output::{AgentMessage, Answer, Effect, Level, Notice, Refusal, SchedulerEvent};
pub use quota::QuotaOrder;
pub use snapshot::{
    AgentView, CallCounters, Counters, FrameworkView, OperationView, RecoveredAgent, RoleView,
    Snapshot, TaskList,
};
pub use tasks::PackedInfo;
pub use trust::TrustOrder;
pub use watch::{Change, WatcherRef};

use agents::{Agents, RemovalQueue};
use allocator::{Allocator, AllocatorInput, Settings};
use demand::Demands;
use extension::{AgentFeed, Evictions};
use frameworks::Frameworks;
use maintenance::InverseOffers;
use namespaces::Namespaces;
use offers::Offers;
use operations::Operations;
use reclaim::ReclaimRequests;
use registry::{Op, Registry, State};
use tasks::Patterns;
use timers::{Timer, Timers};
use watch::Watchers;

/// The outputs of the master.
type Out = Outputs<Op, Effect>;

/// The master's core. See [`Core`] for how to run it.
#[derive(Debug)]
pub struct Master {
    config: Config,
    started: Timestamp,
    registry: Registry,
    frameworks: Frameworks,
    agents: Agents,
    patterns: Patterns,
    agent_feed: AgentFeed,
    evictions: Evictions,
    namespaces: Namespaces,
    offers: Offers,
    demands: Demands,
    inverse_offers: InverseOffers,
    reclaim_requests: ReclaimRequests,
    operations: Operations,
    allocator: Allocator,
    removal_queue: RemovalQueue,
    /// The number of admitted agents when the master started.
    known_at_start: usize,
    timers: Timers,
    counters: Counters,
    watchers: Watchers,
}

impl Master {
    /// Creates a master from its registry. Agents and frameworks register anew.
    ///
    /// `seed` determines random choices, such as the order in which agents are offered.
    pub fn new(now: Now, config: Config, seed: u64, registry: State) -> Self {
        let settings = Settings {
            interval: config.allocation_interval,
            release_quiet: config.release_quiet,
            release_held_max: config.release_held_max,
            min_allocatable: config.min_allocatable.clone(),
            filter_gpu_resources: config.filter_gpu_resources,
            region: config.domain.as_ref().map(|domain| Arc::clone(&domain.region)),
            excluded: config.fair_sharing_excluded.clone(),
            role_sorter: config.role_sorter,
            framework_sorter: config.framework_sorter,
        };
        let mut master = Self {
            started: now.wall,
            known_at_start: registry.admitted().len(),
            registry: Registry::new(registry),
            frameworks: Frameworks::new(),
            agents: Agents::new(),
            patterns: Patterns::default(),
            agent_feed: AgentFeed::default(),
            evictions: Evictions::default(),
            namespaces: Namespaces::default(),
            offers: Offers::new(&config.master_id),
            demands: Demands::new(now.mono),
            inverse_offers: InverseOffers::default(),
            reclaim_requests: ReclaimRequests::new(),
            operations: Operations::default(),
            allocator: Allocator::new(settings, seed),
            removal_queue: RemovalQueue::default(),
            timers: Timers::default(),
            counters: Counters::default(),
            watchers: Watchers::new(),
            config,
        };
        let weights = master.registry.state().weights().clone();
        master.allocator.handle(now, AllocatorInput::WeightsSet { weights });
        master.restore_quotas(now);
        if master.awaits_agents() {
            let due = now.mono + master.config.agent_reregister_timeout;
            master.timers.set(Timer::RecoveredAgents, due);
        }
        if let Some(patience) = master.config.reclaim {
            master.timers.set(Timer::Reclaim, now.mono + patience);
        }
        master.timers.set(Timer::RegistryGc, now.mono + master.config.registry_gc_interval);
        master
    }

    fn ensure_cluster(&mut self, now: Now, out: &mut Out) {
        let Config { master_id, masters_support, .. } = &self.config;
        self.registry.ensure_cluster(now, master_id, *masters_support, out);
    }

    fn handle_timer(&mut self, now: Now, timer: Timer, out: &mut Out) {
        match timer {
            Timer::Heartbeat(framework) => self.heartbeat(now, framework, out),
            Timer::Failover(framework) => self.failover_timed_out(now, framework, out),
            Timer::Silence(framework) => self.check_silence(now, framework, out),
            Timer::Reminder(framework) => self.remind_of_offers(framework, out),
            Timer::Ping(agent) => self.ping(now, agent, out),
            Timer::Reconnect(agent) => self.lose_uncheckpointed_tasks(now, agent, out),
            Timer::InverseOffer(agent, framework) => {
                self.retry_inverse_offer(agent, framework, out);
            }
            Timer::DrainDeadline(agent) => self.kill_remaining_tasks(agent, out),
            Timer::Removal => self.mark_next_unreachable(now, out),
            Timer::RecoveredAgents => self.expire_recovered_agents(now, out),
            Timer::Reclaim => self.reclaim(now, out),
            Timer::RegistryGc => self.collect_registry_garbage(now, out),
        }
    }
}

impl Core for Master {
    type Input = Input;
    type Record = Op;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, out: &mut Out) {
        self.ensure_cluster(now, out);
        match input {
            Input::Subscribe(call) => self.subscribe(now, *call, out),
            Input::Call(call) => self.call(now, *call, out),
            Input::PartSent { stream } => self.report_next_part(now, stream, out),
            Input::StreamClosed { stream } => self.stream_closed(now, stream, out),
            Input::AgentRegister(register) => self.register_agent(now, *register, out),
            Input::AgentUpdate { link, framework, status, latest_state } => {
                self.update(now, link, &framework, *status, latest_state, out);
            }
            Input::AgentOversubscription {
                link,
                revocable,
                disk_full,
                docker_down,
                docker_inventory,
            } => {
                self.note_docker(link, docker_down, docker_inventory);
                self.update_oversubscription(now, link, &revocable, disk_full, out);
            }
            Input::AgentPong { link, sequence } => self.pong(now, link, sequence, out),
            Input::AgentSuspected { agent } => self.suspect(now, &agent, out),
            Input::AgentCutOff { agent } => self.excuse_missed_pings(now, &agent, out),
            Input::AgentHostDead { agent } => self.presume_host_dead(agent, out),
            Input::AgentUnregister { link, reason } => self.unregister(now, link, reason, out),
            Input::AgentExecutorMessage { link, framework, executor, data } => {
                self.executor_message(link, &framework, executor, data, out);
            }
            Input::AgentFetched { link, framework, fetched } => {
                self.agent_fetched(link, &framework, *fetched, out);
            }
            Input::AgentExecutorExited { link, framework, executor, wait_status } => {
                self.executor_exited(now, link, &framework, executor, wait_status, out);
            }
            Input::AgentOperationUpdate { link, framework, status } => {
                self.operation_update(link, &framework, *status, out);
            }
            Input::AgentLinkClosed { link } => self.link_closed(now, link, out),
            Input::OperatorTeardown { reply, framework, .. } => {
                self.operator_teardown(now, reply, &framework, out);
            }
            Input::OrderAgent { reply, agent, order, .. } => {
                self.order_agent(now, reply, &agent, order, out);
            }
            Input::Maintain { reply, order, .. } => self.maintain(now, reply, order, out),
            Input::ViewMaintenance { reply } => {
                let answer = Answer::Maintenance(std::sync::Arc::new(self.view_maintenance()));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::OperatorChange { caller, reply, agent, operation } => {
                self.operator_change(now, reply, &caller, &agent, &operation, out);
            }
            Input::Whitelist { hosts } => {
                self.allocator.handle(now, AllocatorInput::Whitelisted { hosts });
            }
            Input::Explain { reply, framework, has_roles } => {
                let answer = self.explain(now, &framework, has_roles);
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::UpdateWeights { reply, weights, .. } => {
                self.update_weights(now, reply, weights, out);
            }
            Input::SetPriorityClass { reply, change, .. } => {
                self.set_priority_class(now, reply, change, out);
            }
            Input::ViewPriorityClasses { reply } => {
                let answer =
                    Answer::PriorityClasses(self.registry.state().priority_classes().clone());
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::OrderQuota { reply, order, .. } => self.order_quota(now, reply, order, out),
            Input::Namespaces(changes) => self.change_namespaces(now, changes, out),
            Input::OrderTrust { reply, order } => self.order_trust(now, reply, order, out),
            Input::FinalizeUpgrade { reply } => self.finalize_upgrade(reply, out),
            Input::MastersSupport { version } => self.config.masters_support = version,
            Input::Watch { watcher } => self.watch(now, watcher, out),
            Input::Unwatch { watcher } => self.unwatch(watcher),
            Input::ViewAgent { reply, agent } => {
                let index = self.agents.by_id.get(&agent).copied();
                let view = index.and_then(|it| self.agents.view(it, self.registry.state()));
                out.effect(Effect::Reply { to: reply, answer: Answer::Agent(view) });
            }
            Input::View { reply } => {
                let answer = Answer::View(Arc::new(self.snapshot(now)));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::ViewWithoutTasks { reply } => {
                let snapshot = self.snapshot_with(now, Self::view_without_tasks);
                out.effect(Effect::Reply { to: reply, answer: Answer::View(Arc::new(snapshot)) });
            }
        }
    }

    fn round(&mut self, now: Now, out: &mut Out) {
        self.ensure_cluster(now, out);
        while let Some(timer) = self.timers.pop_due(now.mono) {
            self.handle_timer(now, timer, out);
        }
        self.finish_drains(now, out);
        self.agent_feed.flush(&self.frameworks, &self.agents, self.registry.state(), out);
        self.expire_offers(now, out);
        self.allocate(now, out);
        self.send_inverse_offers(now, out);
        self.evictions.flush(now.mono, &self.frameworks, out);
    }

    fn deadline(&self) -> Option<Mono> {
        [
            self.timers.next_due(),
            self.allocator.deadline(),
            self.demands.deadline(),
            self.next_offer_expiry(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
