//! Passes a framework's request to fetch ahead to an agent, and the answer back. Keeps nothing: the framework
//! repeats a request whose answer doesn't come.

use meros_proto::extension::fetched::Outcome;
use meros_proto::extension::{self, event};
use meros_proto::ids::AgentId;
use meros_proto::link;
use meros_proto::resources::Role;

use crate::Out;
use crate::agents::Agents;
use crate::arena::FrameworkIx;
use crate::frameworks::Framework;
use crate::output::{AgentMessage, SchedulerEvent};

/// A request whose fields the shell has checked.
#[derive(Debug, Clone)]
pub struct FetchRequest {
    /// The agent that is to fetch.
    pub agent: AgentId,
    /// What it is to fetch.
    pub fetch: extension::Fetch,
    /// The role whose secrets hold the credentials for its images.
    pub role: Option<Role>,
    /// Why the framework may not run tasks as the request's user.
    pub refusal: Option<String>,
}

pub(super) fn forward(
    (index, framework): (FrameworkIx, &Framework),
    agents: &Agents,
    FetchRequest { agent, fetch, role, refusal }: FetchRequest,
    out: &mut Out,
) {
    let found = agents.connected(&agent).and_then(|on| Some((on, agents.get(on)?)));
    let (outcome, message) = match (refusal, found) {
        (Some(refusal), _) => (Outcome::Failed, refusal),
        (None, None) => (Outcome::Unavailable, "the agent is not connected".to_owned()),
        (None, Some((_, it))) if !it.spec.fetches_ahead || it.spec.disk_full => {
            (Outcome::Unavailable, "the agent can't fetch ahead".to_owned())
        }
        // Otherwise a framework could fill the disks of agents that it is never offered.
        (None, Some((_, it))) if !it.tasks.iter().any(|(owner, _)| *owner == index) => {
            (Outcome::Unavailable, "the framework has no task on the agent".to_owned())
        }
        (None, Some((on, _))) => {
            let extension::Fetch { request_id, user, command_info, container_info, .. } = fetch;
            let user = if user.is_empty() { framework.spec.user.to_string() } else { user };
            let framework_id = framework.id.to_string();
            let fetch =
                link::Fetch { framework_id, request_id, user, command_info, container_info };
            // A framework gets only the secrets that it could give to a task.
            let role = role.filter(|role| framework.spec.roles.contains(role));
            return agents.send(on, AgentMessage::Fetch(Box::new(fetch), role), out);
        }
    };
    answer(framework, &agent, fetch.request_id, (outcome, message), out);
}

pub(super) fn pass_back(
    framework: &Framework,
    agent: &AgentId,
    fetched: link::Fetched,
    out: &mut Out,
) {
    let result = match fetched.error {
        None => (Outcome::Succeeded, String::new()),
        Some(error) if fetched.unavailable => (Outcome::Unavailable, error),
        Some(error) => (Outcome::Failed, error),
    };
    answer(framework, agent, fetched.request_id, result, out);
}

fn answer(
    framework: &Framework,
    agent: &AgentId,
    request_id: String,
    (outcome, message): (Outcome, String),
    out: &mut Out,
) {
    if framework.spec.capabilities.extension {
        let (agent_id, outcome) = (agent.to_string(), outcome.into());
        let fetched = extension::Fetched { request_id, agent_id, outcome, message };
        framework.send(SchedulerEvent::Extension(event::Message::Fetched(fetched)), out);
    }
}
