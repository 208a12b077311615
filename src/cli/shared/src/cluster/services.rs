//! The virtual addresses, published ports and service ports, with their tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_api::services::{self, Backend, Balancer, Service};
use tokio::time::{Instant, sleep};

use super::tasks::{app_of, in_task_id};
use crate::client::api::Api;
use crate::failure::Failure;

/// The most agents that a line names for one cause.
const NAMED_MAX: usize = 5;
/// Agents report each second.
const REPORT_WAIT: Duration = Duration::from_secs(3);

/// The master's answer to `/services`.
pub struct Services(pub services::Services);

impl Services {
    pub async fn read(master: &Api) -> Result<Self, Failure> {
        master.get("/services").await.map(Self)
    }

    /// Those that lead to an app or pod.
    pub async fn of_app(master: &Api, app: &str) -> Result<Self, Failure> {
        master.get(&format!("/services?task_prefix={}.instance-", in_task_id(app))).await.map(Self)
    }

    /// All, after a short wait for the reports of agents that have just registered.
    pub async fn read_complete(master: &Api) -> Result<Self, Failure> {
        let until = Instant::now() + REPORT_WAIT;
        loop {
            let services = Self::read(master).await?;
            if services.is_complete() || Instant::now() > until {
                return Ok(services);
            }
            sleep(REPORT_WAIT / 15).await;
        }
    }

    /// Whether what the reporting agents say can be taken for all.
    pub fn is_complete(&self) -> bool {
        self.0.awaited_agents == 0
    }

    /// The ids of the agents whose heartbeats have stopped. None for a caller who may not read them.
    pub(crate) async fn silent_agents(master: &Api) -> Vec<String> {
        let answer = master.get::<services::Services>("/services?only=agents").await;
        answer.unwrap_or_default().silent_agents
    }

    pub fn all(&self) -> impl Iterator<Item = &Service> {
        self.0.services.iter()
    }

    /// The first of the agents that have a load balancer.
    pub fn balancers(&self) -> impl Iterator<Item = &Balancer> {
        self.0.balancers.iter()
    }

    pub fn is_open_nowhere(&self, service: &Service) -> bool {
        self.is_complete() && service.failed_agents != 0 && self.open_on(service) == Some(0)
    }

    /// What is wrong with the ports and virtual addresses of an app or pod.
    pub fn problems_of(&self, app: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for service in self.all().filter(|service| leads_to(service, app)) {
            lines.extend(problem(service));
            let suspect = service.backends.iter().filter(|it| is_of(it, app) && it.suspect);
            let suspect =
                list(suspect.filter_map(|backend| backend.address.as_deref()).take(NAMED_MAX));
            if !suspect.is_empty() {
                lines.push(format!("{} avoids {suspect}: the agent is silent", address(service)));
            }
            let others = service.backends.iter().filter(|it| !is_of(it, app));
            let others = owners(others);
            if !others.is_empty() {
                lines.push(format!("{} also leads to tasks of {others}", address(service)));
            }
        }
        lines
    }

    pub fn open_on(&self, service: &Service) -> Option<usize> {
        let balancing = self.0.balancing_agents?;
        let wanted = limited_to(service).map_or(balancing, |it| balancing.min(it.len()));
        Some(wanted.saturating_sub(service.failed_agents))
    }
}

/// The ids of the agents that open a port with the mode `local`; `None` if all agents open it.
pub fn limited_to(service: &Service) -> Option<BTreeSet<&str>> {
    let is_local = service.backends.iter().map(|it| it.local).min()?;
    let usable = service.backends.iter().filter(|it| it.ready && it.weight != 0);
    is_local.then(|| usable.map(|it| it.agent_id.as_str()).collect())
}

/// Whether tasks of an app or pod are behind a service.
pub fn leads_to(service: &Service, app: &str) -> bool {
    service.backends.iter().any(|backend| is_of(backend, app))
}

/// Names the agents that couldn't open a service, and why.
pub fn problem(service: &Service) -> Option<String> {
    let mut agents = BTreeMap::<&str, Vec<&str>>::new();
    for failure in &service.failures {
        let host = failure.agent.rsplit_once(':').map_or("", |(host, _)| host);
        agents.entry(failure.cause.as_str()).or_default().push(host);
    }
    let named: usize = agents.values().map(|hosts| hosts.len().min(NAMED_MAX)).sum();
    let causes = agents
        .iter()
        .map(|(cause, hosts)| format!("{}: {cause}", list(hosts.iter().copied().take(NAMED_MAX))));
    let mut line =
        format!("{} isn't open on {}", address(service), Vec::from_iter(causes).join("; on "));
    match service.failed_agents.saturating_sub(named) {
        0 => {}
        more => line += &format!("; nor on {more} more"),
    }
    (named > 0).then_some(line)
}

pub fn address(service: &Service) -> String {
    format!("{}:{}/{}", service.host, service.port, service.protocol)
}

/// The ids of the apps and pods that backends belong to; the names of other tasks.
pub fn owners<'a>(backends: impl Iterator<Item = &'a Backend>) -> String {
    let owner = |it: &Backend| app_of(it.task_id.as_str()).unwrap_or(it.name.clone());
    list(Vec::from_iter(backends.map(owner)).iter().map(String::as_str))
}

fn is_of(backend: &Backend, app: &str) -> bool {
    let rest = backend.task_id.strip_prefix(&in_task_id(app));
    rest.is_some_and(|rest| rest.starts_with(".instance-"))
}

pub fn list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(BTreeSet::from_iter(items)).join(",")
}
