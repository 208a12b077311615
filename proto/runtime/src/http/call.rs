//! Decodes calls in request bodies.
//!
//! A decoded call could need a thousand times more memory than its body, so each has an
//! [`Allowance`] that follows from its size. All calls in progress also share
//! a memory budget, so that many of them can't exhaust the process's memory. Small ones, like
//! almost all calls, need next to nothing of it.

use meros_proto::bulk::{self, Shaped};
use meros_proto::repair;
use meros_proto::wire::{self, DecodeError, Encoding, Wire};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The budget in KiB for all calls of the process: enough for the largest one.
const BUDGET_KIB: usize = bulk::BYTES_MAX >> 10;

static BUDGET: Semaphore = Semaphore::const_new(BUDGET_KIB);

/// What the messages of any call may weigh. While lists grow, decoding takes three times as much.
const WEIGHT_FREE: usize = 6 << 20;
/// What they may weigh in addition for each byte of the body.
const WEIGHT_PER_BYTE: usize = 4;
/// What launches may weigh beyond that: enough for 10,000 tasks, each in an operation of its own.
const LAUNCHES_WEIGHT_MAX: usize = 192 << 20;
/// The weight of the shortest tasks and their operations, for each of their bytes.
const LAUNCHES_WEIGHT_PER_BYTE: usize = 256;

/// How much memory the messages of a call may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Allowance {
    /// A small multiple of the body's size.
    Ordinary,
    /// For subscribed schedulers: a task is far larger in memory than on the wire.
    Launches,
}

impl Allowance {
    fn weight_max(self, body_bytes: usize) -> usize {
        let launches = match self {
            Self::Ordinary => 0,
            Self::Launches => LAUNCHES_WEIGHT_MAX.min(LAUNCHES_WEIGHT_PER_BYTE * body_bytes),
        };
        WEIGHT_FREE + WEIGHT_PER_BYTE * body_bytes + launches
    }
}

/// Memory that is reserved for a call. Keep it until the call is dropped.
#[derive(Debug)]
pub struct MemoryPermit {
    _permit: SemaphorePermit<'static>,
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The budget is exhausted.
    #[error("too many large calls are in work at once")]
    Busy,
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
}

/// Decodes a call from an untrusted client, if there is enough memory. Text that isn't valid
/// Unicode is repaired.
///
/// # Errors
/// See [`CallError`].
pub fn decode_call<T: Wire + Shaped>(
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), CallError> {
    decode_call_within(Allowance::Ordinary, encoding, body)
}

/// The same as [`decode_call`], with another allowance.
///
/// # Errors
/// See [`CallError`].
pub fn decode_call_within<T: Wire + Shaped>(
    allowance: Allowance,
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), CallError> {
    let weight_max = allowance.weight_max(body.len());
    decode_within(&BUDGET, weight_max, encoding, body).or_else(|error| {
        let CallError::Unreadable(DecodeError::Json(_) | DecodeError::Protobuf(_)) = error else {
            return Err(error);
        };
        let repaired = repair::text::<T>(encoding, body).ok_or(error)?;
        decode_within(&BUDGET, weight_max, encoding, &repaired)
    })
}

/// Checks that a JSON list of messages is within the ordinary allowance.
///
/// # Errors
/// [`DecodeError::TooMuch`].
pub fn check_list<T: Shaped>(json: &[u8]) -> Result<(), DecodeError> {
    weight::<T>(Allowance::Ordinary.weight_max(json.len()), Encoding::Json, json).map(drop)
}

fn weight<T: Shaped>(most: usize, encoding: Encoding, body: &[u8]) -> Result<usize, DecodeError> {
    bulk::weight::<T>(encoding, body).filter(|weight| *weight <= most).ok_or(DecodeError::TooMuch)
}

fn decode_within<T: Wire + Shaped>(
    budget: &'static Semaphore,
    weight_max: usize,
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), CallError> {
    let weight = weight::<T>(weight_max, encoding, body)?;
    let kib = u32::try_from(weight >> 10).unwrap_or(u32::MAX);
    let permit =
        MemoryPermit { _permit: budget.try_acquire_many(kib).map_err(|_| CallError::Busy)? };
    Ok((wire::decode(encoding, body)?, permit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::v1;
    use meros_proto::v1::maintenance::{Schedule, Window};

    /// A maintenance schedule with this number of machines.
    fn schedule(machines: usize) -> Vec<u8> {
        let start = v1::TimeInfo { nanoseconds: Some(0) };
        let window = Window {
            machine_ids: vec![v1::MachineId::default(); machines],
            unavailability: Some(v1::Unavailability { start: Some(start), duration: None }),
        };
        wire::encode(Encoding::Json, &Schedule { windows: vec![window] })
    }

    /// An ACCEPT of the shortest tasks that can run, each in an operation of its own.
    fn launches(tasks: usize) -> Vec<u8> {
        let scalar =
            |name| format!(r#"{{"name":"{name}","type":"SCALAR","scalar":{{"value":1}}}}"#);
        let (cpus, mem) = (scalar("cpus"), scalar("mem"));
        let json = format!(
            r#"{{"type":"LAUNCH","launch":{{"task_infos":[{{"name":"t","task_id":{{"value":"t"}},
            "agent_id":{{"value":"a"}},"command":{{"value":"x"}},"resources":[{cpus},{mem}]}}]}}}}"#
        );
        let operation = wire::decode(Encoding::Json, json.as_bytes()).expect("it is valid");
        let accept = v1::scheduler::call::Accept {
            operations: vec![operation; tasks],
            ..Default::default()
        };
        let call = v1::scheduler::Call { accept: Some(accept), ..Default::default() };
        wire::encode(Encoding::Protobuf, &call)
    }

    #[test]
    fn only_subscribed_schedulers_may_send_ten_thousand_tasks() {
        for (allowance, tasks, fits) in [
            (Allowance::Ordinary, 500, true),
            (Allowance::Ordinary, 10_000, false),
            (Allowance::Launches, 10_000, true),
        ] {
            let body = launches(tasks);
            let most = allowance.weight_max(body.len());
            let weighed = weight::<v1::scheduler::Call>(most, Encoding::Protobuf, &body);
            assert_eq!(weighed.is_ok(), fits, "{allowance:?} {tasks}");
        }
    }

    #[test]
    fn large_calls_share_a_budget_and_small_ones_need_none() {
        const HEAVY: usize = 100_000;
        let weight = bulk::weight::<Schedule>(Encoding::Json, &schedule(HEAVY));
        let for_two = 2 * (weight.expect("it is a call") >> 10);
        let budget: &'static Semaphore = Box::leak(Box::new(Semaphore::new(for_two)));
        let read = |machines| {
            decode_within::<Schedule>(budget, usize::MAX, Encoding::Json, &schedule(machines))
                .map(|(schedule, permit)| (schedule.windows[0].machine_ids.len(), permit))
        };
        let first = read(HEAVY).expect("there is room");
        let second = read(HEAVY).expect("there is room for both");
        assert!(matches!(read(HEAVY), Err(CallError::Busy)));
        assert_eq!(read(10).expect("it needs none").0, 10);
        drop(first);
        assert_eq!(read(HEAVY).expect("there is room again").0, HEAVY);
        drop(second);
    }
}
