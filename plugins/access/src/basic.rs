//! HTTP basic authentication for selected realms of Mesos.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};

use crate::Credentials;

/// Requires a credential in some realms. The others are open to everyone.
#[derive(Debug, Clone)]
pub struct Basic {
    credentials: Credentials,
    realms: BTreeSet<Realm>,
}

impl Basic {
    /// Requires one of `credentials` in `realms`.
    pub fn new(credentials: Credentials, realms: impl IntoIterator<Item = Realm>) -> Self {
        Self { credentials, realms: realms.into_iter().collect() }
    }

    /// The principal that this `Authorization` header proves, in any realm.
    pub fn principal(&self, authorization: &str) -> Option<String> {
        let (scheme, encoded) = authorization.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let decoded = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
        let (principal, secret) = decoded.split_once(':')?;
        self.credentials.verify(principal, secret).then(|| principal.to_owned())
    }
}

impl Authenticator for Basic {
    fn authenticate(&self, realm: Realm, authorization: Option<&str>) -> Authenticated {
        if !self.realms.contains(&realm) {
            return Authenticated::Anonymous;
        }
        match authorization.and_then(|value| self.principal(value)) {
            Some(principal) => Authenticated::Principal(principal),
            None => {
                Authenticated::Refused { challenge: format!("Basic realm=\"{}\"", realm.name()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_need_their_secret_in_the_selected_realms() {
        let credentials = Credentials::parse("ann se:cret").expect("one credential");
        let basic = Basic::new(credentials, [Realm::MasterReadWrite]);
        let refused = || Authenticated::Refused {
            challenge: "Basic realm=\"mesos-master-readwrite\"".to_owned(),
        };
        let of = |text: &str| format!("Basic {}", STANDARD.encode(text));
        for (header, answer) in [
            (Some(of("ann:se:cret")), Authenticated::Principal("ann".to_owned())),
            (Some(of("ann:se")), refused()),
            (Some(of("ann")), refused()),
            (Some(of("eve:se:cret")), refused()),
            (Some("Basic ???".to_owned()), refused()),
            (Some("Bearer x".to_owned()), refused()),
            (None, refused()),
        ] {
            assert_eq!(basic.authenticate(Realm::MasterReadWrite, header.as_deref()), answer);
            let open = basic.authenticate(Realm::MasterReadOnly, header.as_deref());
            assert_eq!(open, Authenticated::Anonymous);
        }
    }
}
