//! Reads all parts of the cluster, applies the rules, and decides who may see which problem.

use futures_util::FutureExt as _;
use meros_api::apps::Status;
use meros_api::images::Copies;
use meros_api::networks::Networks;
use meros_master_core::Snapshot;
use meros_master_routing::Routing;
use meros_master_term::viewer::Viewer;
use meros_objects::kinds::namespace::of_name;
use meros_objects::problem::{Problem, ProblemKind};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use serde::Deserialize as _;
use tokio::runtime::Handle;

use super::objects::OfObjects;
use super::task_groups::OfGroup;
use super::workloads::Job;
use super::{frameworks, hosts, images, objects, task_groups, workloads};
use crate::api::host_signs::Signs;
use crate::api::remote::Remote;
use crate::api::{Api, networks};
use crate::paths::Route;

/// What is the same for all callers.
pub(in crate::api) struct Survey<'a> {
    api: &'a Api,
    snapshot: &'a Snapshot,
    remote: &'a Remote,
    networks: Networks,
    copies: Copies,
    pub(in crate::api) signs: Signs,
    pub(in crate::api) gaps: Vec<Gap>,
    of_agents: Vec<Problem>,
    of_groups: Vec<OfGroup<'a>>,
    /// The problems of apps, pods and jobs, each with its role.
    of_workloads: Vec<(String, Problem)>,
    of_objects: OfObjects,
}

/// A part of the cluster that couldn't be read.
pub(in crate::api) struct Gap {
    /// A plural for people, such as `apps`.
    pub(in crate::api) what: &'static str,
    pub(in crate::api) why: String,
    /// The kinds of problems that the list may lack.
    pub(super) kinds: &'static [ProblemKind],
}

impl<'a> Survey<'a> {
    /// Blocks.
    pub(in crate::api) fn new(
        api: &'a Api,
        snapshot: &'a Snapshot,
        remote: &'a Remote,
        runtime: &Handle,
    ) -> Self {
        let (signs, networks, copies, (of_groups, gap_in_groups)) = runtime.block_on(async {
            tokio::join!(
                Signs::read(api, snapshot),
                networks::summary(api),
                api.blobs.copies(|_| true),
                task_groups::read(api, snapshot)
            )
        });
        let of_objects = api.objects.read(|it| OfObjects::new(&it.table, snapshot.taken));
        let exists = |name| {
            frameworks::named(snapshot, name).next().is_some() || of_objects.has_token_of(name)
        };
        let unread = frameworks::unread(remote).filter(|(name, _)| exists(name));
        let gaps = unread.map(|(_, gap)| gap).chain(gap_in_groups).chain(gap_in_routes(api));
        let networks = networks.unwrap_or_default();
        Self {
            api,
            snapshot,
            remote,
            gaps: gaps.collect(),
            of_agents: hosts::of_agents(api, snapshot, &signs, &networks),
            of_groups,
            of_workloads: of_workloads(remote),
            of_objects,
            networks,
            copies,
            signs,
        }
    }

    /// Whether Marathon or the batch framework exists, but hasn't answered.
    pub(in crate::api) fn lacks_workloads(&self) -> bool {
        let mut kinds = self.gaps.iter().flat_map(|gap| gap.kinds);
        kinds.any(|kind| matches!(kind, ProblemKind::App | ProblemKind::Job))
    }

    /// Causes come before their victims.
    pub(in crate::api) fn seen_by(&self, caller: &Caller) -> Vec<Problem> {
        self.seen_in(caller, None)
    }

    /// The same without the workloads of other namespaces than `namespace`. The rest may concern any namespace.
    pub(super) fn seen_in(&self, caller: &Caller, namespace: Option<&str>) -> Vec<Problem> {
        let (api, guard) = (self.api, &self.api.guard);
        let mut all = api.objects.read(|it| objects::of_cluster(&it.table));
        all.extend(self.of_servers(caller));
        let sees_images = |namespace: &str| api.blobs.check(caller, Action::ViewObject, namespace);
        all.extend(images::of_copies(&self.copies, |namespace| sees_images(namespace).is_ok()));
        let of_usage = api.usage.problems(guard, caller).into_iter();
        all.extend(
            of_usage.map(|it| Problem::new(ProblemKind::Usage, &it.name, &it.state, it.detail)),
        );
        all.extend_from_slice(&self.of_agents);
        all.extend(self.of_frameworks(caller));
        all.extend(self.of_tasks(caller, namespace));
        all.extend(self.of_objects.seen_by(guard, caller).cloned());
        all.extend(self.of_routes(caller));
        all
    }

    fn of_servers(&self, caller: &Caller) -> Vec<Problem> {
        let may_read = |route: Route| {
            self.api.guard.permits(caller, Action::GetEndpoint, Object::Path(route.path()))
        };
        let mut all =
            if may_read(Route::Masters) { hosts::of_masters(self.api) } else { Vec::new() };
        if may_read(Route::Hosts) {
            let troubles = self.signs.troubles(self.snapshot).into_iter();
            all.extend(
                troubles.map(|it| Problem::new(ProblemKind::Host, &it.name, &it.state, it.detail)),
            );
        }
        all
    }

    fn of_frameworks(&self, caller: &Caller) -> Vec<Problem> {
        let viewer = Viewer::new(caller, &self.api.guard);
        let mut all = frameworks::of_unread(self.snapshot, self.remote);
        let absent = self.snapshot.frameworks.iter().filter(|framework| !framework.connected);
        for framework in absent.filter(|it| viewer.sees_framework(&it.id, &it.spec)) {
            all.push(frameworks::of_disconnected(framework));
            let tokens = self.of_objects.system_tokens(&self.api.guard, caller);
            all.extend(frameworks::of_missing_token(&framework.spec.name, &tokens));
        }
        if !viewer.is_confined() {
            all.extend(self.remote.plugins.iter().filter_map(workloads::of_plugin));
        }
        all
    }

    /// The problems of groups of tasks, apps, pods and jobs.
    fn of_tasks(&self, caller: &Caller, namespace: Option<&str>) -> Vec<Problem> {
        let (guard, viewer) = (&self.api.guard, Viewer::new(caller, &self.api.guard));
        let groups = self.of_groups.iter().filter(|OfGroup { framework, role, .. }| {
            viewer.sees_framework(&framework.id, &framework.spec)
                && viewer.knows_role(role.as_str())
        });
        // The frameworks have filtered for the caller of a request, but alerts ask them once for all namespaces.
        let workloads = self.of_workloads.iter().filter(|(_, problem)| {
            !viewer.is_confined()
                || guard.permits(caller, Action::ViewRunSpec, Object::Path(&problem.name))
        });
        let all = groups
            .map(|group| (group.role.as_str(), &group.problem))
            .chain(workloads.map(|(role, problem)| (role.as_str(), problem)));
        let is_selected = |role: &str| {
            namespace.is_none_or(|namespace| {
                self.api.objects.read(|it| it.table.namespace_of_role(role)) == namespace
            })
        };
        all.filter(|(role, _)| is_selected(role)).map(|(_, problem)| problem.clone()).collect()
    }

    fn of_routes(&self, caller: &Caller) -> Vec<Problem> {
        let view = self.api.gateways.view(&self.api.guard, caller, None).unwrap_or_default();
        let exposed =
            view.gateways.iter().filter_map(|it| hosts::of_missing_tunnel(it, &self.networks));
        let others = view.attention.into_iter().filter_map(|it| {
            Some(Problem::new(ProblemKind::named(&it.kind)?, &it.name, &it.state, it.detail))
        });
        exposed.chain(others).collect()
    }
}

fn of_workloads(remote: &Remote) -> Vec<(String, Problem)> {
    let of_apps = remote.apps.iter().filter_map(|app| {
        let app = Status::deserialize(app).ok()?;
        let problem = workloads::of_app(&app)?;
        Some((app.role.unwrap_or_default(), problem))
    });
    let of_jobs = remote.jobs.iter().filter_map(|job| {
        let problem = workloads::of_job(&Job::deserialize(job).ok()?)?;
        Some((of_name(&problem.name).to_owned(), problem))
    });
    of_apps.chain(of_jobs).collect()
}

fn gap_in_routes(api: &Api) -> Option<Gap> {
    let is_read = api.gateways.until(Routing::is_complete).now_or_never().is_some();
    (!is_read).then(|| Gap {
        what: "routes",
        why: "the leader hasn't read them yet".to_owned(),
        kinds: &[ProblemKind::Certificate, ProblemKind::Gateway, ProblemKind::Route],
    })
}
