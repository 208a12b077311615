//! Where secrets come from that the masters don't store themselves: a plugin point of the master.
//!
//! A task refers to one as `SCHEME:PATH`. The leader asks the resolver when an agent is about to start the task, and
//! keeps nothing.

use std::fmt;

use bytes::Bytes;

use crate::future::BoxFuture;

/// Reads secrets from another system.
pub trait SecretResolver: fmt::Debug + Send + Sync {
    /// What references to its secrets begin with, without the colon: lower-case letters.
    fn scheme(&self) -> &str;

    /// Reads a value. It must keep namespaces apart, since the master doesn't check the path.
    fn resolve<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Bytes, ResolveError>>;
}

/// What a task refers to.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Lookup<'a> {
    /// The task's namespace.
    pub namespace: &'a str,
    /// Names of letters, digits, `-`, `_` and `.`, separated by `/`. None begins with a dot.
    pub path: &'a str,
    /// `None`: the current one.
    pub version: Option<u64>,
    /// A field of the secret.
    pub key: Option<&'a str>,
}

/// Why there is no value. The text goes to the task's framework and into logs, so it must not contain values.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResolveError {
    /// The secret, its version or its field doesn't exist.
    Missing(String),
    /// Anything else.
    Failed(String),
}
