//! Ends a master's connections with the holders of a stolen authority's certificates.
//!
//! The handshake can't do that: it is over for open connections, and a resumed session shows no certificate again.
//!
//! | a connection with such a certificate | while the masters leave that authority | afterwards |
//! | --- | --- | --- |
//! | for the replicated logs | stays, or the masters couldn't agree on the new authority | ends |
//! | an agent's, opened earlier | stays, because it carries the agent's new token | ends |
//! | any other | ends | ends |

use std::future::pending;

use futures_util::future::BoxFuture;

use super::Party;
use super::certificate::Certificate;
use super::identity::{Authority, Identities};

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    Frames,
    Http,
}

/// Completes when the connection that has just shown `certificate` must end.
pub(crate) fn watch(
    mut identities: Identities,
    certificate: Option<Certificate>,
    traffic: Traffic,
) -> BoxFuture<'static, ()> {
    let Some(certificate) = certificate else { return Box::pin(pending()) };
    Box::pin(async move {
        let mut is_spared = traffic == Traffic::Frames;
        loop {
            let identity = identities.borrow_and_update().clone();
            if identity.is_some_and(|it| must_end(it.authority(), &certificate, is_spared)) {
                return;
            }
            is_spared |= certificate.party() == Party::Agent;
            if identities.changed().await.is_err() {
                return pending().await;
            }
        }
    })
}

fn must_end(authority: &Authority, certificate: &Certificate, is_spared: bool) -> bool {
    let is_leaving = authority.former.is_some();
    !(is_leaving && is_spared) && authority.disowns(certificate)
}
