//! This master's keys, and the encryption of values with AES-256-GCM.
//!
//! ```text
//! the file:  "meros secret keys 1", then a line "ID BASE64" for each key; an id is GENERATION-DIGEST
//! a value:   length of the key's id u8 | id | nonce | ciphertext with tag
//! ```
//!
//! The digest in an id is the key's checksum. Ids of release 0.3.0 have a shorter random number there.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::{fs, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_access::random;
use meros_master_term::objects::SEAL_BYTES_MAX;
use meros_proto::trust::SecretKey;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_runtime::{private, whole_file};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use tracing::error;

const HEADER: &str = "meros secret keys 1";
const ID_BYTES_MAX: usize = 64;
/// The hexadecimal digits of the digest in an id.
const DIGEST_DIGITS: usize = 32;
const _: () = assert!(SEAL_BYTES_MAX == 1 + ID_BYTES_MAX + NONCE_LEN + MAX_TAG_LEN);

type All = BTreeMap<String, [u8; 32]>;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Keys {
    /// Locked while the file is written.
    path: Arc<Mutex<PathBuf>>,
    all: Arc<RwLock<All>>,
}

impl Keys {
    /// If the master `has_peers`, damaged keys are dropped, so that it fetches them from those.
    pub(super) fn open(path: PathBuf, has_peers: bool) -> io::Result<Self> {
        let Parsed { all, damaged_line } = match fs::read(&path) {
            Ok(bytes) => parse(&bytes)
                .ok_or_else(|| io::Error::other("it is damaged, or of a later release"))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Parsed::default(),
            Err(error) => return Err(error),
        };
        if let Some(line) = damaged_line {
            if !has_peers {
                return Err(io::Error::other(format!(
                    "line {line} is damaged, and no other master has its key: restore an encrypted \
                     backup, or delete the line and lose the secrets that need it"
                )));
            }
            error!(file = %path.display(), line, "a key is damaged; getting it from another master");
            whole_file::replace(&path, text_of(&all).as_bytes(), 0o600)?;
        }
        Ok(Self { path: Arc::new(Mutex::new(path)), all: Arc::new(RwLock::new(all)) })
    }

    pub(super) fn generate(generation: u64) -> SecretKey {
        let material = random::<32>();
        SecretKey { id: id_of(generation, &material), material: material.to_vec().into() }
    }

    pub(super) fn get(&self, id: &str) -> Option<SecretKey> {
        let material = *self.all.read().unwrap_or_else(PoisonError::into_inner).get(id)?;
        Some(SecretKey { id: id.to_owned(), material: material.to_vec().into() })
    }

    /// Returns when they are durable. A known key is never replaced.
    pub(super) async fn add(&self, keys: Vec<SecretKey>) -> io::Result<()> {
        let valid = |key: SecretKey| {
            let material = <[u8; 32]>::try_from(&key.material[..]).ok()?;
            is_id_of(&key.id, &material).then_some((key.id, material))
        };
        let new: Option<All> = keys.into_iter().map(valid).collect();
        let new = new.ok_or_else(|| io::Error::other("a key is invalid"))?;
        self.change(|all| *all = new.into_iter().chain(std::mem::take(all)).collect()).await
    }

    pub(super) async fn remove_before(&self, generation: u64) -> io::Result<()> {
        self.change(move |all| all.retain(|id, _| generation_of(id) >= Some(generation))).await
    }

    /// Only the same `row` opens the result. `None`: this master lacks the key.
    pub(super) fn seal(&self, id: &str, row: &str, value: &[u8]) -> Option<Vec<u8>> {
        let (nonce, mut data) = (random::<NONCE_LEN>(), value.to_vec());
        let unique = Nonce::assume_unique_for_key(nonce);
        self.cipher(id)?.seal_in_place_append_tag(unique, Aad::from(row), &mut data).ok()?;
        Some([&[u8::try_from(id.len()).ok()?], id.as_bytes(), &nonce, &data].concat())
    }

    pub(super) fn unseal(&self, row: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (id, rest) = split(sealed)?;
        let (nonce, data) = rest.split_first_chunk()?;
        let (nonce, mut data) = (Nonce::assume_unique_for_key(*nonce), data.to_vec());
        Some(self.cipher(id)?.open_in_place(nonce, Aad::from(row), &mut data).ok()?.to_vec())
    }

    fn cipher(&self, id: &str) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, &self.get(id)?.material).ok().map(LessSafeKey::new)
    }

    async fn change(&self, change: impl FnOnce(&mut All) + Send + 'static) -> io::Result<()> {
        let Self { path, all } = self.clone();
        let write = move || {
            let path = lock(&path);
            let old = all.read().unwrap_or_else(PoisonError::into_inner).clone();
            let mut new = old.clone();
            change(&mut new);
            if new != old {
                if let Some(folder) = path.parent() {
                    private::make_folder(folder).and_then(|()| whole_file::sync_folder(folder))?;
                }
                whole_file::replace(&path, text_of(&new).as_bytes(), 0o600)?;
                *all.write().unwrap_or_else(PoisonError::into_inner) = new;
            }
            Ok(())
        };
        spawn_blocking(write).await?
    }
}

/// The id of the key that a value is encrypted with, and the rest.
pub(super) fn split(sealed: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = sealed.split_first()?;
    let (id, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((str::from_utf8(id).ok()?, rest))
}

/// `None` for an invalid id.
fn generation_of(id: &str) -> Option<u64> {
    let (generation, rest) = id.split_once('-').filter(|_| id.len() <= ID_BYTES_MAX)?;
    generation.parse().ok().filter(|_| rest.bytes().all(|it| it.is_ascii_hexdigit()))
}

fn text_of(all: &All) -> String {
    let lines = all.iter().map(|(id, key)| format!("{id} {}\n", BASE64_STANDARD.encode(key)));
    format!("{HEADER}\n{}", String::from_iter(lines))
}

fn id_of(generation: u64, material: &[u8; 32]) -> String {
    let digest = digest(&SHA256, &[&generation.to_le_bytes()[..], material].concat());
    let first = digest.as_ref().first_chunk().expect("SHA-256 has more than 16 bytes");
    format!("{generation}-{:0DIGEST_DIGITS$x}", u128::from_be_bytes(*first))
}

fn is_id_of(id: &str, material: &[u8; 32]) -> bool {
    let has_digest = id.split_once('-').is_some_and(|(_, rest)| rest.len() == DIGEST_DIGITS);
    generation_of(id).is_some_and(|generation| !has_digest || id == id_of(generation, material))
}

/// The content of the file.
#[derive(Default)]
struct Parsed {
    all: All,
    /// The number of the first line whose key is left out.
    damaged_line: Option<usize>,
}

/// `None` if the first line is another.
fn parse(file: &[u8]) -> Option<Parsed> {
    let text = String::from_utf8_lossy(file);
    let mut lines = text.lines();
    lines.next().filter(|first| *first == HEADER)?;
    let key = |line: &str| {
        let (id, material) = line.split_once(' ')?;
        let material = BASE64_STANDARD.decode(material).ok()?.try_into().ok()?;
        is_id_of(id, &material).then(|| (id.to_owned(), material))
    };
    let mut parsed = Parsed::default();
    for (number, line) in (2..).zip(lines) {
        let found = key(line);
        parsed.damaged_line = parsed.damaged_line.or(found.is_none().then_some(number));
        parsed.all.extend(found);
    }
    Some(parsed)
}

/// Whether this content of the file has no damage that a start would find.
pub fn are_keys_intact(file: &[u8]) -> bool {
    parse(file).is_some_and(|parsed| parsed.damaged_line.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_value_opens_only_unchanged_in_its_row_and_with_its_key() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let open = || Keys::open(folder.path().join("keys/secrets"), false).expect("it is valid");
        let key = Keys::generate(1);
        open().add(vec![key.clone()]).await.expect("writable");
        let other = SecretKey { material: vec![0; 32].into(), ..key.clone() };
        let sealed = open().seal(&key.id, "row", b"value").expect("it has the key");
        open().add(vec![other]).await.expect_err("it doesn't fit its id");
        let keys = open();
        assert_eq!(keys.unseal("row", &sealed).as_deref(), Some(&b"value"[..]));
        assert_eq!(keys.unseal("other", &sealed), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(
                (keys.unseal("row", &changed), keys.unseal("row", &sealed[..at])),
                (None, None)
            );
        }
        keys.remove_before(2).await.expect("writable");
        assert_eq!(open().unseal("row", &sealed), None);
    }

    #[test]
    fn a_damaged_key_is_never_used() {
        let sample = include_bytes!("../../../tests/formats/0.4.0/secret-keys");
        assert!(are_keys_intact(sample));
        for at in 0..sample.len() {
            let mut changed = sample.to_vec();
            changed[at] ^= 1;
            assert!(!are_keys_intact(&changed), "byte {at}");
        }
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("secrets");
        fs::write(&path, String::from_utf8_lossy(sample).replace(" AAEC", " BAEC")).expect("room");
        let error = Keys::open(path.clone(), false).err().expect("it is alone").to_string();
        assert!(error.starts_with("line 2 is damaged"), "{error}");
        let keys = Keys::open(path.clone(), true).expect("others have the key");
        assert!(keys.all.read().expect("no panic").is_empty());
        assert!(are_keys_intact(&fs::read(path).expect("it is there")));
    }

    #[test]
    fn the_stored_samples_are_read() {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.3.0");
        let keys = Keys::open(folder.join("secret-keys"), false).expect("it is valid");
        let sealed = fs::read(folder.join("secret-value")).expect("it is there");
        let value = keys.unseal("values/1/secret/default/db/0", &sealed);
        assert_eq!(value.as_deref(), Some(&b"sample"[..]));
    }
}
