//! Converts the core's objects to Mesos v1 messages.
//!
//! Messages that the core keeps encoded are decoded only here. They were checked when received, so
//! one that can't be decoded is a bug and is shown empty.

use std::time::Duration;

use meros_master_core::registry::Unavailability;
use meros_master_core::{AgentSpec, GeneratedStatus, InverseOffer, Offer, OperationStatus, Status};
use meros_proto::resources::ReservationFormat;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::wire::Wire;

/// The attribute of an offer that names the demand for which its resources were held.
const HELD_FOR: &str = "meros_demand";

/// Decodes a message that the core keeps encoded.
pub fn kept<T: Wire>(raw: &[u8]) -> T {
    T::parse_protobuf(raw).unwrap_or_default()
}

pub fn task_status(status: &Status) -> v1::TaskStatus {
    match status {
        Status::Forwarded { raw, .. } => kept(raw),
        Status::Generated(made) => made_status(made),
    }
}

fn made_status(made: &GeneratedStatus) -> v1::TaskStatus {
    let details: v1::TaskStatus = made.details.as_deref().map(kept).unwrap_or_default();
    v1::TaskStatus {
        task_id: Some(v1::TaskId { value: Some(made.task.to_string()) }),
        state: Some(made.state.into()),
        message: Some(made.message.clone()).filter(|message| !message.is_empty()),
        source: Some(made.source.into()),
        reason: made.reason.map(i32::from),
        agent_id: made.agent.as_ref().map(Into::into),
        executor_id: made.executor.as_ref().map(Into::into),
        timestamp: Some(made.timestamp.as_secs_f64()),
        unreachable_time: made.unreachable_time.map(time_info),
        healthy: details.healthy,
        check_status: details.check_status,
        labels: details.labels,
        container_status: details.container_status,
        ..Default::default()
    }
}

pub fn time_info(time: Timestamp) -> v1::TimeInfo {
    v1::TimeInfo { nanoseconds: Some(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)) }
}

/// An operation's status as sent to its framework.
pub fn operation_status(status: &OperationStatus, refined: bool) -> v1::OperationStatus {
    v1::OperationStatus {
        operation_id: Some((&status.operation).into()),
        state: Some(status.state.into()),
        message: Some(status.message.clone()).filter(|message| !message.is_empty()),
        converted_resources: status.converted.to_protos(format(refined)),
        uuid: status.uuid.map(|uuid| v1::Uuid { value: Some(uuid.0.to_vec().into()) }),
        agent_id: status.agent.as_ref().map(Into::into),
        resource_provider_id: None,
    }
}

/// The reservation format for a framework with or without RESERVATION_REFINEMENT.
fn format(refined: bool) -> ReservationFormat {
    if refined { ReservationFormat::Refined } else { ReservationFormat::Legacy }
}

/// An offer as sent to its framework.
pub fn offer(offer: &Offer) -> v1::Offer {
    let mut agent: v1::AgentInfo = kept(&offer.agent_spec.raw);
    // No agent may pass its offers off as held.
    agent.attributes.retain(|attribute| attribute.name() != HELD_FOR);
    agent.attributes.extend(offer.held_for.as_deref().map(|demand| v1::Attribute {
        name: Some(HELD_FOR.to_owned()),
        r#type: Some(v1::value::Type::Text.into()),
        text: Some(v1::value::Text { value: Some(demand.to_owned()) }),
        ..Default::default()
    }));
    let mut resources = offer.resources.to_protos(format(offer.refined));
    // Frameworks without MULTI_ROLE may compare whole resources, and would find none that fits.
    if !offer.multi_role {
        resources.iter_mut().for_each(|resource| resource.allocation_info = None);
    }
    v1::Offer {
        id: Some((&offer.id).into()),
        framework_id: Some((&offer.framework).into()),
        agent_id: Some((&offer.agent).into()),
        hostname: Some(offer.agent_spec.hostname.to_string()),
        url: Some(agent_url(&offer.agent_spec)),
        domain: agent.domain,
        resources,
        attributes: agent.attributes,
        executor_ids: offer.executors.iter().map(Into::into).collect(),
        allocation_info: offer
            .multi_role
            .then(|| v1::resource::AllocationInfo { role: Some(offer.role.to_string()) }),
        unavailability: offer.unavailability.map(unavailability),
    }
}

/// An inverse offer as sent to its framework. Without resources it asks for all of them.
pub fn inverse_offer(offer: &InverseOffer) -> v1::InverseOffer {
    v1::InverseOffer {
        id: Some((&offer.id).into()),
        url: Some(agent_url(&offer.agent_spec)),
        framework_id: Some((&offer.framework).into()),
        agent_id: Some((&offer.agent).into()),
        unavailability: Some(unavailability(offer.unavailability)),
        resources: offer.resources.to_protos(format(offer.refined)),
    }
}

/// The URL of an agent's API. The agent's pid `slave(1)@ip:port` contains its address and path
/// prefix.
fn agent_url(agent: &AgentSpec) -> v1::Url {
    let (process, address) = agent.pid.split_once('@').unwrap_or(("slave(1)", ""));
    let ip = address.rsplit_once(':').map(|(ip, _)| ip.trim_matches(['[', ']']).to_owned());
    v1::Url {
        scheme: Some("http".to_owned()),
        address: Some(v1::Address {
            hostname: Some(agent.hostname.to_string()),
            ip,
            port: Some(i32::from(agent.port)),
        }),
        path: Some(format!("/{process}")),
        ..Default::default()
    }
}

/// A machine's maintenance window as it appears in offers.
pub fn unavailability(when: Unavailability) -> v1::Unavailability {
    let nanoseconds = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    v1::Unavailability {
        start: Some(time_info(when.start)),
        duration: when
            .duration
            .map(|span| v1::DurationInfo { nanoseconds: Some(nanoseconds(span)) }),
    }
}
