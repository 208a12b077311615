//! The passwords of a login, and which of them were checked.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use sha_crypt::{PasswordVerifier as _, ShaCrypt};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::md5_crypt;
use crate::refusal::Refusal;
use crate::sync::lock;

/// bcrypt takes many spellings of a long password.
const KNOWN_MAX: usize = 10_000;
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Hashes are slow on purpose, and get one CPU.
static HASHING: Semaphore = Semaphore::const_new(1);

pub(crate) struct Passwords {
    /// The digests of each `USER:PASSWORD` that is known to be right.
    known: Mutex<HashSet<Vec<u8>>>,
    /// Each is `USER:HASH`.
    hashes: Vec<String>,
}

impl Passwords {
    pub(crate) fn new(digests: &[Vec<u8>], hashes: &[String]) -> Self {
        Self { known: Mutex::new(digests.iter().cloned().collect()), hashes: hashes.to_vec() }
    }

    /// Whether `accepts` could take it. It is quick, since it checks no hash.
    pub(crate) fn may_have(&self, credential: &[u8]) -> bool {
        self.hashes.iter().any(|it| split(it.as_bytes()).0 == split(credential).0)
            || lock(&self.known).contains(digest(&SHA256, credential).as_ref())
    }

    /// `may_try` is asked again after the wait for a turn.
    pub(crate) async fn accepts(
        &self,
        credential: &[u8],
        may_try: impl Fn() -> Result<(), Refusal>,
    ) -> Result<bool, Refusal> {
        let mark = digest(&SHA256, credential);
        let is_known = || lock(&self.known).contains(mark.as_ref());
        let (user, password) = split(credential);
        let hash = self.hashes.iter().map(|it| split(it.as_bytes())).find(|it| it.0 == user);
        let Some((_, hash)) = hash.filter(|_| !is_known()) else { return Ok(is_known()) };
        let turn = timeout(TURN_TIMEOUT, HASHING.acquire()).await;
        let turn = turn.map_err(|_| Refusal::LoginUnavailable)?;
        if is_known() {
            return Ok(true);
        }
        may_try()?;
        let (password, hash) = (password.to_vec(), String::from_utf8_lossy(hash).into_owned());
        // The turn lasts also if the client leaves.
        let verified = tokio::task::spawn_blocking(move || (verify(&password, &hash), turn)).await;
        let (is_right, _turn) = verified.map_err(|_| Refusal::LoginUnavailable)?;
        let mut known = lock(&self.known);
        if is_right && known.len() < KNOWN_MAX {
            known.insert(mark.as_ref().to_vec());
        }
        Ok(is_right)
    }
}

/// At the first colon.
pub(crate) fn split(line: &[u8]) -> (&[u8], &[u8]) {
    memchr::memchr(b':', line).map_or((line, &[]), |at| (&line[..at], &line[at + 1..]))
}

/// Blocks.
fn verify(password: &[u8], hash: &str) -> bool {
    if let Some(wanted) = hash.strip_prefix("{SHA}") {
        return BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password)) == wanted;
    }
    match hash.split('$').nth(1) {
        Some("1" | "apr1") => md5_crypt::verify(password, hash),
        Some("5" | "6") => ShaCrypt::default().verify_password(password, hash).is_ok(),
        _ => bcrypt::verify(password, hash).unwrap_or(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_hashes_of_htpasswd_admit_only_their_password() {
        // OpenSSL has made them.
        for (password, hash) in [
            ("sesame", "$apr1$Xy7.ab/Q$YK57F4Oq/9C9G7DikWMzu/"),
            ("a password with more than 16 bytes ä", "$1$salt$rOJZFEIHPrGKtB5zhcIml0"),
            ("sesame", "{SHA}CEo1Ae3vaEXy8eQZjsOiuBz1xrw="),
        ] {
            assert!(verify(password.as_bytes(), hash), "{hash}");
            for wrong in ["", "sesam", hash] {
                assert!(!verify(wrong.as_bytes(), hash), "{wrong} for {hash}");
            }
        }
    }
}
