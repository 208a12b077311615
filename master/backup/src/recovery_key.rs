//! Encrypts backups to the public half of a recovery key, with X25519, HKDF-SHA256 and ChaCha20-Poly1305.
//!
//! ```text
//! the recovery key's public half | a public key for this backup alone | ciphertext | tag
//! ```

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as TEXT;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use x25519_dalek::{PublicKey, StaticSecret};

use super::BackupError;

const PREFIX: &str = "meros-recovery1.";
const KEY_BYTES: usize = 32;

/// Decrypts backups. The cluster never has it.
#[derive(Clone)]
pub struct RecoveryKey(StaticSecret);

/// Encrypts backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recipient(PublicKey);

impl RecoveryKey {
    /// # Panics
    /// The operating system provides no random bytes.
    pub fn generate() -> Self {
        Self(meros_access::random::<KEY_BYTES>().into())
    }

    pub fn recipient(&self) -> Recipient {
        Recipient(PublicKey::from(&self.0))
    }

    /// The text for the operator to keep.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}", TEXT.encode(self.0.as_bytes()))
    }

    /// The inverse of [`Recipient::encrypt`].
    pub(super) fn decrypt(&self, encrypted: &[u8]) -> Result<Vec<u8>, BackupError> {
        let (recipient, rest) = encrypted.split_first_chunk().ok_or(BackupError::NoBackup)?;
        let (sender, text) = rest.split_first_chunk().ok_or(BackupError::NoBackup)?;
        let (recipient, sender) = (Recipient((*recipient).into()), PublicKey::from(*sender));
        if recipient != self.recipient() {
            return Err(BackupError::OtherKey(recipient));
        }
        let (key, mut text) = (cipher(&self.0, &sender, [&recipient.0, &sender]), text.to_vec());
        let opened = key.open_in_place(nonce(), Aad::empty(), &mut text);
        let length = opened.map_err(|_| BackupError::NoBackup)?.len();
        text.truncate(length);
        Ok(text)
    }
}

/// Finds the key in a text, such as all that `meros master recovery-key` printed.
impl FromStr for RecoveryKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let mut found = text.split(PREFIX).skip(1).map(|it| it.split(|c| !is_part(c)).next());
        match (found.next().flatten().and_then(decode), found.next()) {
            (Some(bytes), None) => Ok(Self(bytes.into())),
            (Some(_), Some(_)) => Err("it has several recovery keys: give only one".to_owned()),
            (None, _) => {
                Err(format!("it has no recovery key, which is {PREFIX} and 43 characters"))
            }
        }
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecoveryKey({})", self.recipient())
    }
}

impl Recipient {
    /// `None` also for the few keys with which anybody could decrypt.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let key = PublicKey::from(<[u8; KEY_BYTES]>::try_from(bytes).ok()?);
        RecoveryKey::generate().0.diffie_hellman(&key).was_contributory().then_some(Self(key))
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Appends what `write` appends to `out`, encrypted.
    pub(super) fn encrypt(&self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        let once = RecoveryKey::generate();
        let sender = once.recipient();
        out.extend([self.as_bytes(), sender.as_bytes()].concat());
        let start = out.len();
        write(out);
        let key = cipher(&once.0, &self.0, [&self.0, &sender.0]);
        let tag = key.seal_in_place_separate_tag(nonce(), Aad::empty(), &mut out[start..]);
        out.extend(tag.expect("the store is far smaller than 256 GiB").as_ref());
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&TEXT.encode(self.as_bytes()))
    }
}

impl FromStr for Recipient {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let key = decode(text).and_then(|bytes| Self::from_bytes(&bytes));
        key.ok_or("it isn't a public key of X25519 in Base64 for URLs, without padding")
    }
}

fn decode(text: &str) -> Option<[u8; KEY_BYTES]> {
    TEXT.decode(text).ok()?.try_into().ok()
}

fn cipher(own: &StaticSecret, other: &PublicKey, both: [&PublicKey; 2]) -> LessSafeKey {
    let salt = Salt::new(HKDF_SHA256, &both.map(PublicKey::to_bytes).concat());
    let secret = salt.extract(own.diffie_hellman(other).as_bytes());
    let key = secret.expand(&[b"meros: backup"], &CHACHA20_POLY1305);
    LessSafeKey::new(UnboundKey::from(key.expect("one key isn't too long")))
}

/// Each key encrypts one backup.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_in_what_surrounds_it() {
        let key = RecoveryKey::generate();
        let text = key.reveal();
        for whole in
            [text.clone(), format!("Keep this:\r\n\r\n    {text}\r\n"), format!("K=\"{text}\"")]
        {
            assert_eq!(whole.parse().map(|it: RecoveryKey| it.recipient()), Ok(key.recipient()));
        }
        for wrong in
            [&text[..text.len() - 1], &key.recipient().to_string(), &format!("{text} {text}")]
        {
            wrong.parse::<RecoveryKey>().expect_err(wrong);
        }
        assert!(!format!("{key:?}").contains(&text[PREFIX.len()..]));
        assert_eq!(Recipient::from_bytes(&[0; KEY_BYTES]), None);
    }
}
