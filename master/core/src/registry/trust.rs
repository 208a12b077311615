//! The masters' certificate authority.

use std::fmt;

use bytes::Bytes;
use meros_proto::record::BadRecord;
use meros_proto::time::Timestamp;

use crate::registry::field::{Field, Fields, field_struct};

/// Bytes that must not appear in logs, events or answers.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Bytes);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Field for Secret {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        Bytes::take(fields).map(Self)
    }
}

/// The cluster's certificate authority, and the secrets in join tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trust {
    /// The authority's certificate, in DER.
    pub certificate: Bytes,
    /// The private key, in PKCS #8.
    pub key: Secret,
    pub secrets: JoinSecrets,
    /// The previous authority, if there was one.
    pub former: Option<FormerAuthority>,
}

impl Trust {
    /// `None` unless the previous authority was stolen.
    pub fn theft(&self) -> Option<Theft> {
        self.former.as_ref()?.theft
    }
}

/// Without `former`, which is at the end of a snapshot.
impl Field for Trust {
    fn put(&self, out: &mut Vec<u8>) {
        self.certificate.put(out);
        self.key.put(out);
        self.secrets.put(out);
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        let (certificate, key) = (Bytes::take(fields)?, Secret::take(fields)?);
        Ok(Self { certificate, key, secrets: JoinSecrets::take(fields)?, former: None })
    }
}

/// The previous certificate authority. Its certificates remain valid until they expire, unless it was stolen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerAuthority {
    /// The certificate, in DER.
    pub certificate: Bytes,
    /// The current authority's certificate, signed by this one, for hosts that only trust this one.
    pub bridge: Bytes,
    /// When the last certificate expires. From then on, this authority isn't trusted any more.
    pub until: Timestamp,
    /// Set if somebody else has its key. Then `until` is the time of its replacement.
    pub theft: Option<Theft>,
}

field_struct!(FormerAuthority { certificate, bridge, until } without theft);

/// How far the cluster has left an authority that was stolen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Theft {
    /// The members are getting new certificates. Until then they need the old ones for the replicated logs and
    /// for the agents' open links.
    Leaving,
    /// Its certificates open nothing.
    Left,
}

impl Field for Theft {
    fn put(&self, out: &mut Vec<u8>) {
        (*self == Self::Left).put(out);
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        Ok(if bool::take(fields)? { Self::Left } else { Self::Leaving })
    }
}

/// The secrets in tokens with which hosts join the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinSecrets {
    /// For new masters.
    pub master: Secret,
    /// For new agents.
    pub agent: Secret,
}

field_struct!(JoinSecrets { master, agent });
