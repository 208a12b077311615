//! The masters' certificate authority.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::time::Now;

use crate::input::ReplyTo;
use crate::output::{Answer, Effect, Refusal};
use crate::registry::ops::{
    AuthorityRenewed, AuthorityStolen, JoinSecretsChanged, RecoveryKeySet, StolenAuthorityLeft,
    TrustEstablished,
};
use crate::registry::{JoinSecrets, Op, Secret, Trust};
use crate::{Master, Out};

/// Changes of the masters' certificate authority, join secrets and recovery key.
#[derive(Debug, Clone)]
pub enum TrustOrder {
    /// Creates the authority. There must be none.
    Establish(Trust),
    /// Replaces the join secrets, which invalidates earlier join tokens.
    ChangeSecrets(JoinSecrets),
    SetRecoveryKey(RecoveryKeySet),
    /// Replaces the certificate authority.
    Renew {
        /// The new certificate, in DER.
        certificate: Bytes,
        /// The new private key, in PKCS #8.
        key: Secret,
        /// The new certificate, signed by the current authority.
        bridge: Bytes,
        /// How long certificates of the current authority remain valid.
        good_for: Duration,
    },
    /// Replaces a stolen authority, and the join secrets. The fields are those of `Renew`.
    ReplaceStolen {
        certificate: Bytes,
        key: Secret,
        bridge: Bytes,
        secrets: JoinSecrets,
    },
    /// Ends all trust in that one.
    LeaveStolen(StolenAuthorityLeft),
}

impl Master {
    pub(crate) fn order_trust(
        &mut self,
        now: Now,
        reply: ReplyTo,
        order: TrustOrder,
        out: &mut Out,
    ) {
        let op: Op = match order {
            TrustOrder::Establish(trust) => TrustEstablished { trust }.into(),
            TrustOrder::ChangeSecrets(secrets) => JoinSecretsChanged { secrets }.into(),
            TrustOrder::SetRecoveryKey(op) => op.into(),
            TrustOrder::LeaveStolen(op) => op.into(),
            TrustOrder::ReplaceStolen { certificate, key, bridge, secrets } => {
                let renewal =
                    AuthorityRenewed { certificate, key, bridge, at: now.wall, until: now.wall };
                AuthorityStolen { renewal, secrets }.into()
            }
            TrustOrder::Renew { certificate, key, bridge, good_for } => {
                let (at, until) = (now.wall, now.wall + good_for);
                AuthorityRenewed { certificate, key, bridge, at, until }.into()
            }
        };
        let answer = match self.registry.propose(op, out) {
            Ok(()) => Answer::Done,
            Err(rejected) => Answer::Refused(Refusal::Invalid(rejected.to_string())),
        };
        out.effect(Effect::Reply { to: reply, answer });
    }
}
