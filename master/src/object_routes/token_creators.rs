//! A token records who created it, and whoever removes its creator decides whether it goes too.

use std::sync::Arc;

use http::header::AUTHORIZATION;
use meros_access::api_token;
use meros_master_term::objects::{ObjectError, Objects, Transaction, check_removal, system_user};
use meros_master_term::request::Request;
use meros_objects::kinds::token::{Creator, Token, is_session};
use meros_objects::{Key, Object, Spec, Table};
use meros_proto::time::Timestamp;
use serde::Deserialize;
use serde_json::json;

use super::check_version;

/// Fewer than a transaction may have.
const REMOVED_AT_ONCE: usize = 100;
/// The most tokens that a refusal names.
const NAMED_MAX: usize = 10;

/// What becomes of the tokens that a removed one has created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Keep,
    Remove,
    /// The removal is refused if there are any.
    Refuse,
}

impl Decision {
    /// Reads the parameter `created`. Hosts that leave force the removal of their tokens, and nobody is there to ask.
    pub(super) fn of(request: &Request, is_forced: bool) -> Result<Self, ObjectError> {
        match request.query.filled("created") {
            Some("keep") => Ok(Self::Keep),
            Some("remove") => Ok(Self::Remove),
            None if is_forced => Ok(Self::Keep),
            Some("refuse") | None => Ok(Self::Refuse),
            Some(_) => {
                Err(ObjectError::Invalid("'created' must be keep, remove or refuse".to_owned()))
            }
        }
    }
}

/// Adds its author to the status of a new token. The answer says when the author's token ends, if that is earlier.
pub(super) fn record(transaction: &mut Transaction<'_>, author: &Author, new: &mut Object) {
    let Some(principal) = author.principal.clone() else { return };
    let used = author.token.as_deref().and_then(|text| api_token::find(transaction.table, text));
    // `never` sorts after all times, and times in this format sort as text.
    if let Some((_, status)) =
        used.as_ref().filter(|(_, status)| Some(&*status.expires) < new.status["expires"].as_str())
    {
        transaction.shown_once.insert("creatorExpires".to_owned(), json!(status.expires));
    }
    // A user has many sessions, so only the principal identifies them.
    let token = used.filter(|(token, _)| !is_session(token)).map(|(token, _)| token.key.title());
    new.status["creator"] = json!(Creator { principal, token });
}

/// Who has sent a request.
pub(super) struct Author {
    principal: Option<String>,
    token: Option<String>,
}

impl Author {
    pub(super) fn of(request: &Request) -> Self {
        let header = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        Self {
            principal: request.caller.principal.clone(),
            token: header.and_then(api_token::in_header),
        }
    }
}

/// Removes a token, and the tokens that stem from it as `decision` says. Those go first, so a failure can be repeated.
pub(super) async fn remove(
    objects: &Objects,
    key: &Key,
    version: Option<u64>,
    is_forced: bool,
    decision: Decision,
) -> Result<(), ObjectError> {
    loop {
        let change = objects.change(|transaction| {
            let table = transaction.table;
            let old = table.get(key).ok_or_else(|| ObjectError::Missing(key.clone()))?;
            check_version(key, version, old.version)?;
            if !is_forced {
                check_removal(old)?;
            }
            let created = match decision {
                Decision::Keep => Vec::new(),
                Decision::Remove | Decision::Refuse => descendants(table, old),
            };
            if decision == Decision::Refuse {
                check_none_is_valid(key, &created, transaction.now)?;
            }
            let created = if decision == Decision::Remove { &created[..] } else { &[] };
            for token in created.iter().rev().take(REMOVED_AT_ONCE) {
                transaction.remove(&token.key);
            }
            let is_last = created.len() <= REMOVED_AT_ONCE;
            if is_last {
                transaction.remove(key);
            }
            Ok(is_last)
        });
        if change.await?.0 {
            return Ok(());
        }
    }
}

/// The tokens that `ancestor` has created, those that they have created, and so on. The cluster's own are left out.
fn descendants<'a>(table: &'a Table, ancestor: &'a Arc<Object>) -> Vec<&'a Arc<Object>> {
    let others = table
        .list(Token::KIND.name, None)
        .filter(|token| token.key != ancestor.key && system_user(token).is_none());
    let mut others =
        Vec::from_iter(others.filter_map(|token| {
            Some((token, Creator::deserialize(&token.status["creator"]).ok()?))
        }));
    let (mut found, mut next) = (vec![ancestor], 0);
    while let Some(&parent) = found.get(next) {
        let title = parent.key.title();
        let is_child = |(token, creator): &mut (&Arc<Object>, Creator)| match &creator.token {
            // The name of a removed token may have been used again. These times sort as text.
            Some(name) => *name == title && parent.created <= token.created,
            None => parent.status["principal"] == creator.principal,
        };
        found.extend(others.extract_if(.., is_child).map(|(token, _)| token));
        next += 1;
    }
    found.split_off(1)
}

fn check_none_is_valid(
    key: &Key,
    created: &[&Arc<Object>],
    now: Timestamp,
) -> Result<(), ObjectError> {
    let is_valid = |token: &Object| {
        api_token::status(token)
            .is_some_and(|status| api_token::expiry(&status).is_none_or(|end| now < end))
    };
    let valid = Vec::from_iter(
        created.iter().filter(|token| is_valid(token)).map(|token| token.key.title()),
    );
    let names = match valid.len() {
        0 => return Ok(()),
        1..=NAMED_MAX => valid.join(", "),
        count => format!("{} and {} more", valid[..NAMED_MAX].join(", "), count - NAMED_MAX),
    };
    Err(ObjectError::Conflict(format!(
        "the {key} has created tokens that would stay valid: {names}. Remove them too with --created remove, or \
         leave them with --created keep (created=remove, created=keep)"
    )))
}
