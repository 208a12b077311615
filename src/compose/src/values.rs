//! The contents of the secrets and configs that a project stores.

use std::collections::BTreeMap;
use std::fmt;

/// The secrets and configs that a project brings along, by kind and name.
pub type Values = BTreeMap<(&'static str, String), Content>;

/// The value of a secret or config.
#[derive(Clone, PartialEq, Eq)]
pub struct Content(pub Vec<u8>);

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}
