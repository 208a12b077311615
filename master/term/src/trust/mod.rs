//! The cluster's own public key infrastructure: members have certificates of an authority that the
//! masters share.
//!
//! The authority's key is in the registry ([`meros_master_core::registry::Trust`]), so that any
//! master can sign certificates. [`authority`] signs, [`enrolment`] first checks a new host's token
//! ([`join_tokens`]), [`renewal`] renews this master's own certificate, and [`revocation`] shuts out removed
//! agents.
//!
//! The authority can be replaced without downtime. The old one also signs the new one's
//! certificate, and that signature is sent along with certificates of the new one, so members that
//! know only the old one still accept them. Masters trust both until the last certificate of the
//! old one has expired. Connected agents get new certificates immediately. After a [`theft`] the old one is
//! trusted only for seconds.
//!
//! A host joins with a token that identifies the authority by its digest, and receives a certificate that states
//! its role, master or agent, independent of its address. From then on masters communicate with each other and with
//! agents only over TLS.
//!
//! Certificates of agents and gateways have no host names. An agent's names its *holder*, which stays the same
//! through renewals, and the registry binds each agent id to the holder that registered it
//! (`master/core/src/registry/holders.rs`). The agent then has its id put into the certificate, before it starts a
//! task. Marking it gone revokes the holder. Marathon and the batch framework get certificates for their roles in
//! the same way (`proto/runtime/src/tls/membership.rs`). Roles call each other through
//! `proto/runtime/src/client/role.rs`, which names the expected peer. Expiring join tokens are signed, not stored.
//!
//! A cluster without `--init` has one master and no certificates, like a Mesos cluster.

mod authority;
mod enrolment;
mod join_commands;
mod join_tokens;
mod renewal;
mod revocation;
#[cfg(test)]
pub(crate) mod tests;
pub mod theft;

pub use authority::{create_authority, new_secrets, replacement};
pub use enrolment::{EnrolmentService, NAMES_MAX};
pub use join_commands::print_join_commands;
pub use join_tokens::{TOKEN_TTL, tokens};
pub use renewal::{CertificateRenewer, has_names};
pub use revocation::Revocations;
