//! Certificates by name, and the open challenges of ACME.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::mem::take;
use std::sync::Arc;

use meros_link::gateway::{Certificate, Challenge, Update};
use rustls::ServerConfig;
use rustls::crypto::ring::{Ticketer, sign};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::Routing;

/// The protocol of TLS-ALPN-01 (RFC 8737).
pub(crate) const ACME_PROTOCOL: &[u8] = b"acme-tls/1";
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The name of the certificate for clients that name no other.
const DEFAULT: &str = "*";
const PROBLEMS_MAX: usize = 10;

type Key = Arc<CertifiedKey>;

#[derive(Default)]
pub(crate) struct Certificates {
    usable: HashMap<String, Certificate>,
    /// Of a name's certificates, the first by its key is shown.
    by_name: HashMap<String, BTreeMap<String, Key>>,
    problems: BTreeMap<String, String>,
    challenges: HashMap<String, (Challenge, Option<Key>)>,
}

/// The part of an update that is about certificates, with parsed keys.
pub(super) struct Changes {
    certificates: Vec<(Result<Key, String>, Certificate)>,
    removed: Vec<String>,
    challenges: Vec<(Option<Key>, Challenge)>,
    removed_challenges: Vec<String>,
}

struct Resolver(Arc<Routing>);

pub(crate) fn server_config(routing: Arc<Routing>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(meros_proto::tls::provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver(routing)));
    config.alpn_protocols =
        [ACME_PROTOCOL, b"h2", b"http/1.1", b"http/1.0"].map(<[u8]>::to_vec).into();
    config.ticketer = Ticketer::new()?;
    Ok(Arc::new(config))
}

impl Certificates {
    pub(crate) fn find(&self, host: &str) -> Option<&Key> {
        if self.by_name.is_empty() {
            return None;
        }
        let wildcard = || self.by_name.get(&["*.", host.split_once('.')?.1].concat());
        self.by_name.get(host).or_else(wildcard)?.values().next()
    }

    /// The answer to HTTP-01. Other tokens are left to the app, which may have its own client.
    pub(crate) fn key_authorization(&self, host: &str, path: &str) -> Option<&str> {
        let token = path.strip_prefix(CHALLENGE_PATH).filter(|it| !it.is_empty())?;
        let (challenge, _) = self.challenges.get(host)?;
        (challenge.token == token).then_some(&challenge.key_authorization)
    }

    pub(super) fn has_challenges(&self) -> bool {
        !self.challenges.is_empty()
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let first = self.problems.iter().take(PROBLEMS_MAX);
        first.map(|(key, why)| format!("the certificate {key} is unusable: {why}")).collect()
    }

    pub(super) fn snapshot(&self) -> Update {
        Update {
            certificates: self.usable.values().cloned().collect(),
            challenges: self.challenges.values().map(|it| it.0.clone()).collect(),
            ..Update::default()
        }
    }

    pub(super) fn prepare(&self, update: &mut Update) -> Changes {
        let (mut removed, mut removed_challenges) =
            (take(&mut update.removed_certificates), take(&mut update.removed_challenges));
        if update.reset {
            removed.extend(self.usable.keys().chain(self.problems.keys()).cloned());
            removed_challenges.extend(self.challenges.keys().cloned());
        }
        let sent: HashSet<_> = update.certificates.iter().map(|it| &it.key).collect();
        removed.retain(|key| !sent.contains(key));
        let is_new = |it: &Certificate| {
            self.usable.get(&it.key) != Some(it) || self.problems.contains_key(&it.key)
        };
        let checked = |key: Key| key.keys_match().map(|()| key).map_err(|error| error.to_string());
        let certificates = update
            .certificates
            .drain(..)
            .filter(is_new)
            .map(|it| (parse(&it).and_then(checked), it));
        // Not checked: the parser refuses their critical extension.
        let challenges = update
            .challenges
            .drain(..)
            .map(|it| (it.certificate.as_ref().and_then(|it| parse(it).ok()), it));
        Changes {
            certificates: certificates.collect(),
            removed,
            challenges: challenges.collect(),
            removed_challenges,
        }
    }

    pub(super) fn apply(&mut self, changes: Changes) {
        changes.removed.iter().for_each(|key| self.remove(key));
        for (parsed, certificate) in changes.certificates {
            match parsed {
                Ok(parsed) => self.put(certificate, &parsed),
                // Its previous version stays in use.
                Err(why) => drop(self.problems.insert(certificate.key, why)),
            }
        }
        changes.removed_challenges.iter().for_each(|it| drop(self.challenges.remove(it)));
        self.challenges
            .extend(changes.challenges.into_iter().map(|(key, it)| (it.domain.clone(), (it, key))));
    }

    fn put(&mut self, certificate: Certificate, parsed: &Key) {
        self.remove(&certificate.key);
        for name in &certificate.names {
            self.by_name
                .entry(name.clone())
                .or_default()
                .insert(certificate.key.clone(), Arc::clone(parsed));
        }
        self.usable.insert(certificate.key.clone(), certificate);
    }

    fn remove(&mut self, key: &str) {
        self.problems.remove(key);
        for name in self.usable.remove(key).into_iter().flat_map(|it| it.names) {
            if self
                .by_name
                .get_mut(&name)
                .is_some_and(|all| all.remove(key).is_some() && all.is_empty())
            {
                self.by_name.remove(&name);
            }
        }
    }
}

fn parse(certificate: &Certificate) -> Result<Key, String> {
    let key = PrivateKeyDer::try_from(certificate.private_key.as_slice())?;
    let key = sign::any_supported_type(&key).map_err(|error| error.to_string())?;
    Ok(Arc::new(CertifiedKey::new(
        certificate.chain.iter().cloned().map(Into::into).collect(),
        key,
    )))
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Key> {
        let (table, name) = (self.0.table(), hello.server_name().unwrap_or_default());
        let (certificates, name) = (&table.certificates, name.trim_end_matches('.'));
        match hello.alpn().is_some_and(|mut all| all.any(|it| it == ACME_PROTOCOL)) {
            true => certificates.challenges.get(name)?.1.clone(),
            false => certificates.find(name).or_else(|| certificates.find(DEFAULT)).cloned(),
        }
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Resolver")
    }
}
