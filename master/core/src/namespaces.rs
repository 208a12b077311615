//! The namespaces' rules, which hold for every framework: a launch belongs to the namespace of its offers' role.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meros_namespaces::{Abilities, Limit, Rules, claimed_owner, custom_executor};
use meros_proto::resources::{Name, Resources, Role, Scalar};
use meros_proto::task_state::holds_resources;
use meros_proto::v1;
use meros_proto::v1::container_info::Type;
use meros_proto::wire::{self, Encoding};

use crate::demand::DemandReport;
use crate::input::Operation;
use crate::model::{AgentSpec, ExecutorSpec, Task, TaskSpec};
use crate::registry::Quota;

/// The namespaces that were created or changed, and with `None` those that were removed.
pub type NamespaceChanges = Vec<(String, Option<Rules>)>;

#[derive(Debug, Default)]
pub(crate) struct Namespaces(BTreeMap<String, Rules>);

impl Namespaces {
    /// Applies changes. Returns the quotas that have to replace those in `quotas`.
    pub(crate) fn change(
        &mut self,
        changes: NamespaceChanges,
        quotas: &BTreeMap<Role, Quota>,
    ) -> BTreeMap<Role, Quota> {
        let mut changed = BTreeMap::new();
        for (name, rules) in changes {
            let Ok(role) = Role::parse(&name) else { continue };
            let had_limits = self.limits(&role).is_some();
            let is_removed = rules.as_ref().is_none_or(|it| it.spec.removing);
            match rules {
                Some(rules) => self.0.insert(name, rules),
                None => self.0.remove(&name),
            };
            let old = quotas.get(&role).cloned().unwrap_or_default();
            let new = match self.limits(&role) {
                _ if is_removed => Quota::default(),
                None if !had_limits => continue,
                limits => {
                    let limits = limits.unwrap_or_default();
                    let within = |(name, amount): (&Name, Scalar)| {
                        (name.clone(), limits.get(name).map_or(amount, |most| amount.min(*most)))
                    };
                    Quota { guarantees: old.guarantees.iter().map(within).collect(), limits }
                }
            };
            changed.extend((new != old).then_some((role, new)));
        }
        changed
    }

    /// The limits of a top-level role's quota, if its namespace sets them.
    pub(crate) fn limits(&self, role: &Role) -> Option<BTreeMap<Name, Scalar>> {
        let quota = &self.0.get(role.as_str()).filter(|it| !it.spec.quota.is_empty())?.spec.quota;
        let limit = |(name, amount): (&String, &f64)| {
            (Name::from(name.as_str()), Scalar::from_f64(*amount).unwrap_or(Scalar::ZERO))
        };
        Some(quota.iter().map(limit).collect())
    }

    /// Makes the operations fail that the namespace of `role` doesn't allow, and confines the remaining tasks.
    pub(crate) fn admit(
        &self,
        role: &Role,
        (framework, agent): (&str, &AgentSpec),
        operations: &mut [Operation],
    ) {
        let Some(rules) = self.of(role) else { return };
        let is_members = self.of_framework(framework).is_some();
        for operation in operations {
            match operation {
                Operation::Launch { tasks, .. } | Operation::LaunchGroup { tasks, .. } => {
                    for task in tasks {
                        if let Ok(spec) = &mut task.spec
                            && let Err(why) =
                                admit_task(rules, (framework, is_members), agent, spec)
                        {
                            task.spec = Err(why);
                        }
                    }
                }
                Operation::Reserve(change)
                | Operation::Create(change)
                | Operation::Grow(change) => {
                    if let Ok(resources) = &change.resources
                        && let Err(why) = rules.judge_reservation(resources)
                    {
                        change.resources = Err(why);
                    }
                }
                Operation::Unreserve(_)
                | Operation::Destroy(_)
                | Operation::Shrink(_)
                | Operation::Unsupported { .. } => {}
            }
        }
    }

    /// The namespace that a member's framework of this name belongs to.
    pub(crate) fn of_framework(&self, name: &str) -> Option<&Rules> {
        self.0.get(name.rsplit('.').next()?)
    }

    /// Makes the launches fail that would give a namespace's own framework, which has `count` tasks, too many.
    pub(crate) fn limit_tasks(
        &self,
        (framework, count): (&str, usize),
        operations: &mut [Operation],
    ) {
        let Some(rules) = self.of_framework(framework) else { return };
        let mut count = count as u64;
        for operation in operations {
            let (Operation::Launch { tasks, .. } | Operation::LaunchGroup { tasks, .. }) =
                operation
            else {
                continue;
            };
            for task in tasks.iter_mut().filter(|it| it.spec.is_ok()) {
                match rules.judge_count(Limit::Tasks, count, count + 1) {
                    Ok(()) => count += 1,
                    Err(why) => task.spec = Err(why),
                }
            }
        }
    }

    /// Makes the operations fail that would give the namespace of `role` too many ports of an agent, which has `total`
    /// and runs `tasks`. Those are looked at only if an operation takes ports.
    pub(crate) fn limit_ports<'a>(
        &self,
        role: &Role,
        (total, tasks): (&Resources, impl Iterator<Item = &'a Task>),
        operations: &mut [Operation],
    ) {
        let Some(rules) = self.of(role) else { return };
        let is_own = |role: &Role| role.as_str().split('/').next() == Some(&*rules.name);
        let count = |it: &Resources| it.ports().numbers().count() as u64;
        // Reserved ones count whether a task uses them or not.
        let unreserved = |it: &Resources| count(&it.filter(|it| it.reserved_role().is_none()));
        let (mut tasks, mut held) =
            (tasks.filter(|it| is_own(&it.role) && holds_resources(it.state)), None);
        let mut take = |more: u64| {
            if more == 0 {
                return Ok(());
            }
            let held = held.get_or_insert_with(|| {
                count(&total.filter(|it| it.reserved_role().is_some_and(is_own)))
                    + tasks.by_ref().map(|it| unreserved(&it.resources)).sum::<u64>()
            });
            rules.judge_count(Limit::HostPorts, *held, *held + more).map(|()| *held += more)
        };
        for operation in operations {
            if let Operation::Launch { tasks, .. } | Operation::LaunchGroup { tasks, .. } =
                operation
            {
                for task in tasks {
                    if let Ok(spec) = &task.spec
                        && let Err(why) = take(unreserved(&spec.resources))
                    {
                        task.spec = Err(why);
                    }
                }
            } else if let Operation::Reserve(change) = operation
                && let Ok(resources) = &change.resources
                && let Err(why) = take(count(resources))
            {
                change.resources = Err(why);
            }
        }
    }

    /// Gives the default priority to demand whose class its namespace lacks, so that it preempts nothing.
    pub(crate) fn limit_priorities(&self, report: &mut DemandReport) {
        for demand in report.demands.iter_mut().filter_map(|it| it.1.as_mut()) {
            let Some(rules) = self.of(&demand.role) else { continue };
            demand.priority_class.take_if(|class| !rules.spec.priority_classes.contains(&**class));
        }
    }

    fn of(&self, role: &Role) -> Option<&Rules> {
        self.0.get(role.as_str().split('/').next()?)
    }
}

fn admit_task(
    rules: &Rules,
    (framework, is_members): (&str, bool),
    agent: &AgentSpec,
    spec: &mut TaskSpec,
) -> Result<(), String> {
    let mut task: v1::TaskInfo =
        wire::decode(Encoding::Protobuf, &spec.raw).map_err(|error| error.to_string())?;
    rules.judge(&task, framework)?;
    if is_members && claimed_owner(&task).is_some() {
        return Err("a framework of a namespace can't run tasks as Unix users".to_owned());
    }
    if rules.bound_limits(&mut task) | rules.mark_namespace(&mut task) | rules.mark_owner(&mut task)
    {
        spec.raw = Bytes::from(wire::encode(Encoding::Protobuf, &task));
    }
    if !rules.confines() {
        return Ok(());
    }
    let custom = custom_executor(&task);
    let container = custom.map_or(&task.container, |executor| &executor.container);
    let is_docker = container.as_ref().is_some_and(|it| it.r#type() == Type::Docker);
    if let Some(why) = Abilities::of(&agent.runtimes).refusal(is_docker) {
        return Err(why.to_owned());
    }
    if let Some(why) = rules.network_refusal(&task, &agent.runtimes) {
        return Err(why);
    }
    rules.confine(&mut task);
    // Later tasks are compared with the executor as its agent has it.
    if let Some((marked, parsed)) = custom_executor(&task).zip(spec.executor.as_mut()) {
        Arc::make_mut(parsed).rest = ExecutorSpec::from_proto(marked)?.rest;
    }
    spec.raw = Bytes::from(wire::encode(Encoding::Protobuf, &task));
    Ok(())
}
