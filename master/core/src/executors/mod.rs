//! Executors. A custom or default executor uses resources of its own, in addition to those of its
//! tasks, from its first task until its agent reports its exit.
//!
//! Agents are the authority on their executors: reported executors are added, and those that aren't
//! reported any more are removed once the agent has answered a ping on its link.
//!
//! Invariant: an executor is listed with its framework and its agent, and counted in the sums of
//! both.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::ids::ExecutorId;
use meros_proto::resources::{Resources, Role};
use meros_proto::time::Now;

use crate::allocator::{AllocatorInput, ReturnReason};
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::Ended;
use crate::frameworks::summable;
use crate::input::ExecutorReport;
use crate::model::ExecutorSpec;
use crate::{Master, Out};

/// An executor that is running or being started.
#[derive(Debug, Clone)]
pub(crate) struct LiveExecutor {
    pub(crate) spec: Arc<ExecutorSpec>,
    pub(crate) role: Role,
    /// Allocated to `role`.
    pub(crate) resources: Resources,
}

impl LiveExecutor {
    pub(crate) fn new(spec: Arc<ExecutorSpec>, role: Role) -> Self {
        let resources = spec.resources.allocated_to(&role);
        Self { spec, role, resources }
    }
}

impl Master {
    /// Adds an executor, whose resources are already allocated.
    pub(crate) fn add_executor(
        &mut self,
        index: FrameworkIx,
        agent: AgentIx,
        executor: LiveExecutor,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let Some(host) = self.agents.get_mut(agent) else { return };
        let id = executor.spec.id.clone();
        framework.used += summable(&executor.resources);
        host.used += &executor.resources;
        host.executors.insert((index, id.clone()));
        framework.executors.insert((agent, id), executor);
    }

    /// Removes an executor, and frees its resources.
    pub(crate) fn remove_executor(
        &mut self,
        now: Now,
        index: FrameworkIx,
        agent: AgentIx,
        id: &ExecutorId,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let Some(executor) = framework.executors.remove(&(agent, id.clone())) else { return };
        framework.used -= &summable(&executor.resources);
        if let Some(host) = self.agents.get_mut(agent) {
            host.used -= &executor.resources;
            host.executors.remove(&(index, id.clone()));
        }
        let returned = AllocatorInput::Returned {
            framework: index,
            role: executor.role.clone(),
            agent,
            resources: executor.resources.non_shared(),
            reason: ReturnReason::TaskEnded,
        };
        self.allocator.handle(now, returned);
        let LiveExecutor { role, resources, .. } = &executor;
        let ended =
            Ended { framework: index, agent, task: None, executor: Some(id), role, resources };
        self.keep_place(now, &ended);
    }

    /// Removes the executors of a removed agent.
    pub(crate) fn remove_executors_on(&mut self, now: Now, agent: AgentIx) {
        let executors = self.agents.get(agent).map(|agent| agent.executors.clone());
        for (framework, id) in executors.into_iter().flatten() {
            self.remove_executor(now, framework, agent, &id);
        }
    }

    /// Removes the executors of a removed framework. Its agents end them.
    pub(crate) fn remove_executors_of(&mut self, now: Now, index: FrameworkIx) {
        let executors = self.frameworks.all.get(index).map(|one| one.executors.keys().cloned());
        let executors: Vec<_> = executors.into_iter().flatten().collect();
        for (agent, id) in executors {
            self.remove_executor(now, index, agent, &id);
        }
    }

    /// Compares the executors reported by a registering agent with the known ones.
    pub(crate) fn reconcile_executors(
        &mut self,
        now: Now,
        agent: AgentIx,
        reports: Vec<ExecutorReport>,
        out: &mut Out,
    ) {
        let Some(host) = self.agents.get(agent) else { return };
        let mut missing = host.executors.clone();
        for report in reports {
            let Some((index, framework)) = self.frameworks.find(&report.framework) else {
                // The framework was removed, and the agent knows it by now.
                continue;
            };
            if missing.remove(&(index, report.spec.id.clone())) {
                continue;
            }
            let allocated = report.spec.resources.iter().find_map(|one| one.allocation_role());
            let role = allocated.or(framework.spec.roles.first()).cloned();
            let executor =
                LiveExecutor::new(Arc::new(report.spec), role.unwrap_or_else(Role::star));
            self.allocator.handle(
                now,
                AllocatorInput::Claimed {
                    framework: index,
                    role: executor.role.clone(),
                    agent,
                    resources: executor.resources.non_shared(),
                },
            );
            self.add_executor(index, agent, executor);
        }
        let Some(host) = self.agents.get_mut(agent) else { return };
        host.unconfirmed_executors = missing;
        if !host.unconfirmed_executors.is_empty() {
            self.ping(now, agent, out);
        }
    }

    /// Removes the executors that the agent didn't report; see `confirm_registration`.
    pub(crate) fn remove_unconfirmed_executors(&mut self, now: Now, agent: AgentIx) {
        let Some(host) = self.agents.get_mut(agent) else { return };
        let missing: BTreeSet<_> = std::mem::take(&mut host.unconfirmed_executors);
        for (framework, id) in missing {
            self.remove_executor(now, framework, agent, &id);
        }
    }
}
