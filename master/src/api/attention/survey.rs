//! The problems of all parts of the cluster, and who may see which.

use std::collections::BTreeMap;

use meros_api::networks::Networks;
use meros_master_core::Snapshot;
use meros_master_term::viewer::Viewer;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_web::attention::{self, Problem};
use tokio::runtime::Handle;

use super::objects::OfObjects;
use crate::api::host_signs::Signs;
use crate::api::remote::Remote;
use crate::api::{Api, agent_states, masters, networks};
use crate::paths::Route;

/// A problem, and where to look for more.
#[derive(Clone)]
pub(in crate::api) struct Finding {
    pub(in crate::api) problem: Problem,
    /// The path of a page.
    pub(in crate::api) page: &'static str,
    /// That of its subject, unless the name is.
    pub(in crate::api) id: Option<String>,
}

/// What is the same for all callers.
pub(in crate::api) struct Survey<'a> {
    api: &'a Api,
    snapshot: &'a Snapshot,
    networks: Networks,
    pub(in crate::api) signs: Signs,
    of_hosts: Vec<Finding>,
    of_agents: Vec<Finding>,
    of_plugins: Vec<Finding>,
    of_workloads: Vec<Finding>,
    of_objects: OfObjects,
}

impl Finding {
    pub(super) fn on(page: &'static str) -> impl Fn(Problem) -> Self {
        move |problem| Self { problem, page, id: None }
    }

    pub(super) fn of(page: &'static str, id: &str) -> impl Fn(Problem) -> Self {
        move |problem| Self { problem, page, id: Some(id.to_owned()) }
    }
}

impl<'a> Survey<'a> {
    /// Blocks.
    pub(in crate::api) fn new(
        api: &'a Api,
        snapshot: &'a Snapshot,
        remote: &Remote,
        runtime: &Handle,
    ) -> Self {
        let (signs, networks) = runtime
            .block_on(async { tokio::join!(Signs::read(api, snapshot), networks::summary(api)) });
        let all = api
            .masters
            .members()
            .map(|it| masters::view(it, &api.store.node().membership().borrow()));
        let all = all.unwrap_or_default().masters;
        let of_masters = all.iter().filter_map(|it| attention::of_master(&it.address, it.active));
        let troubles = signs.troubles(snapshot).into_iter();
        let of_hosts =
            troubles.map(|it| attention::problem("host", &it.name, &it.state, it.detail));
        let of_apps = remote.apps.iter().filter_map(attention::of_app);
        let of_jobs = remote.jobs.iter().filter_map(|job| attention::of_job(job, minute));
        let of_plugins = remote.plugins.iter().filter_map(attention::of_plugin);
        let networks = networks.unwrap_or_default();
        Self {
            api,
            snapshot,
            of_hosts: of_masters
                .map(Finding::on("/ui/masters"))
                .chain(of_hosts.map(Finding::on("/ui/agents")))
                .collect(),
            of_agents: of_agents(api, snapshot, &signs, &networks),
            of_plugins: of_plugins.map(Finding::on("/ui/frameworks")).collect(),
            of_workloads: of_apps
                .map(Finding::on("/ui/app"))
                .chain(of_jobs.map(Finding::on("/ui/job")))
                .collect(),
            of_objects: api.objects.read(|it| OfObjects::new(&it.table, snapshot.taken)),
            networks,
            signs,
        }
    }

    /// Causes come before their victims.
    pub(in crate::api) fn seen_by(&self, caller: &Caller) -> Vec<Finding> {
        let (guard, mut all) = (&self.api.guard, self.of_cluster());
        if guard.permits(caller, Action::GetEndpoint, Object::Path(Route::Masters.path())) {
            all.extend_from_slice(&self.of_hosts);
        }
        let of_usage = self.api.usage.problems(guard, caller).into_iter();
        let of_usage =
            of_usage.map(|it| attention::problem("usage", &it.name, &it.state, it.detail));
        all.extend(of_usage.map(Finding::on("/ui/agents")));
        all.extend_from_slice(&self.of_agents);
        all.extend(self.of_frameworks(caller));
        // The frameworks have filtered for the caller of a page, but alerts ask them once for all namespaces.
        let is_confined = guard.is_confined(caller);
        let sees = |it: &&Finding| {
            !is_confined
                || guard.permits(caller, Action::ViewRunSpec, Object::Path(&it.problem.name))
        };
        all.extend(self.of_plugins.iter().filter(|_| !is_confined).cloned());
        all.extend(self.of_workloads.iter().filter(sees).cloned());
        all.extend(self.of_objects.seen_by(guard, caller).cloned());
        all.extend(self.of_routes(caller));
        all
    }

    fn of_cluster(&self) -> Vec<Finding> {
        let problems = self.api.objects.read(|it| {
            let version = it.table.get(&VersionOfCluster::key());
            [
                it.table.pause_notice().map(attention::of_pause),
                version.and_then(|it| attention::of_upgrade(&it.status)),
            ]
        });
        problems.into_iter().flatten().map(Finding::on("/ui/masters")).collect()
    }

    fn of_frameworks(&self, caller: &Caller) -> Vec<Finding> {
        let (viewer, mut all) = (Viewer::new(caller, &self.api.guard), Vec::new());
        let absent = self.snapshot.frameworks.iter().filter(|it| !it.connected);
        for framework in absent.filter(|it| viewer.sees_framework(&it.id, &it.spec)) {
            let (id, name) = (framework.id.as_str(), &framework.spec.name);
            all.extend(
                attention::of_framework(id, name, false).map(Finding::of("/ui/framework", id)),
            );
            let tokens = self.of_objects.system_tokens(&self.api.guard, caller);
            all.extend(attention::of_missing_token(name, &tokens).map(Finding::on("/ui/tokens")));
        }
        all
    }

    fn of_routes(&self, caller: &Caller) -> Vec<Finding> {
        let view = self.api.gateways.view(&self.api.guard, caller, None).unwrap_or_default();
        let exposed =
            view.gateways.iter().filter_map(|it| attention::of_missing_tunnel(it, &self.networks));
        let others = view.attention.into_iter().filter_map(|it| {
            Some(attention::problem(it.known_kind()?, &it.name, &it.state, it.detail))
        });
        exposed.chain(others).map(Finding::on("/ui/routes")).collect()
    }
}

fn of_agents(api: &Api, snapshot: &Snapshot, signs: &Signs, networks: &Networks) -> Vec<Finding> {
    let (mut agents, mut all) = (BTreeMap::new(), Vec::new());
    for agent in agent_states::all(snapshot) {
        let id = agent.id.as_str();
        let is_silent =
            agent.state == "active" && signs.reports.get(id).is_some_and(|it| it.is_suspect);
        let state = if is_silent { "silent" } else { agent.state };
        let recorded = || {
            api.masters
                .read_state(|it| Some(it.state().location(agent.id)?.hostname.clone()))
                .ok()?
        };
        let hostname = agent
            .registered
            .map(|it| it.spec.hostname.to_string())
            .or_else(recorded)
            .unwrap_or_default();
        all.extend(attention::of_agent(id, &hostname, state).map(Finding::of("/ui/agent", id)));
        agents.insert(id, (hostname, state.to_owned()));
    }
    let of_networks = attention::of_networks(networks, &agents).into_iter();
    all.extend(of_networks.map(|(id, problem)| Finding::of("/ui/agent", id)(problem)));
    all
}

/// `2014-03-01 23:12 UTC`
fn minute(time: &str) -> String {
    format!("{:.16} UTC", time.replace('T', " "))
}
