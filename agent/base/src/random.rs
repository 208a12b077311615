//! Randomness from the operating system.

/// A seed for the generators that the core and the link own.
pub fn seed() -> [u8; 32] {
    let halves = [uuid::Uuid::new_v4(), uuid::Uuid::new_v4()];
    let mut seed = [0; 32];
    seed[..16].copy_from_slice(halves[0].as_bytes());
    seed[16..].copy_from_slice(halves[1].as_bytes());
    seed
}
