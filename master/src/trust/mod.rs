//! The cluster's own public key infrastructure: members have certificates of an authority that the
//! masters share.
//!
//! The authority's key is in the registry ([`meros_master_core::registry::Trust`]), so that any
//! master can sign certificates. [`authority`] signs, [`enrolment`] first checks a new host's join
//! token, [`renewal`] renews this master's own certificate.
//!
//! The authority can be replaced without downtime. The old one also signs the new one's
//! certificate, and that signature is sent along with certificates of the new one, so members that
//! know only the old one still accept them. Masters trust both until the last certificate of the
//! old one has expired. Connected agents get new certificates immediately.

mod authority;
mod enrolment;
mod join_commands;
mod renewal;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use authority::{create_authority, new_secrets, replacement, tokens};
pub(crate) use enrolment::EnrolmentService;
pub(crate) use join_commands::print_join_commands;
pub(crate) use renewal::CertificateRenewer;
