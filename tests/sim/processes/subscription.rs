//! What the shell of a built-in framework does between its core and the driver.

use meros_marathon_core::offers::Offer;
use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::v1::TaskState;
use meros_proto::v1::framework_info::Capability;
use meros_proto::v1::framework_info::capability::Type::{
    MultiRole, PartitionAware, TaskKillingState,
};
use meros_proto::{extension, v1};
use meros_sdk::driver::{CallFailed, CallFailure, Event};
use meros_service_core::{Call, ExtensionEvent, MasterEvent, TaskUpdate, WANTED_FEATURES};

use super::driver::Driver;
use crate::kernel::Kernel;
use crate::network::{Arrival, Node};
use crate::schedule::Timer;
use crate::volumes::Mirror;
use crate::wire;

/// Longer than any run.
const FAILOVER_TIMEOUT: f64 = 604_800.0;

/// Each method returns the inputs for the core.
#[derive(Debug)]
pub(crate) struct Subscription {
    node: Node,
    driver: Driver,
    info: v1::FrameworkInfo,
    framework: Option<FrameworkId>,
    pub(crate) volumes: Mirror,
}

impl Subscription {
    pub(crate) fn start(
        kernel: &mut Kernel,
        node: Node,
        name: &str,
        id: Option<&FrameworkId>,
        roles: Vec<String>,
    ) -> Self {
        let mut info = v1::FrameworkInfo {
            id: id.map(FrameworkId::to_proto),
            user: Some(name.into()),
            name: Some(name.into()),
            roles,
            failover_timeout: Some(FAILOVER_TIMEOUT),
            checkpoint: Some(true),
            capabilities: [MultiRole, PartitionAware, TaskKillingState]
                .map(|kind| Capability { r#type: Some(kind.into()) })
                .to_vec(),
            ..v1::FrameworkInfo::default()
        };
        extension::opt_in(&mut info, &WANTED_FEATURES);
        Self {
            node,
            driver: Driver::start(kernel, node, info.clone()),
            info,
            framework: None,
            volumes: Mirror::default(),
        }
    }

    pub(crate) fn arrived(&mut self, kernel: &mut Kernel, arrival: Arrival) -> Vec<MasterEvent> {
        let events = self.driver.arrived(kernel, arrival);
        self.convert(kernel, events)
    }

    pub(crate) fn timer(&mut self, kernel: &mut Kernel, timer: &Timer) -> Vec<MasterEvent> {
        let events = self.driver.timer(kernel, timer);
        self.convert(kernel, events)
    }

    pub(crate) fn call(&mut self, kernel: &mut Kernel, call: Call) -> Vec<MasterEvent> {
        if let Some((rule, how)) = call.tasks().iter().find_map(|it| self.volumes.check_launch(it))
        {
            kernel.report_violation(rule, how);
        }
        if let Call::ChangeRoles { roles, suppressed } = call {
            self.info.roles = roles;
            self.driver.update_framework(kernel, self.info.clone(), suppressed);
        } else if let Some(call) = wire::service::call(call) {
            let tasks = launches(&call);
            if !self.driver.send(kernel, call) {
                return dropped(tasks);
            }
        }
        Vec::new()
    }

    fn convert(&mut self, kernel: &mut Kernel, events: Vec<Event>) -> Vec<MasterEvent> {
        let mut inputs = Vec::new();
        for event in events {
            match event {
                Event::Subscribed(subscribed) => {
                    kernel.counts.add("a built-in framework subscribed");
                    let (framework, master) = (subscribed.framework_id, subscribed.master);
                    self.framework = Some(framework.clone());
                    inputs.push(MasterEvent::Registered { framework, master, region: None });
                }
                Event::Disconnected { .. } => inputs.push(MasterEvent::Disconnected),
                Event::Offers(offers) => match offers.iter().map(Offer::parse).collect() {
                    Ok(offers) => inputs.push(MasterEvent::Offers(offers)),
                    Err(error) => {
                        kernel.report_violation("every message makes sense", error.to_string());
                    }
                },
                Event::Rescind(offer) => inputs.push(MasterEvent::Rescinded(offer)),
                Event::Update(update) => inputs.extend(self.updated(kernel, &update.status)),
                Event::Message { agent, executor, data }
                    if extension::is_sender(&agent, &executor) =>
                {
                    match ExtensionEvent::parse(data) {
                        Ok(event) => inputs.extend(event.map(MasterEvent::Extension)),
                        Err(error) => {
                            kernel.report_violation("every message makes sense", error.to_string());
                        }
                    }
                }
                Event::Message { agent, executor, data } => {
                    let result = extension::CommandResult::of_message(&executor, &data);
                    inputs.extend(result.map(|it| MasterEvent::CommandEnded(agent, it)));
                }
                Event::CallFailed(failed) => inputs.extend(self.call_failed(kernel, &failed)),
                // A SUBSCRIBE of an earlier life was delayed in the network and arrived after this
                // life's. The role exits, and its supervisor restarts it.
                Event::Error { message } if message.contains("failed over") => {
                    kernel.superseded(self.node);
                }
                Event::Error { message } | Event::Removed { message } => {
                    kernel.report_violation("built-in frameworks are never sent away", message);
                }
                _ => {}
            }
        }
        inputs
    }

    fn updated(&self, kernel: &mut Kernel, status: &v1::TaskStatus) -> Option<MasterEvent> {
        let update = TaskUpdate::parse(status)
            .map_err(|error| {
                kernel.report_violation("every message makes sense", error.to_string());
            })
            .ok()?;
        if let Some(framework) = &self.framework
            && let Some((rule, how)) =
                kernel.truth.tasks.record_received_update(framework, &update.task, status)
        {
            kernel.report_violation(rule, how);
        }
        Some(MasterEvent::Status(update))
    }

    fn call_failed(&mut self, kernel: &mut Kernel, failed: &CallFailed) -> Vec<MasterEvent> {
        let tasks = launches(&failed.call);
        if !tasks.is_empty() {
            kernel.counts.add("a launch came to nothing");
            if let CallFailure::Refused { .. } = failed.why {
                return dropped(tasks);
            }
            self.driver.send(kernel, wire::service::reconcile(tasks));
        }
        Vec::new()
    }
}

fn launches(call: &v1::scheduler::Call) -> Vec<(TaskId, Option<AgentId>)> {
    let operations = call.accept.iter().flat_map(|accept| &accept.operations);
    let tasks = operations.flat_map(meros_service_core::tasks_of);
    tasks
        .filter_map(|task| {
            Some((
                TaskId::from_proto(task.task_id.as_ref()).ok()?,
                AgentId::from_proto(task.agent_id.as_ref()).ok(),
            ))
        })
        .collect()
}

fn dropped(tasks: Vec<(TaskId, Option<AgentId>)>) -> Vec<MasterEvent> {
    let update =
        |(task, _)| TaskUpdate::new(task, TaskState::TaskDropped, "The launch was dropped".into());
    tasks.into_iter().map(update).map(MasterEvent::Status).collect()
}
