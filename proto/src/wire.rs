//! Whole messages to bytes and back, in the two encodings that the v1 APIs speak.
//!
//! [`decode`] is the one way in for whatever comes from outside: it refuses what the contract
//! requires and prost would let pass.
//!
//! The `.proto` files under `proto/proto/mesos` are the Mesos v1 contract, including `required`. prost drops the
//! information which fields were set, so the build compiles the descriptors twice: relaxed for prost's types, and
//! unchanged for the JSON mapping and `missing_required()`, which `proto/codegen` generates.
//!
//! The JSON mapping is Mesos's, not proto3's (`proto/src/json`).

use std::fmt;

use prost::Message;

use crate::json;
use crate::required::Required;
use crate::v1;

/// How a message is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// `application/json`.
    Json,
    /// `application/x-protobuf`.
    Protobuf,
}

impl Encoding {
    /// The media type, as `Content-Type` and `Accept` name it.
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Protobuf => "application/x-protobuf",
        }
    }

    /// The encoding of a media type; exactly as Mesos compares: no parameters, no other case.
    pub fn from_media_type(text: &str) -> Option<Self> {
        match text {
            "application/json" => Some(Self::Json),
            "application/x-protobuf" => Some(Self::Protobuf),
            _ => None,
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.media_type())
    }
}

/// Why bytes are not the message that was expected.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// Not JSON, or a value that its field does not take.
    #[error("failed to parse JSON: {0}")]
    Json(serde_json::Error),
    /// Not protobuf, or a field of another wire type.
    #[error("failed to parse protobuf: {0}")]
    Protobuf(prost::DecodeError),
    /// Fields that the contract requires are unset; their paths.
    #[error("Missing required fields: {}", .0.join(", "))]
    Missing(Vec<String>),
    /// So many messages that reading them would take more memory than any call needs.
    #[error("too many messages for a body of this size")]
    TooMuch,
}

/// A message that stands for itself on the wire or on disk.
///
/// Implemented here for each of them, so that the code that (de)serialises a message with all that
/// is in it is compiled once.
pub trait Wire: Message + Required + Default + fmt::Debug {
    /// Parses JSON; required fields are not looked for.
    #[doc(hidden)]
    fn parse_json(text: &[u8]) -> Result<Self, serde_json::Error>;
    /// Parses protobuf; required fields are not looked for.
    #[doc(hidden)]
    fn parse_protobuf(bytes: &[u8]) -> Result<Self, prost::DecodeError>;
    /// The message as JSON text.
    fn to_json(&self) -> Vec<u8>;
    /// The message as protobuf bytes.
    fn to_protobuf(&self) -> Vec<u8>;
}

/// Parses a message and makes sure that it is complete.
///
/// # Errors
/// See [`DecodeError`].
pub fn decode<T: Wire>(encoding: Encoding, bytes: &[u8]) -> Result<T, DecodeError> {
    let message = match encoding {
        Encoding::Json => T::parse_json(bytes).map_err(DecodeError::Json)?,
        Encoding::Protobuf => T::parse_protobuf(bytes).map_err(DecodeError::Protobuf)?,
    };
    let missing = message.missing_required();
    if missing.is_empty() { Ok(message) } else { Err(DecodeError::Missing(missing)) }
}

/// The message as bytes.
pub fn encode<T: Wire>(encoding: Encoding, message: &T) -> Vec<u8> {
    match encoding {
        Encoding::Json => message.to_json(),
        Encoding::Protobuf => message.to_protobuf(),
    }
}

/// An `inline` function is compiled only where it is used. That suits directions that only clients
/// and tests need; the others are compiled here, once for all roles.
macro_rules! wire {
    (parse: #[$parse:meta], write: #[$write:meta], $($message:ty),* $(,)?) => {$(
        impl Wire for $message {
            #[$parse]
            fn parse_json(text: &[u8]) -> Result<Self, serde_json::Error> {
                json::from_slice(text)
            }
            #[$parse]
            fn parse_protobuf(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
                Self::decode(bytes)
            }
            #[$write]
            fn to_json(&self) -> Vec<u8> {
                json::to_vec(self)
            }
            #[$write]
            fn to_protobuf(&self) -> Vec<u8> {
                self.encode_to_vec()
            }
        }
    )*};
}

wire! {
    parse: #[inline(never)], write: #[inline(never)],
    v1::scheduler::Call, v1::scheduler::Event,
    v1::TaskInfo, v1::TaskStatus, v1::FrameworkInfo, v1::AgentInfo, v1::MasterInfo,
    v1::maintenance::Schedule, v1::ExecutorInfo, v1::Offer, v1::Resource, v1::CommandInfo,
    v1::OperationStatus, v1::offer::Operation,
    v1::ContainerInfo, v1::ContainerStatus, v1::DiscoveryInfo, v1::HealthCheck,
}

wire! {
    parse: #[inline(never)], write: #[inline],
    v1::executor::Call, v1::agent::Call, v1::master::Call,
}

wire! {
    parse: #[inline], write: #[inline(never)],
    v1::executor::Event, v1::agent::Response, v1::master::Response, v1::master::Event, v1::Task,
}

wire! {
    parse: #[inline], write: #[inline],
    v1::scheduler::Response, v1::agent::ProcessIo,
    v1::resource_provider::Call, v1::resource_provider::Event,
}
