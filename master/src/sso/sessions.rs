//! The sessions of providers' users: tokens in the namespace `default` whose status names their origin.
//!
//! A session stops working when it expires or its provider changes, without any write. [`remove_ended`] only tidies up.
//!
//! A session is never refreshed, and there is no logout at or by the provider. A user has a cluster's group
//! only if that names the user or one of the user's groups at the provider; having the same name isn't
//! enough.

use std::sync::Arc;
use std::time::Duration;

use meros_access::api_token;
use meros_master_term::objects::{ObjectError, Objects};
use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_objects::kinds::token::{self, Origin, Token, TokenStatus};
use meros_objects::kinds::user_group::UserGroup;
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Object, Spec, Table};
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::SignInError;
use super::user::User;

const SESSIONS_MAX: usize = 10_000;
/// Another one replaces the user's oldest.
const USER_SESSIONS_MAX: usize = 10;
const SESSION_GROUPS_MAX: usize = 64;
/// Fewer than a transaction may have.
const REMOVED_AT_ONCE: usize = 100;
/// Between two searches for sessions that have ended.
const PAUSE: Duration = Duration::from_secs(1);
/// How many of a user's groups a refusal names.
const GROUPS_NAMED: usize = 10;

/// The provider at which a user has signed in, as it was then.
pub(super) struct Source<'a> {
    pub(super) name: &'a str,
    pub(super) epoch: &'a str,
    pub(super) session_seconds: u64,
}

pub(super) struct Session {
    pub(super) token: String,
    pub(super) status: TokenStatus,
    object: Object,
    replaced: Option<Key>,
}

pub(super) async fn begin(
    objects: &Objects,
    source: &Source<'_>,
    user: &User,
) -> Result<Session, SignInError> {
    let change = objects.change(|transaction| {
        let session = decide(transaction.table, transaction.now, source, user);
        if let Ok(Session { object, replaced, .. }) = &session {
            replaced.iter().for_each(|it| transaction.remove(it));
            transaction.put(object.clone());
        }
        Ok(session)
    });
    change.await?.0
}

/// Ends the session that has `token`, and returns its principal. Any other token stays.
pub(super) async fn end(objects: &Objects, token: &str) -> Result<Option<String>, ObjectError> {
    let find = |table: &Table| {
        let (object, status) = api_token::find(table, token)?;
        status.session.map(|_| (object.key.clone(), status.principal))
    };
    // Anybody may ask, and must not hold up changes.
    if objects.read(|it| find(&it.table)).is_none() {
        return Ok(None);
    }
    let change = objects.change(|transaction| {
        Ok(find(transaction.table).inspect(|it| transaction.remove(&it.0)).map(|it| it.1))
    });
    Ok(change.await?.0)
}

/// Removes sessions as they end. Every master does, so that none has to lead. Never returns.
pub(crate) async fn remove_ended(objects: Objects) {
    loop {
        let (next, mut events) =
            objects.subscribe(|it| all(&it.table).map(|session| end_of(&it.table, session)).min());
        let now = Clock::start().now().wall;
        if next.is_some_and(|it| it <= now) {
            let change = objects.change(|transaction| {
                let (table, now) = (transaction.table, transaction.now);
                let ended = all(table).filter(|it| end_of(table, it) <= now);
                ended.take(REMOVED_AT_ONCE).for_each(|it| transaction.remove(&it.key));
                Ok(())
            });
            // After a failure the next round finds them again.
            let _ = change.await;
        } else {
            let left = next.map(|it| Duration::from_nanos(it.as_nanos() - now.as_nanos()));
            let changed = async { while events.recv().await.is_ok_and(|it| !concerns(&it)) {} };
            // Either is a reason to look.
            let _ = timeout(left.unwrap_or(Duration::MAX), changed).await;
        }
        sleep(PAUSE).await;
    }
}

fn concerns(event: &Event) -> bool {
    match event {
        Event::Put(it) => token::is_session(it) || it.key.kind == IdentityProvider::KIND.name,
        Event::Remove(key) => key.kind == IdentityProvider::KIND.name,
        Event::All(_) => true,
    }
}

fn all(table: &Table) -> impl Iterator<Item = &Arc<Object>> {
    table.list(Token::KIND.name, Some(DEFAULT_NAMESPACE)).filter(|it| token::is_session(it))
}

/// Reads only three fields, since it is asked of all sessions.
fn end_of(table: &Table, session: &Object) -> Timestamp {
    let origin = &session.status["session"];
    let epoch = origin["provider"].as_str().and_then(|it| table.epoch_of(it));
    let expires = session.status["expires"].as_str().filter(|_| epoch == origin["epoch"].as_str());
    expires.and_then(Timestamp::parse).unwrap_or(Timestamp::from_nanos(0))
}

fn decide(
    table: &Table,
    now: Timestamp,
    source: &Source<'_>,
    user: &User,
) -> Result<Session, SignInError> {
    if table.epoch_of(source.name) != Some(source.epoch) {
        return Err(SignInError::Unavailable("The provider was just changed: try again".into()));
    }
    let principal = user.principal.clone();
    let (groups, provider_groups) = groups_of(table, user)
        .map_err(|why| SignInError::Denied { principal: principal.clone(), why })?;
    let own = Vec::from_iter(all(table).filter(|it| it.status["principal"] == principal));
    let oldest = own.iter().min_by_key(|it| it.version);
    let replaced = oldest.filter(|_| own.len() >= USER_SESSIONS_MAX).map(|it| it.key.clone());
    if replaced.is_none() && all(table).count() >= SESSIONS_MAX {
        return Err(SignInError::Unavailable(format!("The cluster has {SESSIONS_MAX} sessions")));
    }
    let name = format!("{}.{}", source.name, uuid::Uuid::new_v4().simple());
    let key = Key::of::<Token>(DEFAULT_NAMESPACE, &name);
    let (token, ttl_seconds) = (api_token::generate(&key), source.session_seconds);
    let (provider, epoch) = (source.name.to_owned(), source.epoch.to_owned());
    let status = TokenStatus {
        principal,
        expires: (now + Duration::from_secs(ttl_seconds)).to_string(),
        hash: api_token::hash(&token),
        session: Some(Origin { provider, epoch, provider_groups }),
    };
    let spec = json!(Token { groups, ttl_seconds, ..Token::default() });
    let object = Object { key, spec, status: json!(status), ..Object::default() };
    Ok(Session { token, status, object, replaced })
}

/// The groups that admit `user`, and for each one a group of the provider because of which it does.
fn groups_of(table: &Table, user: &User) -> Result<(Vec<String>, Vec<String>), String> {
    let (mut groups, mut reasons) = (Vec::new(), Vec::new());
    for object in table.list(UserGroup::KIND.name, None) {
        let group: UserGroup = object.spec().unwrap_or_default();
        if group.admits(&user.principal, &user.groups) && !group.policies.is_empty() {
            groups.push(object.key.name.clone());
            reasons.extend(group.provider_groups.into_iter().find(|it| user.groups.contains(it)));
        }
    }
    reasons.sort_unstable();
    reasons.dedup();
    match groups.len() {
        0 => {
            let named = user.groups.iter().take(GROUPS_NAMED).map(|it| format!("{it:.100}"));
            let named = Vec::from_iter(named).join(", ");
            Err(format!(
                "no group of this cluster has this user, or the user's groups at the provider ({}). An \
                 administrator gives rights with `meros auth set-group`",
                if named.is_empty() { "none" } else { &named }
            ))
        }
        1..=SESSION_GROUPS_MAX => Ok((groups, reasons)),
        _ => Err(format!("more than {SESSION_GROUPS_MAX} groups of this cluster have this user")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const SOURCE: Source<'_> = Source { name: "corp", epoch: "1", session_seconds: 60 };
    const NOW: Timestamp = Timestamp::from_millis(1_000_000);

    fn put<S: Spec>(table: &mut Table, name: &str, spec: Value, status: Value) {
        let object = Object { key: Key::of::<S>("", name), spec, status, ..Object::default() };
        table.apply(&Event::Put(object.into()));
    }

    fn table() -> Table {
        let mut table = Table::default();
        put::<IdentityProvider>(&mut table, "corp", json!({}), json!({"epoch": "1"}));
        for (name, policy, field, member) in [
            ("devs", "deployer:shop", "providerGroups", "corp:shop"),
            ("ann", "viewer:blog", "users", "corp:ann"),
            ("shop", "cluster-admin", "providerGroups", "other:shop"),
        ] {
            let spec = json!({"policies": [policy], field: [member]});
            put::<UserGroup>(&mut table, name, spec, Value::Null);
        }
        table
    }

    fn sign_in(table: &mut Table, name: &str, group: &str) -> Result<String, SignInError> {
        let user =
            User { principal: format!("corp:{name}"), groups: vec![format!("corp:{group}")] };
        let Session { token, object, replaced, .. } = decide(table, NOW, &SOURCE, &user)?;
        let version = all(table).map(|it| it.version).max().unwrap_or_default() + 1;
        replaced.into_iter().for_each(|key| table.apply(&Event::Remove(key)));
        table.apply(&Event::Put(Object { version, ..object }.into()));
        Ok(token)
    }

    fn grants(table: &Table, token: &str) -> Option<String> {
        api_token::holder(table, token, NOW).ok().map(|it| it.grants.join(" "))
    }

    #[test]
    fn a_session_has_the_rights_of_the_groups_that_still_admit_it_until_its_provider_changes() {
        let mut table = table();
        let refusal = sign_in(&mut table, "bob", "devs").unwrap_err().to_string();
        assert!(refusal.starts_with("corp:bob can't sign in") && refusal.contains("(corp:devs)"));
        let token = sign_in(&mut table, "ann", "shop").unwrap();
        assert_eq!(grants(&table, &token).unwrap(), "deployer:shop viewer:blog");
        put::<UserGroup>(&mut table, "devs", json!({"policies": ["admin:shop"]}), Value::Null);
        assert_eq!(grants(&table, &token).unwrap(), "viewer:blog");

        let end = |table: &Table| end_of(table, all(table).next().unwrap());
        assert_eq!(end(&table), NOW + Duration::from_secs(60));
        put::<IdentityProvider>(&mut table, "corp", json!({}), json!({"epoch": "2"}));
        assert!(grants(&table, &token).is_none() && end(&table) < NOW);
        assert!(sign_in(&mut table, "ann", "shop").is_err());
    }

    #[test]
    fn further_sessions_of_a_user_replace_the_oldest() {
        let mut table = table();
        let other = sign_in(&mut table, "bob", "shop").unwrap();
        let own = [(); USER_SESSIONS_MAX + 2].map(|()| sign_in(&mut table, "ann", "shop").unwrap());
        let valid = [&other, &own[0], &own[1], &own[2]].map(|it| grants(&table, it).is_some());
        assert_eq!(valid, [true, false, false, true]);
        assert_eq!(all(&table).count(), USER_SESSIONS_MAX + 1);
    }
}
