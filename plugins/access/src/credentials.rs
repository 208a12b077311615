//! Principals and their secrets.

use std::collections::BTreeMap;
use std::fmt;

use meros_proto::spelling::closest;
use serde::Deserialize;
use serde_json::Value;

/// Secrets by principal. `Debug` omits the secrets.
#[derive(Clone, Default)]
pub struct Credentials(BTreeMap<String, String>);

/// Messages never contain secrets.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// The text looks like JSON but has the wrong structure.
    #[error("expecting {{\"credentials\":[{{\"principal\":..., \"secret\":...}}]}} (line {line})")]
    Json { line: usize },
    /// The parser's message about the syntax, which quotes nothing.
    #[error("invalid JSON: {0}")]
    Syntax(String),
    /// In the older format, each line must have a principal and a secret.
    #[error("line {0} is not a principal, a space and a secret")]
    Line(usize),
    /// Otherwise the empty password would be valid.
    #[error("principal '{principal}' has no secret{hint}")]
    NoSecret { principal: String, hint: String },
    /// A principal has two secrets.
    #[error("principal '{0}' has more than one secret")]
    Twice(String),
    /// A principal contains a colon, which would end it in the `Authorization` header.
    #[error("principal '{0}' is empty or holds a colon")]
    Principal(String),
}

#[derive(Deserialize)]
struct File {
    credentials: Vec<Credential>,
}

#[derive(Deserialize)]
struct Credential {
    principal: String,
    secret: Option<String>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

impl Credential {
    fn into_pair(self) -> Result<(String, String), CredentialsError> {
        if let Some(secret) = self.secret.filter(|secret| !secret.trim().is_empty()) {
            return Ok((self.principal, secret));
        }
        // Any other key might be the secret itself.
        let meant = |key: &&String| closest(key, ["secret", "password"]).is_some() && key.len() < 9;
        let hint = self.unknown.keys().find(meant).map(|key| format!("; unknown key '{key}'"));
        Err(CredentialsError::NoSecret {
            principal: self.principal,
            hint: hint.unwrap_or_default(),
        })
    }
}

impl Credentials {
    /// Parses both of Mesos's formats: JSON, or lines with a principal and a secret. In the latter, `#` and `//` start a
    /// comment where a line begins or after the secret.
    ///
    /// # Errors
    /// See [`CredentialsError`].
    pub fn parse(text: &str) -> Result<Self, CredentialsError> {
        let pairs: Vec<(String, String)> = if text.trim_start().starts_with(['{', '[']) {
            let file: File = serde_json::from_str(text).map_err(|error| match error.is_data() {
                true => CredentialsError::Json { line: error.line() },
                false => CredentialsError::Syntax(error.to_string()),
            })?;
            file.credentials.into_iter().map(Credential::into_pair).collect::<Result<_, _>>()?
        } else {
            let is_comment = |text: &str| text.starts_with('#') || text.starts_with("//");
            let lines = text.lines().map(str::trim).enumerate();
            let lines = lines.filter(|(_, line)| !line.is_empty() && !is_comment(line));
            let pair = |(number, line): (usize, &str)| {
                let mut words = line.split_whitespace().map(str::to_owned);
                match (words.next(), words.next(), words.next().filter(|it| !is_comment(it))) {
                    (Some(principal), Some(secret), None) => Ok((principal, secret)),
                    _ => Err(CredentialsError::Line(number + 1)),
                }
            };
            lines.map(pair).collect::<Result<_, _>>()?
        };
        let mut all = BTreeMap::new();
        for (principal, secret) in pairs {
            if let Some((principal, _)) = principal.split_once(':') {
                // What follows may be the secret.
                return Err(CredentialsError::Principal(format!("{principal}:")));
            }
            if principal.is_empty() {
                return Err(CredentialsError::Principal(principal));
            }
            if all.insert(principal.clone(), secret).is_some() {
                return Err(CredentialsError::Twice(principal));
            }
        }
        Ok(Self(all))
    }

    /// Whether nobody can authenticate.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the principal has this secret. Takes constant time.
    pub fn verify(&self, principal: &str, secret: &str) -> bool {
        let (known, own) = match self.0.get(principal) {
            Some(own) => (true, own.as_str()),
            None => (false, secret),
        };
        let length = own.len().max(secret.len());
        let byte = |text: &str, at: usize| text.as_bytes().get(at).copied().unwrap_or_default();
        let differing = (0..length).fold(0, |all, at| all | (byte(own, at) ^ byte(secret, at)));
        known && own.len() == secret.len() && differing == 0
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials").field(&self.0.keys().collect::<Vec<_>>()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_are_parsed_and_errors_have_a_reason() {
        let json = r#"{"credentials":[{"principal":"ann","secret":"1"},{"principal":"bob","secret":"2"}]}"#;
        for text in [json, "ann 1\n\nbob 2\n"] {
            let all = Credentials::parse(text).expect("two credentials");
            assert!(all.verify("ann", "1") && all.verify("bob", "2"), "{text}");
            assert!(
                !all.verify("ann", "2") && !all.verify("ann", "") && !all.verify("eve", "1"),
                "{text}"
            );
            assert_eq!(format!("{all:?}"), r#"Credentials(["ann", "bob"])"#);
        }
        for (text, error) in [
            ("{\"credentials\":\n[{\"secret\":\"1\"}]}", CredentialsError::Json { line: 2 }),
            (
                "{\"credentials\":\n[{\"principal\":\"a\",\"secret\":\"1\"},]}",
                CredentialsError::Syntax("trailing comma at line 2 column 33".to_owned()),
            ),
            ("ann 1\nbob", CredentialsError::Line(2)),
            ("ann 1 2", CredentialsError::Line(1)),
            ("ann 1\nann 2", CredentialsError::Twice("ann".to_owned())),
            ("a:b 1", CredentialsError::Principal("a:".to_owned())),
        ] {
            assert_eq!(Credentials::parse(text).expect_err(text), error);
        }
    }

    #[test]
    fn a_principal_without_a_secret_is_refused() {
        for (rest, error) in [
            (r#","password":"s3cret""#, "principal 'ops' has no secret; unknown key 'password'"),
            (r#","hunter2":"""#, "principal 'ops' has no secret"),
            (r#","secret":"""#, "principal 'ops' has no secret"),
            (r#","secret":null"#, "principal 'ops' has no secret"),
            ("", "principal 'ops' has no secret"),
        ] {
            let text = format!(r#"{{"credentials":[{{"principal":"ops"{rest}}}]}}"#);
            assert_eq!(Credentials::parse(&text).expect_err(&text).to_string(), error);
        }
    }

    #[test]
    fn a_comment_is_no_credential() {
        let all = Credentials::parse("# operators\n#bob 2\n// eve\nann #1 # ours").expect("one");
        assert_eq!(format!("{all:?}"), r#"Credentials(["ann"])"#);
        assert!(all.verify("ann", "#1"));
    }
}
