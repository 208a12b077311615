//! Credentials for registries, for both runtimes.
//!
//! Start at [`Keychain::find`]. It asks the task's `file`, then the operator's, which may name a `helper`.
//!
//! Invariant: only the operator's file can have a program run.

mod file;
mod helper;
mod keychain;

pub use file::{Credentials, RegistryAuth};
pub use keychain::{Keychain, Login};
