//! The priority of tasks and demand: that of their class, if their role may use it.

use std::sync::Arc;

use meros_proto::resources::Role;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::demand::{Cluster, Demand, Demands};

/// The label of a TaskInfo that names its class.
const LABEL: &str = meros_proto::labels::PRIORITY_CLASS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Priority {
    pub(super) value: i32,
    pub(super) preempts: bool,
}

impl Priority {
    /// Whether it comes before fair shares.
    pub(super) fn is_urgent(self) -> bool {
        self.value > 0 || self.preempts
    }
}

/// The class that an encoded TaskInfo names. Tasks without one aren't decoded.
pub(crate) fn class_of(task: &[u8]) -> Option<Arc<str>> {
    task.windows(LABEL.len()).find(|part| part[0] == b'M' && *part == LABEL.as_bytes())?;
    let info: v1::TaskInfo = wire::decode(Encoding::Protobuf, task).ok()?;
    info.labels?.labels.iter().find(|label| label.key() == LABEL).map(|label| label.value().into())
}

impl Cluster<'_> {
    /// The default, unless the class exists and is for the role.
    pub(super) fn priority(&self, class: Option<&str>, role: &Role) -> Priority {
        let class = class.and_then(|name| self.registry.priority_classes().get(name));
        let class = class.filter(|class| class.is_for(role));
        class.map(|it| Priority { value: it.priority, preempts: it.preempts }).unwrap_or_default()
    }

    pub(super) fn priority_of(&self, demand: &Demand) -> Priority {
        self.priority(demand.priority_class.as_deref(), &demand.role)
    }
}

impl Demands {
    /// Call this after a class has changed.
    pub(super) fn update_priorities(&mut self, cluster: &mut Cluster<'_>) {
        let outdated =
            self.queue.iter().filter(|(_, it)| it.priority() != cluster.priority_of(&it.demand));
        for (id, demand) in Vec::from_iter(outdated.map(|(id, it)| (id, it.demand.clone()))) {
            self.change(cluster, id, demand);
        }
        // Tasks may have a lower priority now.
        self.search_for_preempting(cluster.now.mono);
    }
}
