//! Providers of OpenID Connect, at which users sign in.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Spec, Table, check_label_name};

/// The most entries of each list.
const ENTRIES_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 1 << 10;
const AUTHORITY_BYTES_MAX: usize = 32 << 10;
const SESSION_SECONDS_DEFAULT: u64 = 12 * 3_600;
const SESSION_DAYS_MAX: u64 = 30;

/// The spec of an identity provider.
#[derive(Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct IdentityProvider {
    /// Its URL, exactly as in its ID tokens.
    pub issuer: String,
    /// The cluster's name there.
    pub client_id: String,
    /// Only in a PUT, since it is stored apart. An empty one removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
    /// Replaces the client in the device flow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_client_id: Option<String>,
    /// As `client_secret`, for that client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_client_secret: Option<String>,
    /// Certificates in PEM that may sign the provider's, beside those of the masters' hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority: Option<String>,
    /// They are requested beside `openid`.
    pub scopes: Vec<String>,
    /// The claim with a user's name. The name of a claim that begins with `/` is a JSON pointer.
    pub user_claim: String,
    /// The claim with a user's groups.
    pub groups_claim: String,
    /// Whether all its email addresses count as verified.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub trust_emails: bool,
    /// If there are any, a user needs a verified email address in one of them.
    pub domains: Vec<String>,
    /// Claims that must have or include a value.
    pub required_claims: BTreeMap<String, String>,
    /// How long a session lasts.
    pub session_seconds: u64,
}

/// What the masters add to an identity provider.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProviderStatus {
    /// Random, and new with each change of the spec. A session is valid only in the epoch in which it began.
    pub epoch: String,
    /// Names the row with the client secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret_id: Option<String>,
    /// The same for the client of the device flow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_client_secret_id: Option<String>,
}

impl Default for IdentityProvider {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client_id: String::new(),
            client_secret: None,
            device_client_id: None,
            device_client_secret: None,
            authority: None,
            scopes: vec!["email".into(), "profile".into()],
            user_claim: "email".into(),
            groups_claim: "groups".into(),
            trust_emails: false,
            domains: Vec::new(),
            required_claims: BTreeMap::new(),
            session_seconds: SESSION_SECONDS_DEFAULT,
        }
    }
}

impl Spec for IdentityProvider {
    const KIND: Kind = Kind {
        name: "identity-provider",
        plural: "identity-providers",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("ISSUER", "/spec/issuer"), ("CLIENT", "/spec/clientId")],
    };

    fn validate(&self) -> Result<(), String> {
        check_texts("issuer", [&self.issuer])?;
        check_texts("clientId", [&self.client_id])?;
        check_texts("clientSecret", self.client_secret.iter().filter(|it| !it.is_empty()))?;
        check_texts("deviceClientId", &self.device_client_id)?;
        let device_secret = self.device_client_secret.as_ref().filter(|it| !it.is_empty());
        check_texts("deviceClientSecret", device_secret)?;
        if device_secret.is_some() && self.device_client_id.is_none() {
            return Err("deviceClientSecret: it needs deviceClientId".to_owned());
        }
        check_texts("scopes", &self.scopes)?;
        check_texts("userClaim", [&self.user_claim])?;
        check_texts("groupsClaim", [&self.groups_claim])?;
        check_texts("domains", &self.domains)?;
        check_texts("requiredClaims", self.required_claims.keys())?;
        check_texts("requiredClaims", self.required_claims.values())?;
        if self.authority.as_ref().is_some_and(|it| it.len() > AUTHORITY_BYTES_MAX) {
            return Err(format!("authority: it has more than {} KiB", AUTHORITY_BYTES_MAX >> 10));
        }
        if self.authority.as_ref().is_some_and(|it| it.contains("PRIVATE KEY")) {
            return Err("authority: it has a private key".to_owned());
        }
        match (1..=SESSION_DAYS_MAX * 24 * 3_600).contains(&self.session_seconds) {
            true => Ok(()),
            false => Err(format!("sessionSeconds: it must be from 1 s to {SESSION_DAYS_MAX} days")),
        }
    }
}

impl Table {
    /// The current [`ProviderStatus::epoch`] of a provider.
    pub fn epoch_of(&self, provider: &str) -> Option<&str> {
        self.get(&Key::of::<IdentityProvider>("", provider))?.status["epoch"].as_str()
    }
}

/// The principal of a provider's user, or the name of its group. No token or password has a principal with a
/// colon. Only the first colon counts, and without a slash no principal belongs to a namespace.
pub fn qualified(provider: &str, name: &str) -> String {
    format!("{provider}:{name}")
}

/// A provider's name begins its users' principals, and `meros:` begins those of the masters.
fn check_name(name: &str) -> Result<(), String> {
    check_label_name(name)?;
    (name != "meros").then_some(()).ok_or_else(|| "the name 'meros' is reserved".to_owned())
}

fn check_texts<'a>(field: &str, texts: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    texts.into_iter().enumerate().try_for_each(|(index, text)| match text.len() {
        _ if index >= ENTRIES_MAX => Err(format!("{field}: there are more than {ENTRIES_MAX}")),
        1..=TEXT_BYTES_MAX if !text.contains(char::is_control) => Ok(()),
        _ => Err(format!("{field}: it must be a line of 1 to {TEXT_BYTES_MAX} bytes")),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_spec_needs_its_issuer_and_client_and_keeps_to_the_limits() {
        let check = |field: &str, value| {
            let mut spec = json!({"issuer": "https://id.example", "clientId": "meros"});
            spec[field] = value;
            IdentityProvider::normalize(spec).map(drop)
        };
        assert_eq!(check("clientSecret", json!("")), Ok(()));
        for (field, value) in [
            ("issuer", json!("")),
            ("clientSecret", json!("two\nlines")),
            ("scopes", json!(vec!["a"; ENTRIES_MAX + 1])),
            ("requiredClaims", json!({"hd": ""})),
            ("authority", json!("-----BEGIN PRIVATE KEY-----")),
            ("sessionSeconds", json!(0)),
            ("domain", json!("example.com")),
        ] {
            assert!(check(field, value).is_err_and(|why| why.starts_with(field)), "{field}");
        }
        assert!(check_name("meros").is_err() && check_name("a:b").is_err());
    }

    #[test]
    fn the_stored_options_of_0_4_0_are_read_whole() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/identity-provider.json");
        let stored: serde_json::Value = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(IdentityProvider::deserialize(&stored["spec"]).unwrap()), stored["spec"]);
        assert_eq!(
            json!(ProviderStatus::deserialize(&stored["status"]).unwrap()),
            stored["status"]
        );
    }

    #[test]
    fn a_provider_without_them_has_no_field_that_0_3_0_refuses() {
        let stored = json!(IdentityProvider::default()).to_string();
        assert!(!stored.contains("trust") && !stored.contains("device"), "{stored}");
    }
}
