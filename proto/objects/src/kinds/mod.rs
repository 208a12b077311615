//! The kinds of objects, one file each.

pub mod identity_provider;
pub mod keyring;
pub mod namespace;
pub mod secret;
pub mod secret_claim;
pub mod token;
pub mod user_group;

use crate::{Kind, Spec};

/// All kinds.
pub const ALL: &[Kind] = &[
    // One line for each kind.
    identity_provider::IdentityProvider::KIND,
    keyring::Keyring::KIND,
    namespace::Namespace::KIND,
    token::Token::KIND,
    user_group::UserGroup::KIND,
    secret::Config::KIND,
    secret::Secret::KIND,
    secret_claim::SecretClaim::KIND,
];
