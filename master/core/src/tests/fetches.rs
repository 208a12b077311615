//! Requests to fetch ahead of a launch.

use meros_proto::extension::event::Message;
use meros_proto::extension::fetched::Outcome;
use meros_proto::resources::Role;
use meros_proto::{extension, link};

use super::extension::{events, opted_in};
use crate::testing::{Cluster, accept, agent_spec, launch, refuse, task};
use crate::{AgentMessage, AgentSpec, ExtensionCall, FetchRequest, Input, SchedulerCall};

#[test]
fn a_request_reaches_only_an_agent_that_can_fetch_and_has_a_task_of_the_framework() {
    for (fetches_ahead, has_task, refusal, outcome) in [
        (true, true, None, Outcome::Succeeded),
        (false, true, None, Outcome::Unavailable),
        (true, false, None, Outcome::Unavailable),
        (true, true, Some("not as root"), Outcome::Failed),
    ] {
        let mut cluster = Cluster::new();
        let spec = AgentSpec { fetches_ahead, ..agent_spec("cpus:4;mem:1024") };
        let (agent, _) = cluster.register(None, spec, Vec::new(), Vec::new());
        let (scheduler, seen) = cluster.subscribe(opted_in(&[]));
        if has_task {
            let tasks = launch(vec![task("t", &agent.id, "cpus:1;mem:128")]);
            cluster.call(&scheduler, accept(&seen.offers(), vec![tasks], refuse(600.0)));
        }
        let fetch = extension::Fetch { request_id: "7".into(), ..extension::Fetch::default() };
        let request = FetchRequest {
            agent: agent.id.clone(),
            fetch,
            role: None,
            refusal: refusal.map(str::to_owned),
        };
        let call = SchedulerCall::Extension(Box::new(ExtensionCall::Fetch(request)));
        let mut seen = cluster.call(&scheduler, call);
        if let [AgentMessage::Fetch(sent, _)] = &seen.to_agent(agent.link)[..] {
            assert_eq!(*sent.user, *opted_in(&[]).user);
            let fetched =
                link::Fetched { request_id: sent.request_id.clone(), ..Default::default() };
            let (link, framework) = (agent.link, scheduler.id.clone());
            seen =
                cluster.input(Input::AgentFetched { link, framework, fetched: Box::new(fetched) });
        }
        let [Message::Fetched(answer)] = &events(&seen, &scheduler)[..] else {
            panic!("no answer")
        };
        assert_eq!((&*answer.request_id, answer.outcome()), ("7", outcome));
    }
}

#[test]
fn an_agent_gets_credentials_only_of_a_role_that_the_framework_has() {
    let mut cluster = Cluster::new();
    let spec = AgentSpec { fetches_ahead: true, ..agent_spec("cpus:4;mem:1024") };
    let (agent, _) = cluster.register(None, spec, Vec::new(), Vec::new());
    let (scheduler, seen) = cluster.subscribe(opted_in(&[]));
    let tasks = launch(vec![task("t", &agent.id, "cpus:1;mem:128")]);
    cluster.call(&scheduler, accept(&seen.offers(), vec![tasks], refuse(600.0)));
    let (own, foreign) = (opted_in(&[]).roles[0].clone(), Role::parse("bank").unwrap());
    for (role, granted) in [(own.clone(), Some(own)), (foreign, None)] {
        let fetch = extension::Fetch::default();
        let request =
            FetchRequest { agent: agent.id.clone(), fetch, role: Some(role), refusal: None };
        let call = SchedulerCall::Extension(Box::new(ExtensionCall::Fetch(request)));
        let seen = cluster.call(&scheduler, call);
        let [AgentMessage::Fetch(_, role)] = &seen.to_agent(agent.link)[..] else {
            panic!("no request")
        };
        assert_eq!(*role, granted);
    }
}
