//! Assertions: a master's signed word about a caller, for one audience and about a minute.
//!
//! An assertion is `mra_`, a statement in JSON, a dot, and the signature with the master's certificate, both in
//! base64url. It is checked when a request arrives. The master that passed the request on ends it if the
//! caller's token is revoked.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meros_runtime::sync::lock;
use meros_runtime::tls::Party;
use meros_runtime::tls::identity::{Identities, Identity};
use serde::{Deserialize, Serialize};

use crate::Subject;
use crate::refusal::{CLOCKS_DIFFER, WRONG_CREDENTIALS};

pub(crate) const PREFIX: &str = "mra_";
/// Keeps these signatures apart from others of the same key.
const PURPOSE: &str = "assertion";

const LIFETIME: Duration = Duration::from_secs(60);
/// How long a maker hands out the same assertion.
const REUSE: Duration = Duration::from_secs(20);
/// How far the clocks of maker and audience may differ.
const CLOCK_SKEW: Duration = Duration::from_secs(30);
const ASSERTION_BYTES_MAX: usize = 64 << 10;
/// The most assertions that a maker or an audience remembers.
const CACHED_MAX: usize = 1_024;

/// Who an assertion is for. No audience can use one at another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Audience {
    Master,
    Marathon,
    Batch,
    /// The agent that registered with this address.
    Agent(SocketAddr),
}

#[derive(Clone, Serialize, Deserialize)]
struct Statement {
    audience: Audience,
    /// In seconds since the Unix epoch.
    issued: u64,
    #[serde(flatten)]
    subject: Subject,
}

/// Makes assertions with a master's key, and reuses them: a signature costs more than passing a request on.
pub struct Assertions {
    identities: Identities,
    made: Mutex<HashMap<(Audience, Subject), (u64, String)>>,
}

impl Assertions {
    pub fn new(identities: Identities) -> Self {
        Self { identities, made: Mutex::default() }
    }

    /// With an identity that is never renewed.
    pub fn of(identity: Identity) -> Self {
        Self::new(tokio::sync::watch::channel(Some(Arc::new(identity))).1)
    }

    /// The header `Authorization` for a request of `subject`. `None`: this master has no certificate yet.
    pub fn header(&self, audience: Audience, subject: Subject) -> Option<String> {
        let (key, issued) = ((audience, subject), now());
        let is_fresh = |made: u64| (made..made + REUSE.as_secs()).contains(&issued);
        if let Some((_, header)) = lock(&self.made).get(&key).filter(|it| is_fresh(it.0)) {
            return Some(header.clone());
        }
        let identity = self.identities.borrow().clone()?;
        let statement = Statement { audience, issued, subject: key.1.clone() };
        let statement = serde_json::to_vec(&statement).expect("names and numbers are JSON");
        let parts = [identity.sign(PURPOSE, &statement), statement];
        let [signature, statement] = parts.map(|it| URL_SAFE_NO_PAD.encode(it));
        let header = format!("Bearer {PREFIX}{statement}.{signature}");
        remember(&mut lock(&self.made), key, (issued, header.clone()));
        Some(header)
    }
}

/// Checks the assertions for one audience.
pub(crate) struct Verifier {
    audience: Audience,
    identities: Identities,
    /// Those whose signature is right.
    verified: Mutex<HashMap<String, Statement>>,
}

impl Verifier {
    pub(crate) fn new(audience: Audience, identities: Identities) -> Self {
        Self { audience, identities, verified: Mutex::default() }
    }

    /// # Errors
    /// The reason for the 401.
    pub(crate) fn verify(&self, assertion: &str) -> Result<Subject, &'static str> {
        let known = lock(&self.verified).get(assertion).cloned();
        let statement = known.or_else(|| self.open(assertion)).ok_or(WRONG_CREDENTIALS)?;
        statement.check(self.audience, now())
    }

    fn open(&self, assertion: &str) -> Option<Statement> {
        let parts = assertion.strip_prefix(PREFIX).filter(|it| it.len() <= ASSERTION_BYTES_MAX)?;
        let (statement, signature) = parts.split_once('.')?;
        let [statement, signature] = [statement, signature].map(|it| URL_SAFE_NO_PAD.decode(it));
        let (statement, identity) = (statement.ok()?, self.identities.borrow().clone()?);
        identity.verify(Party::Master, PURPOSE, &statement, &signature.ok()?).ok()?;
        let statement: Statement = serde_json::from_slice(&statement).ok()?;
        remember(&mut lock(&self.verified), assertion.to_owned(), statement.clone());
        Some(statement)
    }
}

impl Statement {
    fn check(self, audience: Audience, now: u64) -> Result<Subject, &'static str> {
        let (skew, lifetime) = (CLOCK_SKEW.as_secs(), LIFETIME.as_secs());
        if self.audience != audience {
            return Err("The assertion is for another role or agent");
        }
        if self.issued > now + skew || self.issued.saturating_add(lifetime + skew) < now {
            return Err(CLOCKS_DIFFER);
        }
        Ok(self.subject)
    }
}

/// A full cache starts anew: its entries are of use for seconds only.
fn remember<K: Eq + std::hash::Hash, V>(cache: &mut HashMap<K, V>, key: K, value: V) {
    if cache.len() >= CACHED_MAX {
        cache.clear();
    }
    cache.insert(key, value);
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_holds_for_its_audience_and_about_a_minute() {
        let agent = |port| Audience::Agent(SocketAddr::from(([10, 0, 0, 1], port)));
        let statement =
            Statement { audience: agent(1), issued: 1_000, subject: Subject::key_holder() };
        for (audience, now, holds) in [
            (agent(1), 969, false),
            (agent(1), 970, true),
            (agent(1), 1_090, true),
            (agent(1), 1_091, false),
            (agent(2), 1_000, false),
            (Audience::Master, 1_000, false),
        ] {
            assert_eq!(statement.clone().check(audience, now).is_ok(), holds, "{audience:?} {now}");
        }
    }
}
