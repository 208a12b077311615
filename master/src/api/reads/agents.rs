//! GET_AGENTS.

use std::time::Duration;

use bytes::Bytes;
use meros_master_core::registry::{Activity, DrainConfig};
use meros_master_core::{AgentView, Snapshot};
use meros_master_term::convert::{kept, time_info};
use meros_master_term::viewer::Viewer;
use meros_proto::ids::AgentId;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::v1;
use meros_proto::v1::agent_info::capability::Type as Capability;
use meros_proto::v1::master::response::{GetAgents, get_agents};

/// All registered agents, and recovered ones that have not reregistered yet.
pub(super) fn all(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetAgents {
    let recovered = snapshot.recovered_agents.iter();
    GetAgents {
        agents: snapshot.agents.iter().map(|one| agent(one, viewer)).collect(),
        recovered_agents: recovered.map(|one| info(&one.id, &one.raw, viewer)).collect(),
    }
}

/// A registered agent, without resources reserved for roles that the viewer may not see.
pub(crate) fn agent(agent: &AgentView, viewer: &Viewer<'_>) -> get_agents::Agent {
    let spec = &agent.spec;
    let messages =
        |resources: &Resources| viewer.seen_of(resources).to_protos(ReservationFormat::Refined);
    get_agents::Agent {
        agent_info: Some(info(&agent.id, &spec.raw, viewer)),
        active: Some(agent.active),
        deactivated: Some(!agent.activity.is_active()),
        version: Some(spec.version.to_string()),
        pid: Some(spec.pid.to_string()),
        registered_time: Some(time_info(agent.registered)),
        reregistered_time: agent.reregistered.map(time_info),
        total_resources: messages(&spec.resources),
        allocated_resources: messages(&agent.used),
        offered_resources: messages(&agent.offered),
        capabilities: spec.capabilities.iter().filter_map(|name| capability(name)).collect(),
        resource_providers: Vec::new(),
        drain_info: drain_info(agent.activity),
        estimated_drain_start_time: agent.draining_since.map(time_info),
    }
}

/// The agent's drain status, or `None` if it isn't draining.
pub(crate) fn drain_info(activity: Activity) -> Option<v1::DrainInfo> {
    let (state, DrainConfig { max_grace, mark_gone, .. }) = match activity {
        Activity::Active | Activity::Deactivated => return None,
        Activity::Draining(config) => (v1::DrainState::Draining, config),
        Activity::Drained(config) => (v1::DrainState::Drained, config),
    };
    let nanoseconds = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    Some(v1::DrainInfo {
        state: Some(state.into()),
        config: Some(v1::DrainConfig {
            max_grace_period: max_grace
                .map(|grace| v1::DurationInfo { nanoseconds: Some(nanoseconds(grace)) }),
            mark_gone: Some(mark_gone),
        }),
    })
}

fn capability(name: &str) -> Option<v1::agent_info::Capability> {
    let kind = Capability::from_str_name(name)?;
    Some(v1::agent_info::Capability { r#type: Some(kind.into()) })
}

/// The `AgentInfo` that the agent registered with, before any operation on its resources.
fn info(id: &AgentId, raw: &Bytes, viewer: &Viewer<'_>) -> v1::AgentInfo {
    let mut info: v1::AgentInfo = kept(raw);
    info.resources.retain(|resource| viewer.sees_message(resource));
    v1::AgentInfo { id: Some(id.into()), ..info }
}
