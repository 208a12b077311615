//! Random bytes for keys and tokens.

use ring::rand::{SecureRandom, SystemRandom};

/// # Panics
/// The operating system provides none.
pub fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the system gives random bytes");
    bytes
}
