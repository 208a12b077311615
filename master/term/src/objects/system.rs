//! The cluster's own tokens: those that `meros init` and `join` create for a server's frameworks and administrator.
//!
//! They are recognized by their name and spec, so the mark needs no stored data, and tokens of release 0.3.0 have it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use meros_objects::kinds::token::Token;
use meros_objects::{DEFAULT_NAMESPACE, Object};

use super::error::ObjectError;

/// The field of an object's status that names the part of the cluster that uses it.
const MARK: &str = "system";

/// How a token's name begins, its policy, and who uses it.
const HOLDERS: [(&str, &str, &str); 3] = [
    ("marathon-", "system-framework", "Marathon"),
    ("batch-", "system-framework", "the batch framework"),
    ("admin-", "cluster-admin", "the administrator's context"),
];

/// Adds the mark if the object is one of the cluster's own.
pub(super) fn mark(object: &mut Object) {
    if let Some(user) = user_of(object)
        && let Some(status) = object.status.as_object_mut()
    {
        status.insert(MARK.to_owned(), user.into());
    }
}

/// The part of the cluster that uses a marked object, as in `Marathon on 10.0.0.1`.
pub fn system_user(object: &Object) -> Option<&str> {
    object.status[MARK].as_str()
}

/// Refuses a removal that isn't forced if the object is one of the cluster's own.
pub fn check_removal(object: &Object) -> Result<(), ObjectError> {
    system_user(object).map_or(Ok(()), |user| {
        Err(ObjectError::Conflict(format!(
            "the {} is the cluster's own, and {user} stops working without it. `meros leave` there \
             removes it; if that host is lost or the token was stolen, use --force (force=true)",
            object.key
        )))
    })
}

/// The address of the server for which a token of the cluster's own was created.
pub fn system_host(object: &Object) -> Option<IpAddr> {
    holder_of(object).map(|(_, address)| address)
}

fn user_of(object: &Object) -> Option<String> {
    holder_of(object).map(|(holder, address)| format!("{holder} on {address}"))
}

fn holder_of(object: &Object) -> Option<(&'static str, IpAddr)> {
    let (address, policy, holder) = HOLDERS.iter().find_map(|(prefix, policy, holder)| {
        Some((parse_address(object.key.name.strip_prefix(prefix)?)?, policy, holder))
    })?;
    let token: Token = object.spec().filter(|_| object.key.namespace == DEFAULT_NAMESPACE)?;
    let is_own = token.policies == [*policy] && token.ttl_seconds == 0 && token.principal.is_some();
    is_own.then_some((*holder, address))
}

/// A name has dashes for the dots or colons of an address, but none at its end.
fn parse_address(text: &str) -> Option<IpAddr> {
    let v6 = |end: &str| (text.replace('-', ":") + end).parse::<Ipv6Addr>().ok().map(IpAddr::V6);
    let v4 = text.replace('-', ".").parse::<Ipv4Addr>().ok().map(IpAddr::V4);
    v4.or_else(|| v6("")).or_else(|| v6("::").filter(|_| text.contains('-')))
}

#[cfg(test)]
mod tests {
    use meros_objects::Key;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_tokens_as_set_up_creates_them_are_marked() {
        for (name, policy, ttl, expected) in [
            ("marathon-10-0-0-1", "system-framework", 0, Some("Marathon on 10.0.0.1")),
            ("batch-fd00--1", "system-framework", 0, Some("the batch framework on fd00::1")),
            ("admin-fd00-1", "cluster-admin", 0, Some("the administrator's context on fd00:1::")),
            ("marathon-10-0-0-1", "system-framework", 60, None),
            ("marathon-10-0-0-1", "cluster-viewer", 0, None),
            ("marathon-2", "system-framework", 0, None),
            ("admin-ann", "cluster-admin", 0, None),
        ] {
            let spec = json!({"principal": "any", "policies": [policy], "ttlSeconds": ttl});
            let key = Key::of::<Token>(DEFAULT_NAMESPACE, name);
            let mut token = Object { key, spec, status: json!({}), ..Object::default() };
            mark(&mut token);
            assert_eq!(system_user(&token), expected, "{name}");
            assert_eq!(check_removal(&token).is_err(), expected.is_some());
        }
    }
}
