//! Decodes calls in request bodies.
//!
//! A decoded call may need a thousand times more memory than its body. All calls in progress share
//! a memory budget, so that many of them can't exhaust the process's memory. Small ones, like
//! almost all calls, need next to nothing of it.

use meros_proto::bulk::{self, Shaped};
use meros_proto::repair;
use meros_proto::wire::{self, DecodeError, Encoding, Wire};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The budget in KiB for all calls of the process: enough for the largest one.
const BUDGET_KIB: usize = bulk::BYTES_MAX >> 10;

static BUDGET: Semaphore = Semaphore::const_new(BUDGET_KIB);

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
    decode_within(&BUDGET, encoding, body).or_else(|error| {
        let CallError::Unreadable(DecodeError::Json(_) | DecodeError::Protobuf(_)) = error else {
            return Err(error);
        };
        decode_within(&BUDGET, encoding, &repair::text::<T>(encoding, body).ok_or(error)?)
    })
}

fn decode_within<T: Wire + Shaped>(
    budget: &'static Semaphore,
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), CallError> {
    let weight = bulk::weight::<T>(encoding, body).ok_or(DecodeError::TooMuch)?;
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

    #[test]
    fn large_calls_share_a_budget_and_small_ones_need_none() {
        const HEAVY: usize = 100_000;
        let weight = bulk::weight::<Schedule>(Encoding::Json, &schedule(HEAVY));
        let for_two = 2 * (weight.expect("it is a call") >> 10);
        let budget: &'static Semaphore = Box::leak(Box::new(Semaphore::new(for_two)));
        let read = |machines| {
            decode_within::<Schedule>(budget, Encoding::Json, &schedule(machines))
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
