//! API tokens. The masters keep only a hash of each.

use serde::{Deserialize, Serialize};

use crate::grant::check_grants;
use crate::{Kind, Object, Spec, check_name};

/// The most groups of a token.
const GROUPS_MAX: usize = 8;
const TTL_SECONDS_DEFAULT: u64 = 30 * 24 * 3_600;
/// The longest lifetime, other than none.
const TTL_DAYS_MAX: u64 = 3_650;

/// The spec of a token. It can't be changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Token {
    /// Who its holder is; the token's name by default. Outside `default` the namespace is put before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// Its own grants.
    pub policies: Vec<String>,
    /// It also has the grants of these groups.
    pub groups: Vec<String>,
    /// Its lifetime. With 0 it never expires.
    pub ttl_seconds: u64,
}

/// What the masters add to a token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TokenStatus {
    /// Who its holder is: `ci`, or `shop/ci`.
    pub principal: String,
    /// As in `2014-03-01T23:12:45.123Z`, or `never`.
    pub expires: String,
    /// The SHA-256 of its text, in hexadecimal.
    pub hash: String,
    /// Set if it is the session of a provider's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<Origin>,
}

/// Who has created a token. It is the field `creator` of the status, which sessions and tokens of release 0.4.0 lack.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Creator {
    /// The principal of the request.
    pub principal: String,
    /// The API token of the request, as lists name it: `ci`, or `shop/ci`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// Where the holder of a session has signed in.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The name of the identity provider.
    pub provider: String,
    /// Its epoch at that time.
    pub epoch: String,
    /// The user's groups there, as far as they gave rights.
    pub provider_groups: Vec<String>,
}

/// Whether an object is the token of a session.
pub fn is_session(object: &Object) -> bool {
    object.key.kind == Token::KIND.name && object.status.get("session").is_some()
}

impl Default for Token {
    fn default() -> Self {
        Self {
            principal: None,
            policies: Vec::new(),
            groups: Vec::new(),
            ttl_seconds: TTL_SECONDS_DEFAULT,
        }
    }
}

impl Spec for Token {
    const KIND: Kind = Kind {
        name: "token",
        plural: "tokens",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[
            ("PRINCIPAL", "/status/principal"),
            ("POLICIES", "/spec/policies"),
            ("GROUPS", "/spec/groups"),
            ("EXPIRES", "/status/expires"),
            ("CREATOR", "/status/creator/principal"),
        ],
    };

    fn validate(&self) -> Result<(), String> {
        check_grants(&self.policies)?;
        if self.policies.is_empty() && self.groups.is_empty() {
            return Err("policies: a token needs a policy or a group".to_owned());
        }
        if self.groups.len() > GROUPS_MAX {
            return Err(format!("groups: there are more than {GROUPS_MAX}"));
        }
        if self.ttl_seconds > TTL_DAYS_MAX * 24 * 3_600 {
            return Err(format!("ttlSeconds: it is more than {TTL_DAYS_MAX} days"));
        }
        self.groups
            .iter()
            .try_for_each(|it| check_name(it))
            .map_err(|it| format!("groups: {it}"))?;
        self.principal
            .as_deref()
            .map_or(Ok(()), check_name)
            .map_err(|it| format!("principal: {it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_keeps_its_holder_and_its_creator() {
        let sample = include_str!("../../../../../tests/formats/0.5.0/token.json");
        let object: Object = serde_json::from_str(sample).unwrap();
        assert_eq!(TokenStatus::deserialize(&object.status).unwrap().principal, "shop/ci");
        let creator = Creator::deserialize(&object.status["creator"]).unwrap();
        assert_eq!(creator.token.as_deref(), Some("shop/ann"));
    }
}
