//! What a rule asks of its clients: to be a user of the cluster, to know a password, or to satisfy another app.

use serde::{Deserialize, Serialize};

use super::{check_each, check_path, check_text, headers, is_default, named, quoted};
use crate::{Grant, check_name};

const PASSWORDS_MAX: usize = 1_000;
/// With either, checking a password takes about half a second.
const BCRYPT_COST_MAX: u32 = 13;
const SHA_CRYPT_ROUNDS_MAX: u32 = 1_000_000;
const HASH_HINT: &str = "make it with `htpasswd -nB USER` or `openssl passwd -6`";

/// It has `users`, or passwords, or an `app`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Login {
    /// The cluster's users that may enter, as [`Visitors`] reads them.
    #[serde(skip_serializing_if = "is_default")]
    pub users: Vec<String>,
    /// The secret with a line `USER:PASSWORD` or `USER:HASH` for each user.
    #[serde(skip_serializing_if = "is_default")]
    pub secret: String,
    /// Such lines, with hashes only.
    #[serde(skip_serializing_if = "is_default")]
    pub hashes: Vec<String>,
    /// Browsers keep a password for each realm of a site.
    #[serde(skip_serializing_if = "is_default")]
    pub realm: String,
    /// The app that is asked about each request, at its first TCP port.
    #[serde(skip_serializing_if = "is_default")]
    pub app: String,
    /// The path at which it is asked.
    #[serde(skip_serializing_if = "is_default")]
    pub path: String,
    /// The headers of its answer that replace those of the request.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: Vec<String>,
}

/// An item of [`Login::users`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visitors<'a> {
    /// `everyone` who can sign in to the cluster.
    Everyone,
    /// `members`: those with a policy for the route's namespace, or for the whole cluster.
    Members,
    /// `group:NAME`
    Group(&'a str),
    /// `user:PRINCIPAL`
    User(&'a str),
}

/// A line of a file of passwords.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Password<'a> {
    /// `USER:PASSWORD`
    Clear(&'a str),
    /// `USER:HASH`, by bcrypt, SHA-crypt, MD5-crypt or SHA-1.
    Hashed(&'a str),
}

impl Login {
    pub(super) fn check(&self) -> Result<(), String> {
        let has_passwords = !(self.secret.is_empty() && self.hashes.is_empty());
        let kinds = [!self.users.is_empty(), has_passwords, !self.app.is_empty()];
        if kinds.iter().filter(|is_named| **is_named).count() != 1 {
            return Err("name exactly one of users, secret (or hashes) and app".to_owned());
        }
        if self.app.is_empty() && !(self.path.is_empty() && self.headers.is_empty()) {
            return Err("path and headers are for a login by an app".to_owned());
        }
        check_each("users", &self.users, |it| check_text(it).and(Visitors::parse(it).map(drop)))?;
        check_each("hashes", &self.hashes, |line| match Password::parse(line)? {
            Password::Hashed(_) => check_text(line),
            Password::Clear(_) => Err(format!("it has no hash; {HASH_HINT}")),
        })?;
        check_each("headers", &self.headers, |it| headers::check_name(it))?;
        named("secret", if self.secret.is_empty() { Ok(()) } else { check_name(&self.secret) })?;
        // oauth2-proxy takes the admitted groups in a query.
        let (path, query) = self.path.split_once('?').unwrap_or((&self.path, ""));
        if !self.path.is_empty() {
            named("path", check_path(path).and(check_path(&format!("/{query}"))))?;
        }
        named("app", check_text(&self.app)).and(named("realm", check_text(&self.realm)))
    }
}

impl<'a> Visitors<'a> {
    /// # Errors
    /// The forms that there are.
    pub fn parse(text: &'a str) -> Result<Self, String> {
        match (text, text.split_once(':').filter(|it| !it.1.is_empty())) {
            ("everyone", _) => Ok(Self::Everyone),
            ("members", _) => Ok(Self::Members),
            (_, Some(("group", name))) => Ok(Self::Group(name)),
            (_, Some(("user", principal))) => Ok(Self::User(principal)),
            _ => {
                Err(format!("write {} as members, group:NAME, user:NAME or everyone", quoted(text)))
            }
        }
    }

    /// Whether a user is one of them, at a route of `namespace`.
    pub fn include(
        self,
        namespace: &str,
        principal: &str,
        groups: &[String],
        grants: &[String],
    ) -> bool {
        let covers = |grant: Grant<'_>| grant.namespace.is_none_or(|it| it == namespace);
        match self {
            Self::Everyone => true,
            Self::Members => grants.iter().any(|it| Grant::parse(it).is_ok_and(covers)),
            Self::Group(name) => groups.iter().any(|it| it == name),
            Self::User(name) => principal == name,
        }
    }
}

impl<'a> Password<'a> {
    /// No error repeats any of the line.
    fn parse(line: &'a str) -> Result<Self, String> {
        let parts = line.split_once(':').filter(|it| !it.0.is_empty() && !it.1.is_empty());
        let parts = parts.filter(|it| !it.0.ends_with(' ') && !it.1.starts_with(' '));
        let (_, password) =
            parts.ok_or("write it as USER:PASSWORD, without blanks at the colon")?;
        // nginx allows a comment as a third field. No hash has a colon, but a clear password may.
        if let Some((hash, comment)) = password.split_once(':')
            && (hash.starts_with('$') || hash.starts_with("{SHA}"))
            && let hashed @ Self::Hashed(_) = Self::parse(&line[..line.len() - comment.len() - 1])?
        {
            return Ok(hashed);
        }
        let at_most = |number: &str, most: u32| match number.parse::<u32>() {
            Ok(number) if number <= most => Ok(Self::Hashed(line)),
            _ => Err(format!("its hash takes too long to check; use a cost of at most {most}")),
        };
        match Vec::from_iter(password.split('$'))[..] {
            ["", "2a" | "2b" | "2y", cost, _] => at_most(cost, BCRYPT_COST_MAX),
            ["", "1" | "apr1" | "5" | "6", _, _] => Ok(Self::Hashed(line)),
            ["", "5" | "6", rounds, _, _] => {
                at_most(rounds.trim_start_matches("rounds="), SHA_CRYPT_ROUNDS_MAX)
            }
            ["", _, _, _, ..] => Err(format!("this kind of hash isn't supported; {HASH_HINT}")),
            _ if password.starts_with("{SHA}") => Ok(Self::Hashed(line)),
            _ if password.starts_with("{SSHA}") || password.starts_with("{PLAIN}") => {
                Err(format!("this kind of hash isn't supported; {HASH_HINT}"))
            }
            _ if looks_like_des_crypt(password) => Err(format!(
                "it looks like a hash of `htpasswd -d`, which isn't supported; {HASH_HINT}"
            )),
            _ => Ok(Self::Clear(line)),
        }
    }
}

/// Such a hash has no prefix: it is 13 digits in base 64, and the last two bits are 0.
fn looks_like_des_crypt(text: &str) -> bool {
    // Ordinary words have that form too, but no capital letter within them. Only one in 500 hashes has none.
    text.len() == 13
        && text.bytes().all(|digit| digit.is_ascii_alphanumeric() || b"./".contains(&digit))
        && text.ends_with(|digit| ".26AEIMQUYcgkosw".contains(digit))
        && text.bytes().skip(1).any(|digit| digit.is_ascii_uppercase())
}

/// Reads a file of passwords. It may have empty lines, and comments after `#`.
///
/// # Errors
/// The line and the cause.
pub fn read_passwords(text: &str) -> Result<Vec<Password<'_>>, String> {
    let lines = text.split('\n').flat_map(|it| it.trim_end_matches('\r').split('\r'));
    let lines = (1..).zip(lines.map(str::trim)).filter(|it| !it.1.is_empty());
    let all = lines
        .filter(|it| !it.1.starts_with('#'))
        .map(|(number, line)| Password::parse(line).map_err(|why| format!("line {number}: {why}")));
    match all.collect::<Result<Vec<_>, _>>()? {
        all if (1..=PASSWORDS_MAX).contains(&all.len()) => Ok(all),
        _ => Err(format!("it needs 1 to {PASSWORDS_MAX} lines USER:PASSWORD")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_that_is_not_supported_never_becomes_a_password() {
        let read = read_passwords("# staff\r\n\r\nann:pa$$:word \rbob:$6$salt$hash\n");
        assert_eq!(
            read,
            Ok(vec![Password::Clear("ann:pa$$:word"), Password::Hashed("bob:$6$salt$hash")])
        );
        for line in ["a:$apr1$salt$hash", "a:$1$salt$hash", "a:{SHA}x"] {
            assert_eq!(read_passwords(line), Ok(vec![Password::Hashed(line)]));
        }
        assert_eq!(read_passwords("a:Correcthorses"), Ok(vec![Password::Clear("a:Correcthorses")]));
        let commented = read_passwords("a:$1$salt$hash:Ann: Smith\nb:$5:word");
        assert_eq!(
            commented,
            Ok(vec![Password::Hashed("a:$1$salt$hash"), Password::Clear("b:$5:word")])
        );
        let unsupported = ["a:$y$j9T$salt$hash", "a:{SSHA}x", "a:{PLAIN}x", "a:abJnggxhB/yWI"];
        for line in unsupported.into_iter().chain(["a:$2y$31$x", "a:$6$rounds=9999999$a$b", "a:"]) {
            let refusal = read_passwords(&format!("ann:right\n{line}")).unwrap_err();
            assert!(refusal.starts_with("line 2: "), "{refusal}");
        }
    }
}
