//! The masters' certificate authority, the secrets in join tokens, agents' certificates and the recovery key.

use std::sync::Arc;

use bytes::Bytes;
use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;

use super::activity::expect;
use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{FormerAuthority, JoinSecrets, Rejected, Secret, State, Theft, Trust};

/// The cluster got a certificate authority: its members authenticate each other by certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustEstablished {
    pub trust: Trust,
}

field_struct!(TrustEstablished { trust });

impl Operation for TrustEstablished {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.trust {
            Some(_) => Err(Rejected::TrustEstablished),
            None => Ok(()),
        }
    }

    fn apply(&self, state: &mut State) {
        state.trust = Some(Arc::new(self.trust.clone()));
    }
}

/// New join secrets invalidate all earlier join tokens. Hosts that have already joined aren't
/// affected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinSecretsChanged {
    pub secrets: JoinSecrets,
}

field_struct!(JoinSecretsChanged { secrets });

impl Operation for JoinSecretsChanged {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.trust {
            Some(_) => Ok(()),
            None => Err(Rejected::NoTrust),
        }
    }

    fn apply(&self, state: &mut State) {
        if let Some(trust) = &mut state.trust {
            Arc::make_mut(trust).secrets = self.secrets.clone();
        }
    }
}

/// The certificate authority was replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorityRenewed {
    /// The new certificate, in DER.
    pub certificate: Bytes,
    /// The new private key, in PKCS #8.
    pub key: Secret,
    /// The new certificate, signed by the previous authority.
    pub bridge: Bytes,
    /// When the authority was replaced.
    pub at: Timestamp,
    /// When the last certificate of the previous authority expires.
    pub until: Timestamp,
}

field_struct!(AuthorityRenewed { certificate, key, bridge, at, until });

impl Operation for AuthorityRenewed {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        let trust = state.trust.as_ref().ok_or(Rejected::NoTrust)?;
        match &trust.former {
            Some(former) if former.theft == Some(Theft::Leaving) => Err(Rejected::LeavingAuthority),
            Some(former) if former.theft.is_none() && former.until > self.at => {
                Err(Rejected::RenewedLately(former.until))
            }
            _ => Ok(()),
        }
    }

    fn apply(&self, state: &mut State) {
        let Some(trust) = &mut state.trust else { return };
        let trust = Arc::make_mut(trust);
        let certificate = std::mem::replace(&mut trust.certificate, self.certificate.clone());
        trust.key = self.key.clone();
        let (bridge, until) = (self.bridge.clone(), self.until);
        trust.former = Some(FormerAuthority { certificate, bridge, until, theft: None });
    }
}

/// The authority and the join secrets were replaced, because somebody else has them. An earlier authority that was
/// still trusted isn't any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorityStolen {
    pub renewal: AuthorityRenewed,
    pub secrets: JoinSecrets,
}

field_struct!(AuthorityStolen { renewal, secrets });

impl Operation for AuthorityStolen {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.trust.as_ref().ok_or(Rejected::NoTrust)?.theft() {
            Some(Theft::Leaving) => Err(Rejected::LeavingAuthority),
            _ => Ok(()),
        }
    }

    fn apply(&self, state: &mut State) {
        self.renewal.apply(state);
        JoinSecretsChanged { secrets: self.secrets.clone() }.apply(state);
        set_theft(state, Theft::Leaving);
    }
}

/// The certificates of the stolen authority stop working.
///
/// A master that has stored this entry knows that the one before it is committed. So a majority has new certificates
/// before any master refuses the old ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StolenAuthorityLeft {
    /// The stolen authority's certificate, in DER.
    pub certificate: Bytes,
}

field_struct!(StolenAuthorityLeft { certificate });

impl Operation for StolenAuthorityLeft {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        let former = state.trust.as_ref().and_then(|trust| trust.former.as_ref());
        match former.is_some_and(|it| it.theft.is_some() && it.certificate == self.certificate) {
            true => Ok(()),
            false => Err(Rejected::NotStolen),
        }
    }

    fn apply(&self, state: &mut State) {
        set_theft(state, Theft::Left);
    }
}

fn set_theft(state: &mut State, theft: Theft) {
    if let Some(former) = state.trust.as_mut().and_then(|it| Arc::make_mut(it).former.as_mut()) {
        former.theft = Some(theft);
    }
}

/// An agent's id belongs to the holder of a certificate from now on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentBound {
    /// Must be admitted or unreachable.
    pub agent: AgentId,
    pub holder: String,
}

field_struct!(AgentBound { agent, holder });

impl Operation for AgentBound {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.holders.of(&self.agent) {
            Some(_) => Err(Rejected::AgentBound(self.agent.clone())),
            None => expect(state, &self.agent, |_| true),
        }
    }

    fn apply(&self, state: &mut State) {
        state.holders.bind(self.agent.clone(), self.holder.clone());
    }
}

/// Backups are encrypted to this public key from now on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryKeySet {
    pub key: Bytes,
    /// Whether there may be one already.
    pub replaces: bool,
}

field_struct!(RecoveryKeySet { key, replaces });

impl Operation for RecoveryKeySet {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match &state.recovery_key {
            Some(key) if *key != self.key && !self.replaces => Err(Rejected::HasRecoveryKey),
            _ => Ok(()),
        }
    }

    fn apply(&self, state: &mut State) {
        state.recovery_key = Some(self.key.clone());
    }
}
