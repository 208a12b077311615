//! The running containers as limits see them. A pod, or an executor with its tasks, is one.

use std::collections::BTreeMap;

use meros_agent_base::executor_id::executor_of;
use meros_agent_core::executors::ExecutorKey;
use meros_agent_core::view::{TaskView, View};
use meros_link::usage::Policy;
use meros_namespaces::Burst;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::labels::PRIORITY_CLASS;
use meros_proto::resources::{Resources, Role};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use super::host;
use super::state::MIB;

/// A task's limit is this far above its request without its asking, for its executor.
const ALLOWANCE_MIB: f64 = 32.0;

/// An outermost container that runs, and isn't being ended.
#[derive(Debug, Clone)]
pub(super) struct Consumer {
    pub(super) container: ContainerId,
    pub(super) nested: Vec<ContainerId>,
    pub(super) pid: u32,
    pub(super) runtime: RuntimeKind,
    pub(super) executor: ExecutorKey,
    /// Its app, or else its task.
    pub(super) title: String,
    /// `None` for `default`.
    pub(super) namespace: Option<String>,
    pub(super) resources: Resources,
    priority: i32,
    has_volumes: bool,
}

/// The memory of some containers.
#[derive(Debug, Default)]
pub(super) struct Memory<'a> {
    /// The MiB that count toward each namespace's quota.
    pub(super) namespaces: BTreeMap<&'a str, f64>,
    pub(super) bursts: Vec<Burst<&'a Consumer>>,
}

pub(super) fn all(view: &View, policy: &Policy) -> Vec<Consumer> {
    let mut tasks = BTreeMap::<_, Vec<&TaskView>>::new();
    for task in view.tasks.iter().filter(|it| !is_terminal(it.state)) {
        tasks.entry(task.container.root()).or_default().push(task);
    }
    let commands = tasks.values().flatten().filter(|it| it.spec.executor.is_none() && !it.ending);
    let commands = commands.filter_map(|task| {
        let (framework, executor) = (task.spec.key.framework.clone(), executor_of(&task.spec));
        let key = ExecutorKey { framework, executor };
        Some((&task.container, task.pid?, task.spec.needs.runtime, key, Resources::new()))
    });
    let executors = view.executors.iter().filter(|it| !it.ending).filter_map(|it| {
        Some((
            &it.container,
            it.pid?,
            it.spec.runtime,
            it.spec.key.clone(),
            it.spec.resources.clone(),
        ))
    });
    let describe = |(container, pid, runtime, executor, resources)| {
        let (container, executor): (&ContainerId, ExecutorKey) = (container, executor);
        let mut consumer = Consumer {
            container: container.clone(),
            nested: Vec::new(),
            pid,
            runtime,
            title: executor.executor.to_string(),
            executor,
            namespace: None,
            resources,
            priority: 0,
            has_volumes: false,
        };
        consumer.namespace = consumer.role().and_then(|it| namespace_of(&it, policy));
        for (index, task) in tasks.get(container).into_iter().flatten().enumerate() {
            consumer.add(task, index == 0, policy);
        }
        consumer
    };
    commands.chain(executors).map(describe).collect()
}

/// Reads the cgroups of these containers. `policy` has the quotas.
pub(super) fn memory<'a>(consumers: &'a [Consumer], policy: &Policy) -> Memory<'a> {
    let mut memory = Memory::default();
    for task in consumers {
        let Some(bytes) = host::memory_of(&task.container, task.pid) else { continue };
        let (held, requested) = (bytes as f64 / MIB, task.resources.mem().as_f64());
        let bursts = held > requested + ALLOWANCE_MIB;
        if let Some(namespace) = &task.namespace {
            *memory.namespaces.entry(namespace).or_default() +=
                if bursts { held } else { held.min(requested) };
        }
        if bursts {
            let (mib, Consumer { priority, has_volumes, .. }) = (held - requested, task);
            let (priority, has_volumes) = (*priority, *has_volumes);
            memory.bursts.push(Burst {
                task,
                mib,
                namespace_excess_mib: 0.0,
                priority,
                has_volumes,
            });
        }
    }
    for burst in &mut memory.bursts {
        let excess = burst.task.namespace.as_deref().and_then(|name| {
            let limits = policy.namespaces.get(name)?;
            Some(
                memory.namespaces.get(name)? + limits.memory_elsewhere_mib
                    - limits.memory_quota_mib?,
            )
        });
        burst.namespace_excess_mib = excess.unwrap_or(0.0).max(0.0);
    }
    memory
}

/// Only the leader knows which roles are those of namespaces.
pub(super) fn namespace_of(role: &Role, policy: &Policy) -> Option<String> {
    Some(role.top_level().to_string()).filter(|it| policy.namespaces.contains_key(it))
}

/// Whether a container can write to a volume or to a path of the host.
pub(super) fn writes_volumes(info: Option<&v1::ContainerInfo>) -> bool {
    info.iter().flat_map(|it| &it.volumes).any(|it| it.mode() == v1::volume::Mode::Rw)
}

impl Consumer {
    fn role(&self) -> Option<Role> {
        self.resources.iter().find_map(|it| it.allocation_role().cloned())
    }

    fn add(&mut self, task: &TaskView, is_first: bool, policy: &Policy) {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.spec.encoded).unwrap_or_default();
        self.resources += &task.spec.resources;
        self.nested.extend(task.container.parent().map(|_| task.container.clone()));
        self.has_volumes |= writes_volumes(info.container.as_deref())
            || task.spec.resources.iter().any(|it| it.is_persistent_volume())
            || task.has_image_volumes;
        let Some(role) = self.role().filter(|_| is_first) else { return };
        let id = task.spec.key.task.as_str();
        self.title = meros_services::task::app_of(id).unwrap_or_else(|| id.to_owned());
        let labels = info.labels.unwrap_or_default().labels;
        let marked = meros_namespaces::of_task(&labels, role.as_str()).map(str::to_owned);
        self.namespace = marked.or_else(|| namespace_of(&role, policy));
        let class = labels.iter().find(|it| it.key() == PRIORITY_CLASS);
        let class = class.and_then(|it| policy.priority_classes.get(it.value())).filter(|class| {
            let mut roles = class.roles.iter().filter_map(|it| Role::parse(it).ok());
            class.roles.is_empty() || roles.any(|it| role.is_within(&it))
        });
        self.priority = class.map_or(0, |it| it.priority);
    }
}

/// Whether an outermost container may still have processes.
pub(super) fn exists(view: &View, container: &ContainerId) -> bool {
    view.tasks.iter().any(|it| it.container == *container && it.pid.is_some())
        || view.executors.iter().any(|it| it.container == *container)
}
