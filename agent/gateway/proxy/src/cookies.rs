//! The cookies of gateways and masters, which no app gets.

use http::header::{CACHE_CONTROL, COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use crate::headers;

/// marathon-lb's name.
pub(crate) const STICKY: &str = "mesosphere_server_id";
/// The pass of a login.
pub(crate) const PASS: &str = "meros-login";
/// Ties a login in progress to its browser. Tabs that open at once would overwrite one cookie, so each name has an ending.
pub(crate) const STATE: &str = "meros-login-state-";
/// With it, only this host can have set the cookie, over HTTPS.
const SECURE_PREFIX: &str = "__Host-";

/// Names and values.
#[derive(Default)]
pub(crate) struct OwnCookies(Vec<(String, String)>);

impl OwnCookies {
    /// Removes those of logins from a request, and the masters' sessions, which browsers send to all ports of a host.
    pub(crate) fn take(headers: &mut HeaderMap) -> Self {
        let may_have = |it: &HeaderValue| memchr::memmem::find(it.as_bytes(), b"meros-").is_some();
        if !headers.get_all(COOKIE).iter().any(may_have) {
            return Self::default();
        }
        Self(take_where(headers, |name| {
            let name = name.strip_prefix(SECURE_PREFIX).unwrap_or(name);
            let port = name.strip_prefix("meros-").and_then(|it| it.parse::<u16>().ok());
            port.is_some() || name == PASS || name.starts_with(STATE)
        }))
    }

    pub(crate) fn get(&self, name: &str, is_https: bool) -> Option<&str> {
        let name = whole_name(name, is_https);
        self.0.iter().find(|it| it.0 == name && !it.1.is_empty()).map(|it| &*it.1)
    }

    pub(crate) fn states(&self, is_https: bool) -> impl Iterator<Item = &str> {
        let start = whole_name(STATE, is_https);
        self.0
            .iter()
            .filter(move |it| it.0.starts_with(&start) && !it.1.is_empty())
            .map(|it| &*it.1)
    }
}

/// A value of `Set-Cookie`. An empty `value` removes the cookie.
pub(crate) fn setting(name: &str, value: &str, seconds: u32, is_https: bool) -> HeaderValue {
    let (name, secure) = (whole_name(name, is_https), if is_https { "; Secure" } else { "" });
    let age = if value.is_empty() { 0 } else { seconds };
    let cookie = format!("{name}={value}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}");
    cookie.try_into().unwrap_or(HeaderValue::from_static(""))
}

/// The name of the sticky cookie of a route that has only some paths of its domain. Other apps there have other names.
pub(crate) fn sticky_name(route: &str) -> String {
    let mark = digest(&SHA256, route.as_bytes());
    mark.as_ref()[..4].iter().fold(format!("{STICKY}_"), |name, byte| format!("{name}{byte:02x}"))
}

/// Removes the cookies of all sticky rules from a request. Returns the instance that the cookie `name` has.
pub(crate) fn take_sticky(headers: &mut HeaderMap, name: &str) -> Option<u64> {
    let all = take_where(headers, |name| name.starts_with(STICKY));
    // Release 0.4.0 has set the plain name for all routes.
    let named = |wanted: &str| all.iter().find(|(name, _)| name == wanted);
    u64::from_str_radix(&named(name).or_else(|| named(STICKY))?.1, 16).ok()
}

pub(crate) fn add_sticky(headers: &mut HeaderMap, name: &str, instance: u64) {
    let cookie = format!("{name}={instance:016x}; path=/; HttpOnly");
    headers.append(SET_COOKIE, cookie.parse().expect("it is printable"));
    // A shared cache would send all its clients to one instance.
    headers.append(CACHE_CONTROL, HeaderValue::from_static("private"));
}

fn whole_name(name: &str, is_https: bool) -> String {
    [if is_https { SECURE_PREFIX } else { "" }, name].concat()
}

fn take_where(headers: &mut HeaderMap, is_own: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let (mut own, mut others) = (Vec::new(), Vec::new());
    let lines = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes);
    for cookie in lines.flat_map(|line| line.split(|it| *it == b';')).map(<[u8]>::trim_ascii) {
        match str::from_utf8(cookie).ok().and_then(|it| it.split_once('=')) {
            Some((name, value)) if is_own(name) => own.push((name.to_owned(), value.to_owned())),
            _ => others.push(cookie),
        }
    }
    if !own.is_empty() {
        let others = others.join(b"; ".as_slice());
        headers.remove(COOKIE);
        if !others.is_empty() {
            headers::set(headers, COOKIE, &others);
        }
    }
    own
}
