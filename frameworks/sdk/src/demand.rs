//! Tells Meros's masters what a framework waits for, so that they hold resources for it.
//!
//! Without this, a large task can starve beside other frameworks' small ones. Other masters ignore
//! it, and the framework then gets ordinary offers only.
//!
//! ```no_run
//! use meros_proto::resources::{Resources, Role};
//! use meros_sdk::demand::Demand;
//!
//! # fn wait(cluster: &mut meros_sdk::scheduler::Cluster) -> meros_sdk::scheduler::HandlerResult {
//! let each = Resources::parse("cpus:8;mem:16384", &Role::star())?;
//! cluster.demand(Demand::new("trainers", 4, &each).priority_class("high"));
//! # Ok(())
//! # }
//! ```
//!
//! What was held comes as an offer whose [`held_for`](crate::offers::Offer::held_for) is the
//! demand's id. Report the new count after each launch. To keep the places of tasks that end, send
//! a [`DemandReport`] with [`Calls::send_extension`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use meros_proto::extension::{self, DemandReport, Terms};
use meros_proto::ids::AgentId;
use meros_proto::resources::{Resources, Role};
use meros_proto::v1;

use crate::driver::{Calls, SendError};

/// The attribute of an offer that names the demand for which it was held.
pub(crate) const HELD_FOR: &str = "meros_demand";
const CLASS_LABEL: &str = meros_proto::labels::PRIORITY_CLASS;

/// Tasks of one shape that wait for resources.
#[derive(Debug, Clone, PartialEq)]
pub struct Demand(pub(crate) extension::Demand, pub(crate) Terms);

impl Demand {
    /// `count` tasks of the role `*`, each of which needs the scalars and the ports of `each`. A
    /// count of 0 withdraws the demand with this id.
    pub fn new(id: &str, count: u32, each: &Resources) -> Self {
        let scalars = each.scalar_quantities().into_iter();
        let demand = extension::Demand {
            id: id.to_owned(),
            role: Role::star().to_string(),
            count,
            scalars: scalars.map(|(name, amount)| (name, amount.as_f64())).collect(),
            ports: each
                .ports()
                .numbers()
                .map_while(|port| u16::try_from(port).ok())
                .map(u32::from)
                .collect(),
            ..extension::Demand::default()
        };
        Self(demand, Terms::default())
    }

    /// For this role of the framework.
    #[must_use]
    pub fn role(mut self, role: &Role) -> Self {
        self.0.role = role.to_string();
        self
    }

    /// Each task also needs this many ports, whichever they are.
    #[must_use]
    pub fn any_ports(mut self, count: u16) -> Self {
        self.0.ports.extend((0..count).map(|_| 0));
        self
    }

    /// With the priority of this class. Give its tasks the same with [`set_priority_class`].
    #[must_use]
    pub fn priority_class(mut self, name: &str) -> Self {
        name.clone_into(&mut self.0.priority_class);
        self
    }

    /// Each task has this `max_completion_time`, so it may use what is held for a gang until then.
    #[must_use]
    pub fn duration(mut self, duration: Duration) -> Self {
        self.1.duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        self
    }

    /// All tasks are offered at once, each in an offer of its own. Gangs take turns in the order of `since`. With `same`, all
    /// agents have one value of that attribute.
    #[must_use]
    pub fn gang(mut self, since: SystemTime, same: Option<&str>) -> Self {
        let ticket = since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        let (ticket, same) =
            (u64::try_from(ticket).unwrap_or(u64::MAX), same.unwrap_or_default().to_owned());
        self.1.gang = Some(extension::Gang { ticket, same });
        self
    }

    /// Only these agents qualify.
    #[must_use]
    pub fn only_on<'a>(mut self, agents: impl IntoIterator<Item = &'a AgentId>) -> Self {
        self.0.agents = agents.into_iter().map(ToString::to_string).collect();
        self.0.only_agents = true;
        self
    }
}

impl From<Demand> for extension::Demand {
    fn from(demand: Demand) -> Self {
        demand.0
    }
}

/// Gives a task the priority of a class: only demand with a higher one can preempt it.
pub fn set_priority_class(task: &mut v1::TaskInfo, name: &str) {
    let labels = &mut task.labels.get_or_insert_default().labels;
    labels.retain(|label| label.key() != CLASS_LABEL);
    labels.push(v1::Label { key: Some(CLASS_LABEL.to_owned()), value: Some(name.to_owned()) });
}

/// A scheduler's demands, and which of them the master doesn't have yet.
#[derive(Debug, Default)]
pub(crate) struct Demands {
    all: BTreeMap<String, Demand>,
    unsent: BTreeSet<String>,
}

impl Demands {
    pub(crate) fn set(&mut self, demand: Demand) {
        self.unsent.insert(demand.0.id.clone());
        self.all.insert(demand.0.id.clone(), demand);
    }

    /// Call this after each subscription: the master has forgotten everything.
    pub(crate) fn repeat(&mut self) {
        self.unsent.extend(self.all.keys().cloned());
    }

    /// Sends each in a call of its own, so that an invalid one doesn't take others with it.
    pub(crate) fn send(&mut self, calls: &Calls) -> Result<(), SendError> {
        while let Some(id) = self.unsent.first() {
            let demands = Vec::from_iter(self.all.get(id).map(|it| it.0.clone()));
            let terms = self
                .all
                .get(id)
                .filter(|it| it.1 != Terms::default())
                .map(|it| (id.clone(), it.1.clone()));
            let is_withdrawn = demands.iter().all(|demand| demand.count == 0);
            let report = DemandReport { demands, ..DemandReport::default() };
            calls.send_extension(extension::demand_call(report, terms.into_iter().collect()))?;
            if is_withdrawn {
                self.all.remove(id);
            }
            self.unsent.pop_first();
        }
        Ok(())
    }
}
