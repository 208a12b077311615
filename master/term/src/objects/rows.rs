//! The layout of objects in the store: `1/KIND/NAMESPACE/NAME` has an object as JSON.

use meros_objects::{Key, Object};

/// Begins the keys of all rows that are cached. The number is the version of the layout.
pub(super) const PREFIX: &str = "1/";
/// An empty row that each transaction writes, so its version is that of the last change.
pub(super) const REVISION: &str = "1/revision";
/// Begins the rows of all encrypted values. The number is the version of their layout.
pub const VALUES: &str = "values/1/";
/// What encryption adds to a value at most.
pub const SEAL_BYTES_MAX: usize = 93;

/// The row with a version's value.
pub fn row_of(Key { kind, namespace, name }: &Key, version: &str) -> String {
    format!("{VALUES}{kind}/{namespace}/{name}/{version}")
}

pub(super) fn row_key(Key { kind, namespace, name }: &Key) -> String {
    format!("{PREFIX}{kind}/{namespace}/{name}")
}

/// `None` for [`REVISION`].
pub(super) fn object_key(row_key: &str) -> Option<Key> {
    let (kind, rest) = row_key.strip_prefix(PREFIX)?.split_once('/')?;
    let (namespace, name) = rest.split_once('/')?;
    Some(Key { kind: kind.into(), namespace: namespace.into(), name: name.into() })
}

/// Whether a row has an API token. A restore drops those, because they may have been revoked since.
pub fn is_token(row_key: &str) -> bool {
    object_key(row_key).is_some_and(|key| &*key.kind == "token")
}

pub(super) fn encode(object: &Object) -> Vec<u8> {
    serde_json::to_vec(object).expect("an object is JSON")
}

pub(super) fn decode(value: &[u8], version: u64) -> serde_json::Result<Object> {
    let mut object = Object { version, ..serde_json::from_slice(value)? };
    super::system::mark(&mut object);
    Ok(object)
}
