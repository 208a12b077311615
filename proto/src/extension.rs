//! Meros's extension of the scheduler API: its messages, and how they travel inside those of Mesos v1.
//!
//! `proto/meros/scheduler/v1/extension.proto` describes the protocol. A framework calls [`opt_in`],
//! sends [`wrap_call`] and reads [`unwrap_event`]; a master uses their opposites.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message as _;

pub use crate::generated::meros::scheduler::v1::{
    Agent, Agents, Call, CommandResult, Demand, DemandReport, DemandSettings, DemandWithTerms,
    Event, Eviction, EvictionAnswer, EvictionAnswers, Evictions, Feature, Fetch, Fetched, Gang,
    Hello, KeepPlaces, KeepVolumes, PlaceClaim, RunCommand, Terms, agent, call, event, eviction,
    fetched,
};
use crate::ids::{AgentId, ExecutorId};
pub use crate::labels::EXTENSIONS as LABEL;
use crate::v1;

/// The agent id and the executor id of a MESSAGE that carries an event.
pub const SENDER: &str = "meros.master";
/// The executor id of a MESSAGE that carries a [`RunCommand`] or its result.
pub const COMMAND_RUNNER: &str = "meros.agent";
/// The executor id of a MESSAGE that carries a [`KeepVolumes`].
const VOLUME_KEEPER: &str = "meros.agent.volumes";
/// The size of an encoded call.
pub const CALL_BYTES_MAX: usize = 1 << 20;
/// The name of the resource that carries a call.
const CALL: &str = "meros_call";

/// The call for a report, in the form that older masters know if no demand has terms.
pub fn demand_call(report: DemandReport, terms: BTreeMap<String, Terms>) -> call::Message {
    match terms.is_empty() {
        true => call::Message::Demand(report),
        false => call::Message::DemandWithTerms(DemandWithTerms { report: Some(report), terms }),
    }
}

/// Why a call or an event can't be read.
#[derive(Debug, thiserror::Error)]
pub enum ExtensionError {
    /// The call is larger than [`CALL_BYTES_MAX`].
    #[error("it is larger than {CALL_BYTES_MAX} bytes")]
    TooLarge,
    /// A REQUEST carries more than one call.
    #[error("a REQUEST can carry only one")]
    Several,
    /// The call isn't base64.
    #[error("it is not base64: {0}")]
    Base64(base64::DecodeError),
    /// The bytes aren't the message.
    #[error("it is not protobuf: {0}")]
    Protobuf(prost::DecodeError),
}

/// Opts a framework in to the extension, and to the events of these features.
pub fn opt_in(framework: &mut v1::FrameworkInfo, features: &[Feature]) {
    let names: Vec<_> = features.iter().map(|feature| name_of(*feature)).collect();
    let labels = &mut framework.labels.get_or_insert_default().labels;
    labels.retain(|label| label.key() != LABEL);
    labels.push(v1::Label { key: Some(LABEL.to_owned()), value: Some(names.join(",")) });
}

/// The known features whose events a framework wants. `None`: it hasn't opted in.
pub fn opted_in(framework: &v1::FrameworkInfo) -> Option<Vec<Feature>> {
    let label = framework.labels.as_ref()?.labels.iter().find(|label| label.key() == LABEL)?;
    let is_named =
        |feature: &Feature| label.value().split(',').any(|name| name.trim() == name_of(*feature));
    Some([Feature::Agents, Feature::Evictions].into_iter().filter(is_named).collect())
}

fn name_of(feature: Feature) -> String {
    feature.as_str_name().trim_start_matches("FEATURE_").to_ascii_lowercase()
}

/// The REQUEST that carries a call, without the framework's id.
pub fn wrap_call(message: call::Message) -> v1::scheduler::Call {
    let text = STANDARD.encode(Call { message: Some(message) }.encode_to_vec());
    let resources = vec![v1::Resource {
        name: Some(CALL.to_owned()),
        r#type: Some(v1::value::Type::Set.into()),
        set: Some(v1::value::Set { item: vec![text] }),
        ..v1::Resource::default()
    }];
    let requests = vec![v1::Request { agent_id: None, resources }];
    v1::scheduler::Call {
        r#type: Some(v1::scheduler::call::Type::Request.into()),
        request: Some(v1::scheduler::call::Request { requests }),
        ..v1::scheduler::Call::default()
    }
}

/// The call in a REQUEST. `None`: it carries none, or one of a later release.
///
/// # Errors
/// See [`ExtensionError`].
pub fn unwrap_call(
    request: &v1::scheduler::call::Request,
) -> Result<Option<call::Message>, ExtensionError> {
    let resources = request.requests.iter().flat_map(|request| &request.resources);
    let carriers = resources.filter(|resource| resource.name() == CALL);
    let mut texts = carriers.flat_map(|resource| &resource.set).flat_map(|set| &set.item);
    let Some(text) = texts.next() else { return Ok(None) };
    if texts.next().is_some() {
        return Err(ExtensionError::Several);
    }
    if text.len() > CALL_BYTES_MAX.div_ceil(3) * 4 {
        return Err(ExtensionError::TooLarge);
    }
    let bytes = Bytes::from(STANDARD.decode(text).map_err(ExtensionError::Base64)?);
    Ok(Call::decode(bytes).map_err(ExtensionError::Protobuf)?.message)
}

/// The body of the MESSAGE that carries an event.
pub fn wrap_event(message: event::Message) -> v1::scheduler::event::Message {
    v1::scheduler::event::Message {
        agent_id: Some(v1::AgentId { value: Some(SENDER.to_owned()) }),
        executor_id: Some(v1::ExecutorId { value: Some(SENDER.to_owned()) }),
        data: Some(Event { message: Some(message) }.encode_to_vec().into()),
    }
}

/// Whether a MESSAGE of this sender carries an event.
pub fn is_sender(agent: &AgentId, executor: &ExecutorId) -> bool {
    agent.as_str() == SENDER && executor.as_str() == SENDER
}

/// The event in the data of a MESSAGE for which [`is_sender`] holds. `None`: one of a later release.
///
/// # Errors
/// The data isn't an event.
pub fn unwrap_event(data: Bytes) -> Result<Option<event::Message>, ExtensionError> {
    Ok(Event::decode(data).map_err(ExtensionError::Protobuf)?.message)
}

impl RunCommand {
    /// The MESSAGE that carries it to `agent`, without the framework's id.
    pub fn wrap(&self, agent: &AgentId) -> v1::scheduler::Call {
        message_to_agent(agent, COMMAND_RUNNER, self.encode_to_vec())
    }

    /// The request in a MESSAGE for `executor`, if it carries one.
    pub fn of_message(executor: &ExecutorId, data: &[u8]) -> Option<Self> {
        (executor.as_str() == COMMAND_RUNNER).then(|| Self::decode(data).ok())?
    }
}

impl KeepVolumes {
    /// The MESSAGE that carries it to `agent`, without the framework's id.
    pub fn wrap(&self, agent: &AgentId) -> v1::scheduler::Call {
        message_to_agent(agent, VOLUME_KEEPER, self.encode_to_vec())
    }

    /// The order in a MESSAGE for `executor`, if it carries one.
    pub fn of_message(executor: &ExecutorId, data: &[u8]) -> Option<Self> {
        (executor.as_str() == VOLUME_KEEPER).then(|| Self::decode(data).ok())?
    }
}

fn message_to_agent(agent: &AgentId, executor: &str, data: Vec<u8>) -> v1::scheduler::Call {
    let message = v1::scheduler::call::Message {
        agent_id: Some(agent.to_proto()),
        executor_id: Some(v1::ExecutorId { value: Some(executor.to_owned()) }),
        data: Some(data.into()),
    };
    v1::scheduler::Call {
        r#type: Some(v1::scheduler::call::Type::Message.into()),
        message: Some(message),
        ..v1::scheduler::Call::default()
    }
}

impl CommandResult {
    /// The data of the MESSAGE that carries it.
    pub fn to_data(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The result in a MESSAGE of `executor`, if it carries one.
    pub fn of_message(executor: &ExecutorId, data: &[u8]) -> Option<Self> {
        (executor.as_str() == COMMAND_RUNNER).then(|| Self::decode(data).ok())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{self, Encoding};

    fn fetch(request_id: String) -> call::Message {
        call::Message::Fetch(Fetch { request_id, ..Fetch::default() })
    }

    #[test]
    fn a_call_is_a_valid_request_in_both_encodings() {
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            let bytes = wire::encode(encoding, &wrap_call(fetch("7".into())));
            let call: v1::scheduler::Call = wire::decode(encoding, &bytes).unwrap();
            assert_eq!(unwrap_call(&call.request.unwrap()).unwrap(), Some(fetch("7".into())));
        }
    }

    #[test]
    fn requests_with_bad_calls_are_refused() {
        let with = |items: &[&str]| {
            let mut request = wrap_call(fetch(String::new())).request.unwrap();
            let item = items.iter().map(ToString::to_string).collect();
            request.requests[0].resources[0].set = Some(v1::value::Set { item });
            unwrap_call(&request)
        };
        assert!(matches!(with(&[]), Ok(None)));
        assert!(matches!(with(&["+gEA"]), Ok(None)), "field 31 is of a later release");
        assert!(matches!(with(&["!"]), Err(ExtensionError::Base64(_))));
        assert!(matches!(with(&["/w=="]), Err(ExtensionError::Protobuf(_))));
        assert!(matches!(with(&["", ""]), Err(ExtensionError::Several)));
        let large = wrap_call(fetch("x".repeat(CALL_BYTES_MAX))).request.unwrap();
        assert!(matches!(unwrap_call(&large), Err(ExtensionError::TooLarge)));
    }

    #[test]
    fn the_label_names_the_wanted_events() {
        let mut info = v1::FrameworkInfo::default();
        assert_eq!(opted_in(&info), None);
        for features in [&[Feature::Agents, Feature::Evictions][..], &[Feature::Evictions], &[]] {
            opt_in(&mut info, features);
            assert_eq!(opted_in(&info).as_deref(), Some(features));
        }
    }
}
