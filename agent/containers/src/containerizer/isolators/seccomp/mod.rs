//! System call filters: a `profile` in Docker's format or a `built_in` one becomes a `filter`.
//!
//! libseccomp would be a C dependency, and the `seccompiler` crate allows only one action for all rules.

mod isolator;

mod built_in;
mod filter;
mod profile;

pub(super) use isolator::Seccomp;
