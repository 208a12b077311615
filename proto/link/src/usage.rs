//! `meros.usage.v1`, served by the leading master. `proto/usage.proto` describes it.

include!(concat!(env!("OUT_DIR"), "/meros.usage.v1.rs"));

/// The upper bounds of [`Traffic::latencies`].
pub const LATENCY_BOUNDS_MS: [u32; 13] =
    [1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000];

/// The value of [`TaskSample::key`].
#[expect(deprecated, reason = "its replacement doesn't promise an algorithm")]
pub fn task_key(salt: u64, framework: &str, task: &str) -> u64 {
    use std::hash::{Hasher, SipHasher};

    let mut hasher = SipHasher::new_with_keys(salt, 0);
    [framework, "/", task].iter().for_each(|part| hasher.write(part.as_bytes()));
    hasher.finish()
}
