//! WireGuard: the `kernel`'s, or else the program wireguard-go in `userspace`. Start at [`WireGuard`].

mod device;
mod key;
mod settings;

mod kernel;
mod userspace;

pub use device::find_wireguard;
pub(super) use device::{WireGuard, create};
pub(super) use key::{Key, PublicKey};
pub(super) use settings::PeerSettings;
pub(super) use userspace::remove;
