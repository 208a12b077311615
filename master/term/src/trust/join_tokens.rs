//! The secrets in join tokens.
//!
//! ```text
//! lasting   the secret in the registry
//! expiring  seconds since the Unix epoch ~ their HMAC under that secret
//! ```
//!
//! So no token is stored, any master can check one, and changing the registry's secrets revokes all.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as TEXT;
use meros_master_core::registry::Trust;
use meros_runtime::tls::Party;
use meros_runtime::tls::token::{Digest, JoinToken};
use ring::digest::{SHA256, digest};
use ring::hmac::{self, HMAC_SHA256};

/// How long tokens are valid, unless an operator asks for another time.
pub const TOKEN_TTL: Duration = Duration::from_hours(24);

/// Why a host can't join with a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadToken {
    #[error("its token is invalid: `meros join-token` on a server prints valid ones")]
    Invalid,
    #[error("its token has expired: `meros join-token` on a server prints new ones")]
    Expired,
}

/// The join tokens for servers and agents. `until` is their expiry, since the Unix epoch.
pub fn tokens(trust: &Trust, until: Option<Duration>) -> [JoinToken; 2] {
    [Party::Master, Party::Agent].map(|party| JoinToken {
        authority: Digest::of(&trust.certificate),
        party,
        secret: secret(trust, party, until.map(|until| until.as_secs())),
    })
}

/// Checks the secret with which a `party` wants to join `now`, since the Unix epoch.
pub(super) fn check(
    trust: &Trust,
    party: Party,
    shown: &str,
    now: Duration,
) -> Result<(), BadToken> {
    let until = shown.split_once('~').and_then(|(until, _)| until.parse().ok());
    // In constant time: it depends only on the digests.
    let [shown, wanted] =
        [shown, &secret(trust, party, until)].map(|it| digest(&SHA256, it.as_bytes()));
    match until {
        _ if shown.as_ref() != wanted.as_ref() => Err(BadToken::Invalid),
        Some(until) if until < now.as_secs() => Err(BadToken::Expired),
        _ => Ok(()),
    }
}

fn secret(trust: &Trust, party: Party, until: Option<u64>) -> String {
    let lasting = match party.token() {
        Party::Agent => &trust.secrets.agent.0,
        _ => &trust.secrets.master.0,
    };
    let Some(until) = until else { return String::from_utf8_lossy(lasting).into_owned() };
    let tag = hmac::sign(&hmac::Key::new(HMAC_SHA256, lasting), &until.to_be_bytes());
    format!("{until}~{}", TEXT.encode(tag))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trust::{create_authority, new_secrets};

    #[test]
    fn a_token_admits_its_roles_until_it_expires_or_the_secrets_change() {
        let (trust, at) = (create_authority(), Duration::from_secs);
        let [server, agent] = tokens(&trust, Some(at(100))).map(|it| it.secret);
        let [_, lasting] = tokens(&trust, None).map(|it| it.secret);
        let (prolonged, cut) = (agent.replacen("100", "900", 1), &agent[4..]);
        for (party, secret, now, verdict) in [
            (Party::Agent, &*agent, 100, Ok(())),
            (Party::Agent, &agent, 101, Err(BadToken::Expired)),
            (Party::Agent, &prolonged, 101, Err(BadToken::Invalid)),
            (Party::Agent, cut, 0, Err(BadToken::Invalid)),
            (Party::Agent, &lasting, u64::MAX, Ok(())),
            (Party::Master, &agent, 0, Err(BadToken::Invalid)),
            (Party::Marathon, &agent, 0, Err(BadToken::Invalid)),
            (Party::Master, &server, 0, Ok(())),
            (Party::Batch, &server, 0, Ok(())),
        ] {
            assert_eq!(check(&trust, party, secret, at(now)), verdict, "{party:?} {secret} {now}");
        }
        let changed = Trust { secrets: new_secrets(), ..trust };
        assert_eq!(check(&changed, Party::Agent, &agent, at(0)), Err(BadToken::Invalid));
    }
}
