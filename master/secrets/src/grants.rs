//! A grant proves that a leader sent a reference to an agent: `NAMESPACE:SCOPE:MAC`.
//!
//! A new leader knows tasks only from their agents, which could invent them. So it believes the grant. The scope is
//! the id of the only version that the agent may get, or for an external secret the time of the launch.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use meros_access::random;
use meros_master_term::objects::{ObjectError, put_row};
use meros_master_term::store::ReservedRows;
use meros_proto::ids::AgentId;
use meros_proto::state::{Change, change};
use ring::hmac;
use tokio::sync::OnceCell;

/// The row with the key. It opens no value, so it needs no more protection than the authority's key has.
const ROW: &str = "grants/1";

#[derive(Default)]
pub(super) struct Grants(OnceCell<hmac::Key>);

/// Who may ask for what.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) agent: &'a AgentId,
    pub(super) reference: &'a str,
    pub(super) key: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grant<'a> {
    pub(super) namespace: &'a str,
    pub(super) scope: &'a str,
}

impl Grants {
    pub(super) fn is_loaded(&self) -> bool {
        self.0.initialized()
    }

    /// Reads the cluster's key, or creates it.
    pub(super) async fn load(&self, rows: &ReservedRows) -> Result<(), ObjectError> {
        let load = async || loop {
            if let Some(row) = rows.latest(ROW).await? {
                return Ok(hmac::Key::new(hmac::HMAC_SHA256, &row.value));
            }
            let put = put_row(ROW.to_owned(), random::<32>().to_vec());
            rows.commit(vec![Change { expect: Some(change::Expect::Absent(true)), ..put }]).await?;
        };
        self.0.get_or_try_init(load).await.map(drop)
    }

    /// Before the key is loaded, the result is invalid.
    pub(super) fn issue(&self, subject: Subject<'_>, grant: Grant<'_>) -> String {
        let tag = self.0.get().map(|key| hmac::sign(key, &signed(subject, grant)));
        let tag = tag.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it)).unwrap_or_default();
        format!("{}:{}:{tag}", grant.namespace, grant.scope)
    }

    pub(super) fn verify<'a>(&self, subject: Subject<'_>, text: &'a str) -> Option<Grant<'a>> {
        let (namespace, rest) = text.split_once(':')?;
        let (scope, tag) = rest.split_once(':')?;
        let (grant, tag) = (Grant { namespace, scope }, BASE64_URL_SAFE_NO_PAD.decode(tag).ok()?);
        hmac::verify(self.0.get()?, &signed(subject, grant), &tag).ok().map(|()| grant)
    }
}

fn signed(Subject { agent, reference, key }: Subject<'_>, grant: Grant<'_>) -> Vec<u8> {
    let all = (agent.as_str(), reference, key, grant.namespace, grant.scope);
    serde_json::to_vec(&all).expect("texts are JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_holds_for_one_agent_reference_namespace_and_version() {
        let grants = || Grants(OnceCell::from(hmac::Key::new(hmac::HMAC_SHA256, &random::<32>())));
        let [agent, other] = ["a", "b"].map(|it| AgentId::parse(it).expect("an id"));
        let subject = Subject { agent: &agent, reference: "db", key: Some("user") };
        let (ours, grant) = (grants(), Grant { namespace: "shop", scope: "v1" });
        let text = ours.issue(subject, grant);
        assert_eq!(ours.verify(subject, &text), Some(grant));
        for (subject, text) in [
            (Subject { agent: &other, ..subject }, text.clone()),
            (Subject { reference: "db?signal=1", ..subject }, text.clone()),
            (Subject { key: None, ..subject }, text.clone()),
            (subject, text.replacen("shop", "bank", 1)),
            (subject, text.replacen("v1", "v2", 1)),
            (subject, grants().issue(subject, grant)),
            (subject, Grants::default().issue(subject, grant)),
        ] {
            assert_eq!(ours.verify(subject, &text), None, "{subject:?} {text}");
        }
    }
}
