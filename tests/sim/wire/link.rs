//! The stream between agent and master as bytes, converted by the functions of the roles' shells.

use bytes::Bytes;
use meros_agent::{Host, translate as agent};
use meros_agent_core::effect::ToMaster;
use meros_agent_core::input;
use meros_master::translate as master;
use meros_master_core::{AgentMessage, Input, LinkRef};
use meros_proto::caller::Caller;
use meros_proto::link::{FromAgent, FromMaster, Hello, Masters, from_agent, from_master};
use prost::Message;

/// The first message in each direction.
pub(crate) fn hello() -> Bytes {
    agent::hello(Vec::new()).encode_to_vec().into()
}

/// See [`hello`].
pub(crate) fn hello_back() -> Bytes {
    let message = Some(from_master::Message::Hello(Hello::default()));
    FromMaster { message }.encode_to_vec().into()
}

/// The addresses of the masters.
pub(crate) fn masters(addresses: Vec<String>) -> Bytes {
    let masters = Masters { addresses, ..Masters::default() };
    let message = Some(from_master::Message::Masters(masters));
    FromMaster { message }.encode_to_vec().into()
}

/// Encodes a message of the agent's core.
pub(crate) fn to_master(host: &Host, message: ToMaster) -> Bytes {
    agent::to_master(host, message).encode_to_vec().into()
}

/// Decodes what the master receives. `None`: a Hello.
///
/// # Errors
/// The message is invalid.
pub(crate) fn from_agent(bytes: &[u8], link: LinkRef) -> Result<Option<Input>, String> {
    let message = FromAgent::decode(bytes).map_err(|error| error.to_string())?;
    match message.message.ok_or("an empty message")? {
        from_agent::Message::Hello(_) => Ok(None),
        message => match master::from_agent(message, link, &Caller::default()) {
            Ok(said) => Ok(Some(said.input)),
            Err(garbage) => Err(garbage.to_string()),
        },
    }
}

/// Encodes a message of the master's core.
pub(crate) fn to_agent(message: AgentMessage) -> Bytes {
    master::to_agent(message).encode_to_vec().into()
}

/// A message as the agent receives it.
#[derive(Debug)]
pub(crate) enum ToAgent {
    Hello,
    /// The addresses of the masters.
    Masters(Vec<String>),
    /// An input for its core.
    Told(Box<input::FromMaster>),
}

/// Decodes what the agent receives.
///
/// # Errors
/// The message is invalid.
pub(crate) fn from_master(bytes: &[u8]) -> Result<ToAgent, String> {
    let message = FromMaster::decode(bytes).map_err(|error| error.to_string())?;
    if let Some(from_master::Message::Masters(masters)) = message.message {
        return Ok(ToAgent::Masters(masters.addresses));
    }
    Ok(agent::from_master(message)?
        .map_or(ToAgent::Hello, |message| ToAgent::Told(Box::new(message))))
}
