//! Finds the tokens whose end needs attention, for `meros status`, the web pages and alerts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::Timestamp;

use super::backup_health::Trouble;
use super::token::is_session;
use crate::Object;

/// Tokens with no longer a life are meant to run out.
const SHORT_LIFE: Duration = Duration::from_hours(24);
/// How long before and after its end a token is named, if a quarter of its life isn't less.
const NOTICE_MAX: Duration = Duration::from_hours(7 * 24);

/// The tokens that expire soon or have just expired. One is replaced if another of its principal outlives it.
pub fn expiring_tokens(tokens: &[Arc<Object>], now: Timestamp) -> Vec<(&Object, Trouble)> {
    let tokens = tokens.iter().filter(|it| !is_session(it));
    let mut last_ends = BTreeMap::new();
    for token in tokens.clone() {
        // `never` sorts after all times, and times in this format sort as text.
        let last = last_ends.entry(field(token, "principal")).or_default();
        *last = field(token, "expires").max(*last);
    }
    let last = tokens.filter(|it| last_ends[field(it, "principal")] == field(it, "expires"));
    last.filter_map(|token| Some((&**token, trouble(token, now)?))).collect()
}

fn trouble(token: &Object, now: Timestamp) -> Option<Trouble> {
    let life = Duration::from_secs(token.spec["ttlSeconds"].as_u64()?);
    let (end, notice) = (Timestamp::parse(field(token, "expires"))?, NOTICE_MAX.min(life / 4));
    if life <= SHORT_LIFE || now + notice < end || end + notice < now {
        return None;
    }
    let (state, verb) = if now < end { ("expiring", "expires") } else { ("expired", "expired") };
    let detail =
        format!("it {verb} at {end}: create another with the same --principal, or remove it");
    Some(Trouble { state, detail })
}

fn field<'a>(token: &'a Object, name: &str) -> &'a str {
    token.status[name].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Key;
    use crate::kinds::token::Token;

    const HOUR: Duration = Duration::from_hours(1);
    const BEGIN: Timestamp = Timestamp::from_millis(1_800_000_000_000);

    fn token(principal: &str, hours: u32) -> Object {
        let expires = if hours == 0 { "never".into() } else { (BEGIN + HOUR * hours).to_string() };
        Object {
            key: Key::of::<Token>("default", "ci"),
            spec: json!({"ttlSeconds": hours * 3_600}),
            status: json!({"principal": principal, "expires": expires}),
            ..Object::default()
        }
    }

    fn states(tokens: Vec<Object>, hour: u32) -> Vec<&'static str> {
        let tokens = Vec::from_iter(tokens.into_iter().map(Arc::new));
        expiring_tokens(&tokens, BEGIN + HOUR * hour).iter().map(|it| it.1.state).collect()
    }

    #[test]
    fn a_token_is_named_for_a_week_or_a_quarter_of_its_life_around_its_end() {
        for (life, hour, expected) in [
            (720, 551, &[][..]),
            (720, 552, &["expiring"]),
            (720, 720, &["expired"]),
            (720, 888, &["expired"]),
            (720, 889, &[]),
            (48, 35, &[]),
            (48, 36, &["expiring"]),
            (24, 23, &[]),
            (0, 0, &[]),
        ] {
            assert_eq!(states(vec![token("ci", life)], hour), expected, "{life} {hour}");
        }
    }

    #[test]
    fn sessions_and_replaced_tokens_are_not_named() {
        let mut session = token("ci", 2_000);
        session.status["session"] = json!({});
        assert!(states(vec![session.clone()], 1_999).is_empty());
        for (other, count) in
            [(token("ci", 2_000), 0), (token("ci", 0), 0), (token("ann", 2_000), 1), (session, 1)]
        {
            assert_eq!(states(vec![token("ci", 720), other], 700).len(), count);
        }
    }
}
