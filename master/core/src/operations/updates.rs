//! Status updates of operations from agents to schedulers, and their acknowledgements.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use meros_proto::ids::{AgentId, FrameworkId, OperationId};
use meros_proto::resources::Resources;
use meros_proto::v1::{OperationState, TaskState};

use crate::arena::{AgentIx, FrameworkIx};
use crate::frameworks::Framework;
use crate::input::{LinkRef, OperationReport};
use crate::model::{OperationStatus, Uuid};
use crate::operations::OperationKey;
use crate::output::{AgentMessage, SchedulerEvent};
use crate::{Master, Out};

impl Framework {
    /// Sends an operation's status to the framework if it is connected.
    pub(crate) fn send_operation_status(&self, status: Arc<OperationStatus>, out: &mut Out) {
        let refined = self.spec.capabilities.reservation_refinement;
        self.send(SchedulerEvent::Operation { status, refined }, out);
    }
}

impl Master {
    /// An agent reports the final status of an operation. If it has a uuid, the agent repeats it
    /// until it is acknowledged.
    pub(crate) fn operation_update(
        &mut self,
        link: LinkRef,
        from: &FrameworkId,
        status: OperationStatus,
        out: &mut Out,
    ) {
        let Some((index, agent)) = self.agents.on_link(link) else {
            let reason = "its link is not registered";
            return self.drop_agent_message(link, "OperationUpdate", reason, out);
        };
        let agent = agent.id.clone();
        let key = (from.clone(), status.operation.clone());
        if let Some(agent) = self.agents.get_mut(index) {
            agent.unconfirmed_operations.remove(&key);
        }
        // An unknown operation was already acknowledged, and the agent repeated the status before
        // it knew.
        let is_over = status.uuid.is_some() && self.operations.get(&key.0, &key.1).is_none();
        if self.registry.state().is_removed(from) || is_over {
            return self.shut_down_if_removed(index, from, out);
        }
        let status = Arc::new(OperationStatus { agent: Some(agent.clone()), ..status });
        match status.uuid {
            Some(_) => self.operations.insert(from, &agent, Arc::clone(&status), Bytes::new()),
            None => drop(self.remove_operation(&key)),
        }
        if let Some((_, framework)) = self.frameworks.find(from) {
            framework.send_operation_status(status, out);
        }
    }

    /// ACKNOWLEDGE_OPERATION_STATUS: forwards it to the agent, and removes the operation.
    pub(crate) fn acknowledge_operation(
        &mut self,
        index: FrameworkIx,
        agent: &AgentId,
        operation: OperationId,
        uuid: Uuid,
        out: &mut Out,
    ) {
        let Some(on) = self.agents.connected(agent) else {
            let reason = format!("agent {agent} is not connected");
            return self.drop_call(index, "ACKNOWLEDGE_OPERATION_STATUS", reason, out);
        };
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let key = (framework.id.clone(), operation);
        let known = self.operations.get(&key.0, &key.1);
        if known.is_some_and(|status| status.uuid == Some(uuid)) {
            self.remove_operation(&key);
        }
        self.counters.valid_operation_acknowledgements += 1;
        let (framework, operation) = key;
        let message = AgentMessage::AcknowledgeOperation { framework, operation, uuid };
        self.agents.send(on, message, out);
    }

    /// Removes an operation, and lets a draining agent be checked again.
    fn remove_operation(&mut self, key: &OperationKey) -> Option<Arc<OperationStatus>> {
        let status = self.operations.remove(key)?;
        if let Some(agent) = &status.agent
            && let Some(on) = self.agents.by_id.get(agent)
        {
            self.agents.queue_drain_check(*on);
        }
        Some(status)
    }

    /// Adds the operations reported by a registering agent. Known ones that it doesn't report are
    /// unconfirmed until the agent has answered a ping on its link.
    pub(crate) fn add_reported_operations(
        &mut self,
        agent: AgentIx,
        reports: Vec<OperationReport>,
    ) {
        let Some(on) = self.agents.get_mut(agent) else { return };
        let mut missing = self.operations.on(&on.id);
        for OperationReport { framework, status, raw } in reports {
            missing.remove(&(framework.clone(), status.operation.clone()));
            if !self.registry.state().is_removed(&framework) {
                let status = OperationStatus { agent: Some(on.id.clone()), ..status };
                self.operations.insert(&framework, &on.id, status.into(), raw);
            }
        }
        on.unconfirmed_operations = missing;
    }

    /// Reports operations as lost: they never reached their agent, or it was removed.
    pub(crate) fn lose_operations(
        &mut self,
        lost: BTreeSet<OperationKey>,
        state: OperationState,
        message: &str,
        out: &mut Out,
    ) {
        for key in lost {
            let Some(known) = self.remove_operation(&key) else { continue };
            let Some((_, framework)) = self.frameworks.find(&key.0) else { continue };
            let status = OperationStatus {
                operation: key.1,
                state,
                message: message.to_owned(),
                converted: Resources::new(),
                agent: known.agent.clone(),
                uuid: None,
            };
            framework.send_operation_status(status.into(), out);
        }
    }

    /// Reports the operations of a removed agent as lost. Their state corresponds to that of the
    /// agent's tasks.
    pub(crate) fn lose_operations_on(
        &mut self,
        agent: AgentIx,
        tasks: TaskState,
        message: &str,
        out: &mut Out,
    ) {
        let Some(agent) = self.agents.get(agent) else { return };
        let state = match tasks {
            TaskState::TaskUnreachable => OperationState::OperationUnreachable,
            TaskState::TaskGoneByOperator => OperationState::OperationGoneByOperator,
            _ => OperationState::OperationUnknown,
        };
        self.lose_operations(self.operations.on(&agent.id), state, message, out);
    }
}
