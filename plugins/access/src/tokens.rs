//! Executors' tokens: JSON web tokens (RFC 7519) signed with HMAC-SHA256, as in Mesos.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::{Authenticated, Authenticator, Claims, Realm, SecretGenerator};
use meros_runtime::whole_file;
use ring::hmac::{self, HMAC_SHA256};
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Map, Value};

const KEY_BYTES: usize = 32;

/// The only supported header.
const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// Generates executors' tokens and authenticates executors with them. Passes other realms on to
/// another authenticator.
#[derive(Clone)]
pub struct Tokens {
    key: hmac::Key,
    elsewhere: Arc<dyn Authenticator>,
}

impl Tokens {
    /// `key` signs the tokens. `elsewhere` authenticates callers other than executors.
    pub fn new(key: &[u8], elsewhere: Arc<dyn Authenticator>) -> Self {
        Self { key: hmac::Key::new(HMAC_SHA256, key), elsewhere }
    }

    /// Has executors authenticate with tokens whose key is in the file `path`, which is created if it is
    /// missing. Changes nothing if `plugins` make tokens already.
    ///
    /// # Errors
    /// The file can't be read or written.
    pub fn require(plugins: &mut Plugins, path: &Path) -> io::Result<()> {
        if plugins.secret_generator.is_some() {
            return Ok(());
        }
        let key = match std::fs::read(path) {
            Ok(key) if key.len() >= KEY_BYTES => key,
            Ok(_) => return Err(io::Error::other("the key is too short")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut key = vec![0; KEY_BYTES];
                SystemRandom::new()
                    .fill(&mut key)
                    .map_err(|_| io::Error::other("no random bytes"))?;
                whole_file::replace(path, &key, 0o600).map(|()| key)?
            }
            Err(error) => return Err(error),
        };
        let tokens = Arc::new(Self::new(&key, Arc::clone(&plugins.authenticator)));
        plugins.secret_generator = Some(tokens.clone());
        plugins.authenticator = tokens;
        Ok(())
    }

    /// The claims of a valid token that hasn't expired.
    fn read(&self, token: &str) -> Option<Claims> {
        let (signed, signature) = token.rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        hmac::verify(&self.key, signed.as_bytes(), &signature).ok()?;
        let (header, payload) = signed.split_once('.')?;
        let decoded = |part: &str| -> Option<Map<String, Value>> {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
        };
        if decoded(header)?.get("alg")? != "HS256" {
            return None;
        }
        let claims = decoded(payload)?;
        let is_over = claims.get("exp").is_some_and(|end| {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
            end.as_f64().is_none_or(|end| end <= now)
        });
        let texts = claims.into_iter().filter_map(|(name, value)| match value {
            Value::String(text) => Some((name, text)),
            _ => None,
        });
        (!is_over).then(|| texts.collect())
    }
}

impl SecretGenerator for Tokens {
    fn generate(&self, claims: &Claims) -> String {
        let encoded = |text: &str| URL_SAFE_NO_PAD.encode(text);
        let payload = Value::from_iter(claims.clone()).to_string();
        let signed = format!("{}.{}", encoded(HEADER), encoded(&payload));
        let signature = hmac::sign(&self.key, signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

impl Authenticator for Tokens {
    fn authenticate(&self, realm: Realm, authorization: Option<&str>) -> Authenticated {
        if realm != Realm::AgentExecutor {
            return self.elsewhere.authenticate(realm, authorization);
        }
        let token = authorization.and_then(|value| {
            let (scheme, token) = value.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
        });
        match token.and_then(|token| self.read(token)) {
            Some(claims) => Authenticated::Claims(claims),
            None => {
                Authenticated::Refused { challenge: format!("Bearer realm=\"{}\"", realm.name()) }
            }
        }
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_plugin_api::authn::AdmitAll;

    fn tokens(key: &str) -> Tokens {
        Tokens::new(key.as_bytes(), Arc::new(AdmitAll))
    }

    fn claims(claims: &[(&str, &str)]) -> Claims {
        Claims::from_iter(claims.iter().map(|(name, value)| (name.to_string(), value.to_string())))
    }

    #[test]
    fn a_valid_token_returns_its_claims() {
        let (ours, others) = (tokens("secret"), tokens("other"));
        let executor = claims(&[("fid", "f"), ("eid", "e"), ("cid", "c")]);
        let token = ours.generate(&executor);
        let (signed, _) = token.rsplit_once('.').expect("it has three parts");
        let asked = |header: Option<&str>| ours.authenticate(Realm::AgentExecutor, header);
        assert_eq!(asked(Some(&format!("Bearer {token}"))), Authenticated::Claims(executor));
        for wrong in [
            None,
            Some(token.clone()),
            Some(format!("Basic {token}")),
            Some(format!("Bearer {signed}.")),
            Some(format!("Bearer {signed}")),
            Some(format!("Bearer {}", others.generate(&claims(&[("fid", "f")])))),
            Some("Bearer ".to_owned()),
        ] {
            let refused = matches!(asked(wrong.as_deref()), Authenticated::Refused { .. });
            assert!(refused, "{wrong:?}");
        }
        assert_eq!(ours.authenticate(Realm::AgentReadOnly, None), Authenticated::Anonymous);
    }

    #[test]
    fn tokens_of_other_programs_with_the_same_key_are_valid() {
        // Tokens may have the header's keys in any order, and further claims.
        let sign = |payload: &str| {
            let header = URL_SAFE_NO_PAD.encode(r#"{"typ":"JWT","alg":"HS256"}"#);
            let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(payload));
            let signature = hmac::sign(&tokens("secret").key, signed.as_bytes());
            format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
        };
        for (payload, read) in [
            (r#"{"fid":"f","n":1}"#, Some(claims(&[("fid", "f")]))),
            (r#"{"fid":"f","exp":99999999999}"#, Some(claims(&[("fid", "f")]))),
            (r#"{"fid":"f","exp":1}"#, None),
            (r#"{"fid":"f","exp":"soon"}"#, None),
            ("[]", None),
        ] {
            assert_eq!(tokens("secret").read(&sign(payload)), read, "{payload}");
        }
    }
}
