//! Framework objects, and `/frameworks`.

use std::sync::Arc;

use meros_master_core::{FrameworkView, Offer, Snapshot, Task};
use meros_master_term::convert;
use meros_master_term::viewer::Viewer;
use meros_proto::v1;
use serde::Serialize;
use serde::ser::Serializer;

use crate::api::legacy::resources::ResourceSums;
use crate::api::legacy::sequence::Sequence;
use crate::api::legacy::tasks::{self, ExecutorObject, TaskObject};

/// A framework with its tasks. Serialized without an intermediate copy.
pub(super) struct FrameworkObject<'a> {
    framework: &'a FrameworkView,
    viewer: &'a Viewer<'a>,
    has_tasks: bool,
}

/// The fields that `/state-summary` shows, too.
#[derive(Serialize)]
pub(super) struct FrameworkSummary<'a> {
    id: &'a str,
    name: &'a str,
    used_resources: ResourceSums<'a>,
    offered_resources: ResourceSums<'a>,
    capabilities: Vec<&'static str>,
    hostname: String,
    webui_url: String,
    active: bool,
    connected: bool,
    recovered: bool,
}

#[derive(Serialize)]
struct Fields<'a, L, U, C, O> {
    #[serde(flatten)]
    brief: FrameworkSummary<'a>,
    resources: ResourceSums<'a>,
    user: &'a str,
    failover_timeout: f64,
    checkpoint: bool,
    registered_time: f64,
    unregistered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<Vec<&'a str>>,
    tasks: L,
    unreachable_tasks: U,
    completed_tasks: C,
    offers: O,
    executors: Vec<ExecutorObject>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    labels: Vec<v1::Label>,
    offer_constraints: v1::scheduler::OfferConstraints,
}

impl<'a> FrameworkSummary<'a> {
    pub(super) fn of(framework: &'a FrameworkView) -> Self {
        Self::new(framework, &convert::kept(&framework.spec.raw))
    }

    fn new(framework: &'a FrameworkView, info: &v1::FrameworkInfo) -> Self {
        Self {
            id: framework.id.as_str(),
            name: &framework.spec.name,
            used_resources: ResourceSums(&framework.used),
            offered_resources: ResourceSums(&framework.offered),
            capabilities: info.capabilities.iter().map(|one| one.r#type().as_str_name()).collect(),
            hostname: info.hostname().to_owned(),
            webui_url: info.webui_url().to_owned(),
            active: framework.active,
            connected: framework.connected,
            recovered: framework.recovered,
        }
    }
}

impl Serialize for FrameworkObject<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (framework, spec) = (self.framework, &self.framework.spec);
        let mut info: v1::FrameworkInfo = convert::kept(&spec.raw);
        let labels = tasks::labels(info.labels.take());
        let multi_role = spec.capabilities.multi_role;
        let held = framework.used.clone() + &framework.offered;
        Fields {
            brief: FrameworkSummary::new(framework, &info),
            resources: ResourceSums(&held),
            user: &spec.user,
            failover_timeout: spec.failover_timeout.as_secs_f64(),
            checkpoint: spec.checkpoint,
            registered_time: framework.registered.as_secs_f64(),
            unregistered_time: framework.unregistered.map_or(0.0, |time| time.as_secs_f64()),
            reregistered_time: framework.reregistered.map(|time| time.as_secs_f64()),
            principal: spec.principal.as_deref(),
            role: spec.roles.first().filter(|_| !multi_role).map(|role| role.as_str()),
            roles: multi_role.then(|| {
                spec.roles
                    .iter()
                    .map(|role| role.as_str())
                    .filter(|it| self.viewer.knows_role(it))
                    .collect()
            }),
            tasks: self.list(framework.tasks.iter()),
            unreachable_tasks: self.list(framework.unreachable_tasks.values()),
            completed_tasks: self.list(framework.completed_tasks.iter()),
            offers: Sequence(
                framework
                    .offers
                    .iter()
                    .filter(|it| self.viewer.knows_role(it.role.as_str()))
                    .map(|offer| OfferObject::new(offer)),
            ),
            executors: if self.has_tasks {
                tasks::executors(framework, self.viewer)
            } else {
                Vec::new()
            },
            labels,
            offer_constraints: self.viewer.constraints(spec),
        }
        .serialize(serializer)
    }
}

impl<'a> FrameworkObject<'a> {
    fn list<T>(&self, tasks: T) -> impl Serialize + use<'a, T>
    where
        T: Iterator<Item = &'a Arc<Task>> + Clone,
    {
        let (viewer, framework) = (self.viewer, self.framework);
        let seen = tasks.map(Arc::as_ref).take(if self.has_tasks { usize::MAX } else { 0 });
        let seen = seen.filter(move |task| viewer.sees_task(&framework.spec, task));
        Sequence(seen.map(TaskObject))
    }
}

#[derive(Serialize)]
struct OfferObject<'a> {
    id: &'a str,
    framework_id: &'a str,
    allocation_info: AllocationObject<'a>,
    slave_id: &'a str,
    resources: ResourceSums<'a>,
}

#[derive(Serialize)]
struct AllocationObject<'a> {
    role: &'a str,
}

impl<'a> OfferObject<'a> {
    fn new(offer: &'a Offer) -> Self {
        Self {
            id: offer.id.as_str(),
            framework_id: offer.framework.as_str(),
            allocation_info: AllocationObject { role: offer.role.as_str() },
            slave_id: offer.agent.as_str(),
            resources: ResourceSums(&offer.resources),
        }
    }
}

pub(super) fn seen<'a>(
    frameworks: impl Iterator<Item = &'a FrameworkView> + Clone,
    viewer: &'a Viewer<'a>,
) -> impl Iterator<Item = FrameworkObject<'a>> + Clone {
    frameworks
        .filter(|framework| viewer.sees_framework(&framework.id, &framework.spec))
        .map(|framework| FrameworkObject { framework, viewer, has_tasks: true })
}

pub(super) struct Frameworks<'a> {
    snapshot: &'a Snapshot,
    viewer: &'a Viewer<'a>,
    only: Option<&'a str>,
    has_tasks: bool,
}

impl<'a> Frameworks<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        viewer: &'a Viewer<'a>,
        only: Option<&'a str>,
        has_tasks: bool,
    ) -> Self {
        Self { snapshot, viewer, only, has_tasks }
    }
}

impl Serialize for Frameworks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Body<L, C> {
            frameworks: L,
            completed_frameworks: C,
            /// Always empty, as in Mesos since 1.2.
            unregistered_frameworks: [(); 0],
        }
        let wanted =
            |framework: &&FrameworkView| self.only.is_none_or(|only| only == framework.id.as_str());
        let live = self.snapshot.frameworks.iter().filter(wanted);
        let completed = self.snapshot.completed_frameworks.iter().map(Arc::as_ref).filter(wanted);
        let shown = |it| FrameworkObject { has_tasks: self.has_tasks, ..it };
        Body {
            frameworks: Sequence(seen(live, self.viewer).map(shown)),
            completed_frameworks: Sequence(seen(completed, self.viewer).map(shown)),
            unregistered_frameworks: [],
        }
        .serialize(serializer)
    }
}
