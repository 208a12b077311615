//! `GET /services` lists the frontends of the load balancers with their tasks. Mesos has no
//! equivalent.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use meros_api::services::{Backend, Balancer, FailedAgent, Service, Services};
use meros_master_services::EndpointViewer;
use meros_master_term::jsonp::json;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::request::{Request, is_read};
use meros_master_term::respond::{self, Rejection};
use meros_proto::services::Filter;
use meros_proto::services::endpoint::Readiness;
use meros_services::Entry;
use meros_services::liveness::Report;
use meros_services::routes::{self, Frontend};
use warp::reply::Response;

use crate::api::Api;

/// The most agents that a list in the answer names.
const NAMED_MAX: usize = 100;

pub(crate) async fn answer(api: &Api, request: Request) -> Response {
    if !is_read(&request.method) {
        return Rejection::method("GET", &request.method).into_response();
    }
    let viewer = EndpointViewer { caller: request.caller.clone(), guard: api.guard.clone() };
    let entries = match request.query.get("only") {
        Some("agents") => Some(Vec::new()),
        _ => api.endpoints.list().await,
    };
    let rendered = match entries {
        Some(entries) => {
            // In this order, an agent whose report arrives in between is in both.
            let awaited = api.endpoints.awaited_reports().await;
            let reports = api.endpoints.reports().await;
            let prefix = request.query.filled("task_prefix").unwrap_or_default().to_owned();
            let text = move || {
                serde_json::to_vec(&render(&entries, &prefix, &reports, awaited, &viewer))
                    .expect("texts and numbers are JSON")
            };
            run_at_low_priority(text).await
        }
        None => None,
    };
    match rendered {
        Some(text) => json(&request, text),
        None => respond::text(StatusCode::SERVICE_UNAVAILABLE, "The endpoint table isn't ready"),
    }
}

/// Lists the services that have a task whose id begins with `prefix`.
fn render(
    entries: &[Arc<Entry>],
    prefix: &str,
    reports: &[Report],
    awaited: usize,
    viewer: &EndpointViewer,
) -> Services {
    let mut services = BTreeMap::<Frontend, Vec<Backend>>::new();
    let all_groups = ["*".to_owned()];
    // Other tasks share only virtual addresses and published ports with them.
    let (part, routed) = (format!("/{prefix}"), Filter { routed: true, ..Filter::default() });
    let tasks = entries.iter().filter(|it| it.matches(&routed) || it.key().contains(&part));
    let tasks = tasks.map(|entry| entry.endpoint());
    let mut tasks = Vec::from_iter(tasks.filter(|it| !it.ports.is_empty() && viewer.sees(it)));
    tasks.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    for task in &tasks {
        for (frontend, index) in routes::of(task, &all_groups) {
            let port = &task.ports[index];
            let is_service_port = frontend.host == routes::Host::Agent
                && !port.published_ports.contains(&frontend.port.into());
            let is_local = routes::is_published_locally(&frontend, port);
            services.entry(frontend).or_default().push(Backend {
                task_id: task.id.clone(),
                name: task.name.clone(),
                framework_id: task.framework_id.clone(),
                agent_id: task.agent_id.clone(),
                address: routes::backend(task, port, None).map(|it| it.to_string()),
                ready: task.readiness() == Readiness::Ready,
                suspect: task.suspect,
                weight: port.weight,
                local: is_local,
                groups: is_service_port.then(|| port.service_port_groups.clone()),
            });
        }
    }
    let is_chosen = |it: &Backend| it.task_id.starts_with(prefix);
    services.retain(|_, backends| backends.iter().any(is_chosen));
    let is_balancer = |it: &&Report| !it.is_suspect && !it.heartbeat.publish_address.is_empty();
    let balancers = Vec::from_iter(reports.iter().filter(is_balancer));
    let mut failures = BTreeMap::<&str, Vec<(&Report, &str)>>::new();
    for report in &balancers {
        for failed in &report.heartbeat.failed {
            failures.entry(&failed.frontend).or_default().push((report, &failed.cause));
        }
    }
    let failure = |(report, cause): &(&Report, &str)| FailedAgent {
        agent_id: report.agent.clone(),
        agent: report.address.to_string(),
        cause: (*cause).to_owned(),
    };
    let service = |(frontend, backends): (Frontend, Vec<Backend>)| {
        let failed = failures.get(&*frontend.to_string()).map_or(&[][..], Vec::as_slice);
        Service {
            host: frontend.host.to_string(),
            port: frontend.port,
            protocol: frontend.protocol.to_string(),
            backends,
            failed_agents: failed.len(),
            failures: Vec::from_iter(failed.iter().take(NAMED_MAX).map(failure)),
        }
    };
    let balancer = |it: &&Report| Balancer {
        agent_id: it.agent.clone(),
        agent: it.address.to_string(),
        publish_address: it.heartbeat.publish_address.clone(),
    };
    let silent =
        Vec::from_iter(reports.iter().filter(|it| it.is_suspect).map(|it| it.agent.clone()));
    Services {
        silent_agents: silent,
        services: Vec::from_iter(services.into_iter().map(service)),
        awaited_agents: awaited,
        balancing_agents: Some(balancers.len()),
        balancers: Vec::from_iter(balancers.iter().take(NAMED_MAX).map(balancer)),
    }
}
