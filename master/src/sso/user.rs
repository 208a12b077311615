//! Reads from a provider's claims who a user is, and whether the provider's spec admits them. Pure.

use meros_objects::kinds::identity_provider::{IdentityProvider, qualified};
use serde_json::Value;

use super::SignInError;

const USER_BYTES_MAX: usize = 255;
const UNVERIFIED: &str = "the provider hasn't verified the email address; if users can't choose theirs, an \
                          administrator can add --trust-emails to `meros auth set-provider`";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct User {
    pub(super) principal: String,
    /// Each as `PROVIDER:GROUP`.
    pub(super) groups: Vec<String>,
}

/// The claims of the ID token, and then those of the endpoint `userinfo`.
pub(super) struct Claims(pub(super) Vec<Value>);

impl Claims {
    /// Whether they have all that `spec` names.
    pub(super) fn are_complete(&self, spec: &IdentityProvider) -> bool {
        let mut named =
            [&spec.user_claim, &spec.groups_claim].into_iter().chain(spec.required_claims.keys());
        let needs_email = spec.user_claim == "email" || !spec.domains.is_empty();
        named.all(|it| self.get(it).is_some())
            && (!needs_email || self.verified_email(spec).is_some())
    }

    pub(super) fn user(
        &self,
        provider: &str,
        spec: &IdentityProvider,
    ) -> Result<User, SignInError> {
        let claim = &spec.user_claim;
        let name = match self.get(claim).and_then(Value::as_str) {
            // Many providers let users enter any address.
            Some(_) if claim == "email" => self
                .verified_email(spec)
                .ok_or_else(|| SignInError::Unproven(UNVERIFIED.to_owned()))?,
            name => name.unwrap_or_default(),
        };
        if !(1..=USER_BYTES_MAX).contains(&name.len()) {
            return Err(SignInError::Unproven(format!(
                "the provider sends no claim '{claim}' with a name of up to {USER_BYTES_MAX} bytes"
            )));
        }
        let principal = qualified(provider, &escaped(name));
        if let Err(why) = self.check(spec) {
            return Err(SignInError::Denied { principal, why });
        }
        let groups = self.texts(&spec.groups_claim).map(|it| qualified(provider, &it)).collect();
        Ok(User { principal, groups })
    }

    fn check(&self, spec: &IdentityProvider) -> Result<(), String> {
        let domain = self.verified_email(spec).and_then(|it| Some(it.rsplit_once('@')?.1));
        let is_own = |allowed: &String| domain.is_some_and(|it| it.eq_ignore_ascii_case(allowed));
        if !spec.domains.is_empty() && !spec.domains.iter().any(is_own) {
            let is_unverified = domain.is_none() && self.get("email").is_some();
            let why = if is_unverified {
                UNVERIFIED
            } else {
                "this needs a verified email address in another domain"
            };
            return Err(why.to_owned());
        }
        let mut required = spec.required_claims.iter();
        match required.find(|(name, value)| !self.texts(name).any(|it| it == **value)) {
            Some((name, _)) => Err(format!("the claim '{name}' lacks the required value")),
            None => Ok(()),
        }
    }

    fn get(&self, name: &str) -> Option<&Value> {
        let mut found = self.0.iter().filter_map(|claims| match name.starts_with('/') {
            true => claims.pointer(name),
            false => claims.get(name),
        });
        found.find(|it| !it.is_null())
    }

    /// A claim may be a list or one value.
    fn texts(&self, name: &str) -> impl Iterator<Item = String> {
        let values =
            self.get(name).map(|it| it.as_array().map_or(std::slice::from_ref(it), |it| it));
        values.into_iter().flatten().filter_map(|value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            _ => None,
        })
    }

    fn verified_email(&self, spec: &IdentityProvider) -> Option<&str> {
        let is_verified = |it: &&Value| {
            spec.trust_emails || it["email_verified"] == true || it["email_verified"] == "true"
        };
        self.0.iter().filter(is_verified).find_map(|it| it["email"].as_str())
    }
}

/// Different names stay different, and none has a slash, which would make a namespace of what precedes it.
fn escaped(name: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_graphic() && !b"%/".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_give_a_principal_of_the_provider_or_a_reason() {
        let ann = json!({"email": "ann@a.example", "email_verified": true, "groups": ["x", {}]});
        let name = json!({"userClaim": "name", "groupsClaim": "/realm/roles"});
        for (spec, claims, expected) in [
            (json!({}), json!([ann]), "corp:ann@a.example corp:x"),
            (json!({}), json!([{"email": "ann@a.example"}]), "hasn't verified"),
            (json!({}), json!([{"email": "bob@a.example"}, ann]), "corp:ann@a.example corp:x"),
            (json!({}), json!([{"email": "a@b"}, {"email_verified": true}]), "hasn't verified"),
            (json!({"trustEmails": true, "domains": ["b"]}), json!([{"email": "a@b"}]), "corp:a@b"),
            (
                json!({"trustEmails": true, "domains": ["c"]}),
                json!([{"email": "a@b"}]),
                "another domain",
            ),
            (json!({}), json!([{}]), "no claim 'email'"),
            (json!({"domains": ["A.example"]}), json!([ann]), "corp:ann@a.example"),
            (json!({"domains": ["example"]}), json!([ann]), "in another domain"),
            (json!({"requiredClaims": {"groups": "x"}}), json!([ann]), "corp:ann@a.example corp:x"),
            (json!({"requiredClaims": {"hd": "x"}}), json!([ann]), "the claim 'hd' lacks"),
            (name.clone(), json!([{"name": "a", "realm": {"roles": "r"}}]), "corp:a corp:r"),
            (name.clone(), json!([{"name": "shop/ci %\n"}]), "corp:shop%2Fci%20%25%0A "),
            (name, json!([{"name": "a".repeat(256)}]), "no claim 'name'"),
        ] {
            let claims = Claims(claims.as_array().unwrap().clone());
            let found = match claims.user("corp", &serde_json::from_value(spec).unwrap()) {
                Ok(user) => format!("{} {}", user.principal, user.groups.join(" ")),
                Err(error) => error.to_string(),
            };
            assert!(found.contains(expected), "{found}");
            assert_eq!(found.contains("sign"), !expected.starts_with("corp:"), "{found}");
        }
    }
}
