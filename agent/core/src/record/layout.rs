//! How records lie on disk: names with their length before them, then a Mesos message as it came.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, OperationId, TaskId};
use meros_proto::record::{BadRecord, Record as OnDisk, RecordKind};
use meros_proto::resources::Resources;
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskStatus;
use meros_proto::wire::{self, Encoding};

use super::Record;
use crate::executors::{ExecutorKey, ExecutorSpec};
use crate::messages::BadMessage;
use crate::operations::{OperationEnd, OperationKey};
use crate::status::Update;
use crate::task::{FrameworkSpec, Stop, TaskKey, TaskSpec, Why};

const ADMITTED: u16 = 1;
const FRAMEWORK: u16 = 2;
const ACCEPTED: u16 = 3;
const UPDATE: u16 = 4;
const ACKNOWLEDGED: u16 = 5;
const FRAMEWORK_REMOVED: u16 = 6;
const FORGOTTEN: u16 = 7;
const LEFT: u16 = 8;
const BOOTED: u16 = 9;
const STOPPING: u16 = 10;
const OPERATION: u16 = 20;
const OPERATION_HEARD: u16 = 21;
const EXECUTOR: u16 = 30;
const ACCEPTED_GROUP: u16 = 31;
const ENTRUSTED: u16 = 32;
const EXECUTOR_ENDING: u16 = 33;
const EXECUTOR_ENDED: u16 = 34;
const PREPARED: u16 = 240;
const EXECUTOR_PREPARED: u16 = 241;
const VOLUME_MADE: u16 = 242;

/// The only version of each so far, but of this one.
const VERSION: u16 = 1;
/// An `OPERATION` that ends with what was asked for.
const OPERATION_AS_ASKED: RecordKind = RecordKind { number: OPERATION, version: 2 };

impl OnDisk for Record {
    fn kind(&self) -> RecordKind {
        let number = match self {
            Self::Admitted(_) => ADMITTED,
            Self::Framework(_) => FRAMEWORK,
            Self::Accepted { .. } => ACCEPTED,
            Self::Update { .. } => UPDATE,
            Self::Acknowledged { .. } => ACKNOWLEDGED,
            Self::FrameworkRemoved(_) => FRAMEWORK_REMOVED,
            Self::Forgotten(_) => FORGOTTEN,
            Self::Left => LEFT,
            Self::Booted(_) => BOOTED,
            Self::Stopping { .. } => STOPPING,
            Self::Operation { .. } => OPERATION,
            Self::OperationHeard(_) => OPERATION_HEARD,
            Self::Executor { .. } => EXECUTOR,
            Self::AcceptedGroup(_) => ACCEPTED_GROUP,
            Self::Entrusted(_) => ENTRUSTED,
            Self::ExecutorEnding(_) => EXECUTOR_ENDING,
            Self::ExecutorEnded(_) => EXECUTOR_ENDED,
            Self::Prepared(_) => PREPARED,
            Self::ExecutorPrepared(_) => EXECUTOR_PREPARED,
            Self::VolumeMade { .. } => VOLUME_MADE,
        };
        match self {
            Self::Operation { end: Some(end), .. } if !end.encoded.is_empty() => OPERATION_AS_ASKED,
            _ => RecordKind { number, version: VERSION },
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Admitted(id) => put(out, id.as_str()),
            Self::Framework(framework) => {
                put(out, framework.id.as_str());
                out.extend_from_slice(&framework.encoded);
            }
            Self::Accepted { task, container } => {
                put_key(out, &task.key);
                put(out, container.as_str());
                out.extend_from_slice(&task.encoded);
            }
            Self::Executor { executor, container } => {
                put_executor(out, &executor.key);
                put(out, container.as_str());
                out.extend_from_slice(&executor.encoded);
            }
            Self::AcceptedGroup(tasks) => {
                for (task, container) in tasks {
                    put_key(out, &task.key);
                    put(out, container.as_str());
                    let length = u32::try_from(task.encoded.len()).expect("a task is below 4 GiB");
                    out.extend_from_slice(&length.to_le_bytes());
                    out.extend_from_slice(&task.encoded);
                }
            }
            Self::Entrusted(key) | Self::Prepared(key) => put_key(out, key),
            Self::ExecutorEnding(key) | Self::ExecutorEnded(key) | Self::ExecutorPrepared(key) => {
                put_executor(out, key);
            }
            Self::Update { task, update } => {
                put_key(out, task);
                out.extend(wire::encode(Encoding::Protobuf, &update.to_proto(task)));
            }
            Self::Acknowledged { task, uuid } => {
                put_key(out, task);
                out.extend_from_slice(uuid);
            }
            Self::FrameworkRemoved(id) => put(out, id.as_str()),
            Self::Forgotten(key) => put_key(out, key),
            Self::Left => {}
            Self::Booted(boot_id) => put(out, boot_id),
            Self::Stopping { task, stop } => {
                put_key(out, task);
                out.push(why_to_byte(stop.why));
                out.extend_from_slice(&stop.since.as_nanos().to_le_bytes());
                let grace = u64::try_from(stop.grace.as_nanos()).unwrap_or(u64::MAX);
                out.extend_from_slice(&grace.to_le_bytes());
            }
            Self::Operation { made, end } => {
                put_resources(out, made);
                if let Some(end) = end {
                    put_operation(out, &end.key);
                    out.extend_from_slice(&end.uuid);
                    put_resources(out, &end.converted);
                    out.extend_from_slice(&end.encoded);
                }
            }
            Self::OperationHeard(key) => put_operation(out, key),
            Self::VolumeMade { volume, mark } => {
                put_resources(out, &Resources::from(volume.clone()));
                out.extend_from_slice(mark);
            }
        }
    }

    fn decode(kind: RecordKind, body: &[u8]) -> Result<Self, BadRecord> {
        let is_known = matches!(
            kind.number,
            ADMITTED..=STOPPING
                | OPERATION
                | OPERATION_HEARD
                | EXECUTOR..=EXECUTOR_ENDED
                | PREPARED
                | EXECUTOR_PREPARED
                | VOLUME_MADE
        );
        let is_version_known = kind.version == VERSION || kind == OPERATION_AS_ASKED;
        if !is_version_known || !is_known {
            return Err(BadRecord::Unknown(kind));
        }
        read(kind.number, Body(body))
            .map_err(|error| BadRecord::Body { kind, why: error.to_string() })
    }
}

fn read(number: u16, mut body: Body<'_>) -> Result<Record, BadMessage> {
    Ok(match number {
        ADMITTED => Record::Admitted(AgentId::parse(body.text()?)?),
        FRAMEWORK => {
            let id = FrameworkId::parse(body.text()?)?;
            Record::Framework(Arc::new(FrameworkSpec::parse(id, body.rest())?))
        }
        ACCEPTED => {
            let key = body.key()?;
            let container = ContainerId::parse(body.text()?)?;
            let encoded = body.rest();
            let task = if encoded.is_empty() {
                TaskSpec::unknown(key)
            } else {
                TaskSpec::parse(key.framework, encoded)?
            };
            Record::Accepted { task: Arc::new(task), container }
        }
        UPDATE => {
            let task = body.key()?;
            let status: TaskStatus = wire::decode(Encoding::Protobuf, &body.rest())?;
            Record::Update { task, update: Arc::new(Update::from_proto(&status)?) }
        }
        ACKNOWLEDGED => {
            let task = body.key()?;
            let uuid = body.0.try_into().map_err(|_| BadMessage::Other("a uuid has 16 bytes"))?;
            Record::Acknowledged { task, uuid }
        }
        FRAMEWORK_REMOVED => Record::FrameworkRemoved(FrameworkId::parse(body.text()?)?),
        FORGOTTEN => Record::Forgotten(body.key()?),
        BOOTED => Record::Booted(body.text()?.to_owned()),
        STOPPING => {
            let task = body.key()?;
            let why = why_of_byte(body.bytes::<1>()?[0])?;
            let since = Timestamp::from_nanos(u64::from_le_bytes(body.bytes()?));
            let grace = Duration::from_nanos(u64::from_le_bytes(body.bytes()?));
            Record::Stopping { task, stop: Stop { why, since, grace } }
        }
        OPERATION => {
            let made = body.resources()?;
            let end = match body.0.is_empty() {
                true => None,
                false => Some(Arc::new(OperationEnd {
                    key: body.operation()?,
                    uuid: body.bytes()?,
                    converted: body.resources()?,
                    // Nothing is left in the first version.
                    encoded: body.rest(),
                })),
            };
            Record::Operation { made, end }
        }
        OPERATION_HEARD => Record::OperationHeard(body.operation()?),
        EXECUTOR => {
            let key = body.executor()?;
            let container = ContainerId::parse(body.text()?)?;
            let executor = Arc::new(ExecutorSpec::parse(key, body.rest())?);
            Record::Executor { executor, container }
        }
        ACCEPTED_GROUP => {
            let mut tasks = Vec::new();
            while !body.0.is_empty() {
                let key = body.key()?;
                let container = ContainerId::parse(body.text()?)?;
                let length = u32::from_le_bytes(body.bytes()?) as usize;
                let (encoded, rest) = body.0.split_at_checked(length).ok_or(SHORT)?;
                body.0 = rest;
                let task = TaskSpec::parse(key.framework, Bytes::copy_from_slice(encoded))?;
                tasks.push((Arc::new(task), container));
            }
            Record::AcceptedGroup(tasks)
        }
        ENTRUSTED => Record::Entrusted(body.key()?),
        EXECUTOR_ENDING => Record::ExecutorEnding(body.executor()?),
        EXECUTOR_ENDED => Record::ExecutorEnded(body.executor()?),
        VOLUME_MADE => {
            let volume = body.resources()?.into_iter().next();
            let volume = volume.ok_or(BadMessage::Other("a volume is missing"))?;
            Record::VolumeMade { volume, mark: body.bytes()? }
        }
        PREPARED => Record::Prepared(body.key()?),
        EXECUTOR_PREPARED => Record::ExecutorPrepared(body.executor()?),
        _ => Record::Left,
    })
}

fn why_to_byte(why: Why) -> u8 {
    match why {
        Why::Killed => 1,
        Why::TooLong => 2,
        Why::Unhealthy => 3,
        Why::Drained { for_good: false } => 4,
        Why::Drained { for_good: true } => 5,
        Why::Preempted => 6,
        Why::OverDisk => 7,
    }
}

fn why_of_byte(byte: u8) -> Result<Why, BadMessage> {
    match byte {
        1 => Ok(Why::Killed),
        2 => Ok(Why::TooLong),
        3 => Ok(Why::Unhealthy),
        4 => Ok(Why::Drained { for_good: false }),
        5 => Ok(Why::Drained { for_good: true }),
        6 => Ok(Why::Preempted),
        7 => Ok(Why::OverDisk),
        _ => Err(BadMessage::Other("a task is stopped for a reason that is not known")),
    }
}

fn put(out: &mut Vec<u8>, text: &str) {
    // Ids have 255 bytes at most; a nested container's path may be longer, hence two bytes.
    let length = u16::try_from(text.len()).expect("an id is shorter than 64 KiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(text.as_bytes());
}

fn put_key(out: &mut Vec<u8>, key: &TaskKey) {
    put(out, key.framework.as_str());
    put(out, key.task.as_str());
}

fn put_operation(out: &mut Vec<u8>, key: &OperationKey) {
    put(out, key.framework.as_str());
    put(out, key.operation.as_str());
}

/// How many there are, then each with its length before it.
fn put_resources(out: &mut Vec<u8>, resources: &Resources) {
    let length = |length: usize| u32::try_from(length).expect("resources are few and short");
    let encoded = resources.to_encoded();
    out.extend_from_slice(&length(encoded.len()).to_le_bytes());
    for one in encoded {
        out.extend_from_slice(&length(one.len()).to_le_bytes());
        out.extend_from_slice(&one);
    }
}

fn put_executor(out: &mut Vec<u8>, key: &ExecutorKey) {
    put(out, key.framework.as_str());
    put(out, key.executor.as_str());
}

/// What is left of a record's body.
struct Body<'a>(&'a [u8]);

const SHORT: BadMessage = BadMessage::Other("the record is cut short");

impl<'a> Body<'a> {
    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], BadMessage> {
        let (bytes, rest) = self.0.split_first_chunk::<N>().ok_or(SHORT)?;
        self.0 = rest;
        Ok(*bytes)
    }

    fn text(&mut self) -> Result<&'a str, BadMessage> {
        let length = usize::from(u16::from_le_bytes(self.bytes()?));
        let (text, rest) = self.0.split_at_checked(length).ok_or(SHORT)?;
        self.0 = rest;
        std::str::from_utf8(text).map_err(|_| BadMessage::Other("an id is not text"))
    }

    fn key(&mut self) -> Result<TaskKey, BadMessage> {
        let framework = FrameworkId::parse(self.text()?)?;
        Ok(TaskKey { framework, task: TaskId::parse(self.text()?)? })
    }

    fn operation(&mut self) -> Result<OperationKey, BadMessage> {
        let framework = FrameworkId::parse(self.text()?)?;
        Ok(OperationKey { framework, operation: OperationId::parse(self.text()?)? })
    }

    fn resources(&mut self) -> Result<Resources, BadMessage> {
        let mut encoded = Vec::new();
        for _ in 0..u32::from_le_bytes(self.bytes()?) {
            let length = u32::from_le_bytes(self.bytes()?) as usize;
            let (one, rest) = self.0.split_at_checked(length).ok_or(SHORT)?;
            self.0 = rest;
            encoded.push(Bytes::copy_from_slice(one));
        }
        Ok(Resources::from_encoded(&encoded)?)
    }

    fn executor(&mut self) -> Result<ExecutorKey, BadMessage> {
        let framework = FrameworkId::parse(self.text()?)?;
        Ok(ExecutorKey { framework, executor: ExecutorId::parse(self.text()?)? })
    }

    fn rest(&self) -> Bytes {
        Bytes::copy_from_slice(self.0)
    }
}
