//! A login by HTTP's basic authentication.
//!
//! No app of the domain gets the password: a basic credential is removed if its password is in a
//! login there, or if its user has a hash there.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue};
use meros_link::gateway as link;

use super::{USER, Verdict, add_failures, check_failures};
use crate::exchange::Exchange;
use crate::headers;
use crate::refusal::Refusal;
use crate::routing::guard::Guard;
use crate::routing::passwords::split;
use crate::routing::{Rule, Table};
use crate::upstream::Outgoing;

/// Of user and password together. The time of SHA-crypt grows with its square.
const CREDENTIAL_BYTES_MAX: usize = 256;

pub(super) async fn check(
    guard: &Guard,
    login: &link::Login,
    exchange: &mut Exchange,
    request: &mut Outgoing,
) -> Verdict {
    if let Some(credential) = request.headers.remove(AUTHORIZATION).as_ref().and_then(decode) {
        check_failures(guard, exchange)?;
        let of_file =
            exchange.client.worker.shared.routing.table().files.passwords(&login.password_file);
        for passwords in of_file.iter().chain([&guard.passwords]) {
            if passwords.accepts(&credential, || check_failures(guard, exchange)).await? {
                headers::set(&mut request.headers, USER, split(&credential).0);
                return Ok(None);
            }
        }
        add_failures(guard, exchange, 1);
    }
    let realm =
        login.realm.replace(|it: char| !(' '..='~').contains(&it) || "\"\\".contains(it), "");
    let realm = if realm.is_empty() { "Restricted" } else { &realm };
    let challenge = HeaderValue::try_from(format!(r#"Basic realm="{realm}", charset="UTF-8""#));
    exchange.added_headers.extend(challenge.ok().map(|it| (WWW_AUTHENTICATE, it)));
    Err(Refusal::LoginRequired)
}

/// A browser sends a password to all paths of its domain, and so to apps that it isn't meant for.
pub(crate) fn remove_foreign_password(
    table: &Table,
    domain: &str,
    rule: &Rule,
    headers: &mut HeaderMap,
) {
    let checks_itself =
        rule.spec.login.as_ref().is_some_and(|it| it.users.is_empty() && it.app.is_none());
    let Some(credential) = headers.get(AUTHORIZATION).filter(|_| !checks_itself).and_then(decode)
    else {
        return;
    };
    let takes_it = |other: &Arc<Rule>| {
        let Some((guard, login)) = other.guard.as_ref().zip(other.spec.login.as_ref()) else {
            return false;
        };
        let of_file = table.files.passwords(&login.password_file);
        of_file.iter().chain([&guard.passwords]).any(|it| it.may_have(&credential))
    };
    if table.domains.restricted(domain).any(takes_it) {
        headers.remove(AUTHORIZATION);
    }
}

/// `USER:PASSWORD`
fn decode(authorization: &HeaderValue) -> Option<Vec<u8>> {
    let (scheme, encoded) = authorization.to_str().ok()?.split_once(' ')?;
    let credential = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    (scheme.eq_ignore_ascii_case("basic") && credential.len() <= CREDENTIAL_BYTES_MAX)
        .then_some(credential)
}
