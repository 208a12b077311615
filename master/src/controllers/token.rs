//! API tokens.
//!
//! Nobody grants more than they have: only a namespace's admin may put its tokens, and those have no rights
//! outside it. Tokens in `default` may have any, and only the cluster's admin may put them.

use std::time::Duration;

use meros_access::api_token::{self, NEVER};
use meros_objects::kinds::token::{Token, TokenStatus, is_session};
use meros_objects::kinds::user_group::UserGroup;
use meros_objects::{DEFAULT_NAMESPACE, Grant, Key, Kind, Object, Spec};
use serde_json::json;

use super::user_group::check_namespaces;
use super::{Controller, ObjectError, Transaction};

/// The most tokens in a namespace.
const TOKENS_MAX: usize = 1_000;

pub(super) struct Tokens;

impl Controller for Tokens {
    fn kind(&self) -> Kind {
        Token::KIND
    }

    fn grants_rights(&self) -> bool {
        true
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let (table, key) = (transaction.table, &new.key);
        if let Some(old) = table.get(key) {
            let changed =
                || ObjectError::Conflict(format!("the {key} can't be changed: create another"));
            return (old.spec == new.spec).then_some(()).ok_or_else(changed);
        }
        let spec: Token = new.spec().expect("the spec was validated");
        let mut principal = spec.principal.clone().unwrap_or_else(|| key.name.clone());
        if key.namespace != DEFAULT_NAMESPACE {
            check_confined(&spec, &key.namespace)?;
            // Frameworks, reservations and stored state belong to principals, so none can be shared.
            principal = format!("{}/{principal}", key.namespace);
        }
        check_namespaces(table, &spec.policies)?;
        let mut groups = spec.groups.iter().map(|name| Key::of::<UserGroup>("", name));
        if let Some(missing) = groups.find(|group| table.get(group).is_none()) {
            return Err(ObjectError::Missing(missing));
        }
        // Sessions have their own limit.
        let others =
            || table.list(Token::KIND.name, Some(&key.namespace)).filter(|it| !is_session(it));
        if table.total(Token::KIND.name, &key.namespace).count >= TOKENS_MAX
            && others().count() >= TOKENS_MAX
        {
            let message = format!("the namespace has {TOKENS_MAX} tokens: remove expired ones");
            return Err(ObjectError::Conflict(message));
        }
        let expires = match spec.ttl_seconds {
            0 => NEVER.to_owned(),
            seconds => (transaction.now + Duration::from_secs(seconds)).to_string(),
        };
        let token = api_token::generate(key);
        let hash = api_token::hash(&token);
        new.status = json!(TokenStatus { principal, expires, hash, session: None });
        transaction.shown_once.insert("token".to_owned(), token.into());
        Ok(())
    }
}

fn check_confined(spec: &Token, namespace: &str) -> Result<(), ObjectError> {
    let is_within = |it: &&String| Grant::parse(it).is_ok_and(|it| it.namespace == Some(namespace));
    // A group can be granted more later.
    match spec.policies.iter().find(|it| !is_within(it)).or(spec.groups.first()) {
        None => Ok(()),
        Some(other) => Err(ObjectError::Forbidden(format!(
            "a token in the namespace {namespace} can only have its policies, and no group: not {other}"
        ))),
    }
}
