//! An offer while it is being used, and the launch of an instance on it.

use std::sync::Arc;
use std::time::Duration;

use meros_placement::{Agent, Neighbours, Rules, TakenResources};
use meros_proto::labels::ENV_PREFIX;
use meros_proto::resources::Resources;
use meros_proto::time::Now;
use meros_proto::v1;
use meros_proto::v1::offer::{Operation, operation};

use super::explain::{NoMatch, UnusedOffer};
use super::{Maintenance, Offer};
use crate::apps::RunSpec;
use crate::connection::Change;
use crate::instances::{Condition, ContainerTask, Instance, Task};
use crate::output::Call;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::tasks;
use crate::timers::Timer;
use crate::volumes::host_databases;

pub(crate) struct OpenOffer {
    pub(crate) offer: Arc<Offer>,
    /// What of it is left.
    pub(crate) free: Resources,
    /// The last change of an app with which the same offer was compared. `None`: it is new.
    pub(super) compared: Option<Change>,
    /// All but the launches of single tasks.
    pub(crate) operations: Vec<Operation>,
    /// The apps that have a reservation in it, and can't use that for a reason that is noted.
    pub(crate) explained: Vec<PathId>,
    launches: Vec<v1::TaskInfo>,
}

impl OpenOffer {
    pub(super) fn of(compared: Option<Change>, offer: Offer) -> Self {
        Self {
            compared,
            free: offer.resources.clone(),
            offer: Arc::new(offer),
            operations: Vec::new(),
            explained: Vec::new(),
            launches: Vec::new(),
        }
    }

    pub(super) fn uses(&self) -> usize {
        self.launches.len() + self.operations.len()
    }

    pub(super) fn into_call(self, refuse: Option<Duration>) -> Call {
        let (offer, Self { mut operations, launches, .. }) = (self.offer.id.clone(), self);
        if operations.is_empty() {
            return Call::Accept {
                offer,
                launches: launches.into_iter().map(Arc::new).collect(),
                refuse,
            };
        }
        if !launches.is_empty() {
            operations.push(Operation {
                r#type: Some(operation::Type::Launch.into()),
                launch: Some(operation::Launch { task_infos: launches }),
                ..Operation::default()
            });
        }
        Call::Operate { offer, operations, refuse }
    }
}

impl Marathon {
    /// Whether the limits on launches allow another one.
    pub(crate) fn may_use(&self, open: &OpenOffer) -> bool {
        self.queue.has_token() && open.uses() < self.config.max_instances_per_offer
    }

    /// What speaks against the agent of an offer, even if the app's resources are free there.
    pub(crate) fn objections(
        &self,
        now: Now,
        OpenOffer { offer, free, .. }: &OpenOffer,
        spec: &RunSpec,
        rules: &Rules,
        neighbours: &Neighbours,
    ) -> Vec<NoMatch> {
        let is_excluded = rules.excludes(&offer.agent, self.connection.region())
            || rules.outage(&offer.agent).is_some()
            || rules.broken(&offer.agent, neighbours).is_some();
        let is_scarce = super::gpus::is_kept(self, &offer.agent.id, free, spec);
        let all = [
            (is_excluded, NoMatch::UnfulfilledConstraint),
            (self.is_in_maintenance(now, offer), NoMatch::AgentMaintenance),
            (is_scarce, NoMatch::DeclinedScarceResources),
        ];
        all.into_iter().filter_map(|(applies, reason)| applies.then_some(reason)).collect()
    }

    /// Whether an agent meets an app's constraints, wherever the other instances are.
    pub(crate) fn qualifies(&self, agent: &Agent, rules: &Rules) -> bool {
        !rules.excludes(agent, self.connection.region())
            && rules.broken(agent, &rules.neighbours(std::iter::empty())).is_none()
    }

    pub(crate) fn is_in_maintenance(&self, now: Now, offer: &Offer) -> bool {
        self.config.maintenance_mode
            && offer
                .maintenance
                .is_some_and(|window: Maintenance| window.is_on(now.wall, self.config.draining))
    }

    pub(crate) fn note_unused(
        &mut self,
        now: Now,
        open: &OpenOffer,
        spec: &RunSpec,
        reasons: Vec<NoMatch>,
    ) {
        self.queue.stats_mut(&spec.id, now.wall).not_used(UnusedOffer {
            offer: Arc::clone(&open.offer),
            reasons,
            at: now.wall,
        });
    }

    /// Gives an instance its next task, on record before it is accepted.
    pub(crate) fn launch(
        &mut self,
        now: Now,
        mut instance: Instance,
        open: &mut OpenOffer,
        taken: TakenResources,
        out: &mut Out,
    ) {
        instance.incarnation += 1;
        instance.since = now.wall;
        // Its reservation may have led it to a new agent on its host, which has the files too.
        let is_tied = instance.has_state();
        instance.image_home.take_if(|it| !is_tied && it.agent != open.offer.agent.id);
        let Instance { id, spec, incarnation, .. } = &instance;
        let agent = self.instances.shared(&open.offer.agent);
        let mut task = Task::new(id.task(*incarnation), agent, taken.ports, now.wall);
        task.containers.extend(spec.containers().iter().map(|it| ContainerTask {
            id: id.container_task(&it.name, *incarnation),
            condition: Condition::Provisioned,
            since: now.wall,
            healthy: None,
            message: String::new(),
        }));
        let expanded = tasks::templates::expanded(&instance, &task);
        let launch = tasks::Launch {
            spec: &expanded,
            task: &task,
            number: instance.number(),
            resources: &taken.resources,
            env_prefix: spec.labels.get(ENV_PREFIX).unwrap_or(&self.config.env_prefix),
            bridge_name: &self.config.bridge_name,
            enforces_role: self.root.enforces_role(id.app()),
            is_in_namespace: self.footprints.top_of(id.app()).is_some(),
            reports_readiness: spec.reports_readiness(),
            priority_class: spec.priority_class(),
            secrets: &spec.secrets,
            link_variables: &tasks::services::link_variables(
                spec,
                &self.root,
                &self.config.framework_name,
            ),
        };
        let add_labels = |info: &mut v1::TaskInfo| {
            instance.label_image_volumes(info);
            host_databases::label(self, &instance, &expanded, info);
        };
        if spec.pod.is_some() {
            let mut operation =
                tasks::pod::launch_group(&launch, (id, *incarnation), self.framework());
            let group = operation.launch_group.iter_mut().flat_map(|it| &mut it.task_group);
            group.flat_map(|it| &mut it.tasks).for_each(add_labels);
            open.operations.push(operation);
        } else {
            let mut info = tasks::task_info(&launch);
            add_labels(&mut info);
            open.launches.push(info);
        }
        drop(expanded);
        open.free -= &taken.resources;
        instance.task = Some(task);
        let instance = Arc::new(instance);
        self.pin_volumes(&instance);
        self.store(now, &instance, out);
        self.watch_launch(now, &instance);
        self.launch_went_on(now, &instance.spec);
        self.connection.demand.note_launch(&open.offer.role);
        self.demand.note_progress(instance.id.app());
        self.queue.take_token();
        self.timers.set_once(Timer::RefillTokens, now.mono + self.config.launch_token_refresh);
    }
}
