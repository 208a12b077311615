//! Restricts all TCP ports that this process [serves](crate::server) to some programs of its host.
//!
//! It is set for the whole process, so that no port of `meros dev` can be forgotten. Unix sockets aren't affected.

use std::net::SocketAddr;
use std::sync::OnceLock;

use futures_util::future::BoxFuture;

static RESTRICTION: OnceLock<Box<dyn Restriction>> = OnceLock::new();

pub trait Restriction: Send + Sync {
    /// Called once for each connection. The error is the text of the 403 that answers all its requests.
    fn admit(&self, client: SocketAddr, server: SocketAddr) -> BoxFuture<'_, Result<(), String>>;
}

/// Applies to all connections from now on.
///
/// # Panics
/// If the process has a restriction already.
pub fn restrict(restriction: impl Restriction + 'static) {
    assert!(RESTRICTION.set(Box::new(restriction)).is_ok(), "a process has one restriction");
}

pub(crate) async fn admit(client: SocketAddr, server: SocketAddr) -> Result<(), String> {
    match RESTRICTION.get() {
        Some(restriction) => restriction.admit(client, server).await,
        None => Ok(()),
    }
}
