//! Private authorities, self-signed and client certificates, and insecure registries.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{RootCertStore, ServerConfig};
use serde_json::json;

use super::servers::{Call, Message, Registry};
use super::{assert_contains, pull, store};
use crate::test_images::TestStore;
use crate::{InsecureRegistries, Keychain};

struct Identity {
    parameters: CertificateParams,
    key: KeyPair,
    certificate: CertificateDer<'static>,
}

impl Identity {
    /// Without an issuer it is what `openssl req -x509` makes: an authority.
    fn new(name: &str, issuer: Option<&Self>, last_year: i32) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::new([name.to_owned()]).expect("a name");
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let made = match issuer {
            Some(it) => parameters.signed_by(&key, &Issuer::from_params(&it.parameters, &it.key)),
            None => {
                parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                parameters.self_signed(&key)
            }
        };
        Self { certificate: made.expect("a certificate").der().clone(), parameters, key }
    }

    /// `clients`: the authority of the certificates that it demands.
    fn server(&self, clients: Option<&Self>) -> Option<ServerConfig> {
        let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |authority| {
            let mut roots = RootCertStore::empty();
            roots.add(authority.certificate.clone()).expect("a certificate");
            WebPkiClientVerifier::builder_with_provider(
                Arc::new(roots),
                meros_runtime::tls::provider().into(),
            )
            .build()
            .expect("it has a root")
        });
        let key = PrivatePkcs8KeyDer::from(self.key.serialize_der()).into();
        let config = ServerConfig::builder_with_provider(meros_runtime::tls::provider().into())
            .with_safe_default_protocol_versions()
            .expect("it has suites for both versions")
            .with_client_cert_verifier(verifier);
        Some(config.with_single_cert(vec![self.certificate.clone()], key).expect("its key"))
    }

    fn pem(&self) -> String {
        pem("CERTIFICATE", &self.certificate)
    }
}

fn pem(label: &str, bytes: &[u8]) -> String {
    format!("-----BEGIN {label}-----\r\n{}\r\n-----END {label}-----\r\n", STANDARD.encode(bytes))
}

/// Takes loopback for any other host.
fn strict(insecure: &[String]) -> TestStore {
    store(|settings| {
        settings.insecure_registries = InsecureRegistries::new(insecure);
        settings.insecure_registries.excludes_loopback = true;
    })
}

#[tokio::test]
async fn a_certificate_is_trusted_by_its_authority_or_by_itself() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let own = |name, last_year| Identity::new(name, None, last_year);
    let (authority, signed_itself, stranger) =
        (own("ca.test", 4000), own("127.0.0.1", 4000), own("127.0.0.1", 4000));
    let (expired, misnamed) = (own("127.0.0.1", 2001), own("other.test", 4000));
    let [issued, lapsed] =
        [4000, 2001].map(|year| Identity::new("127.0.0.1", Some(&authority), year));
    for (shown, trusted, expected) in [
        (&issued, &authority, "one"),
        (&issued, &issued, "one"),
        (&signed_itself, &signed_itself, "one"),
        (
            &signed_itself,
            &stranger,
            "UnknownIssuer (the agent trusts more with --registry-certs-dir",
        ),
        (&issued, &misnamed, "UnknownIssuer"),
        (&expired, &expired, "certificate expired"),
        (&lapsed, &lapsed, "certificate expired"),
        (&misnamed, &misnamed, "not valid for name"),
    ] {
        let (front, store) = (registry.front_with(shown.server(None), Call::forward), strict(&[]));
        store.write(&format!("certs.d/{}/ca.crt", front.host), trusted.pem());
        store.write("certs.d/other.test/ca.crt", shown.pem());
        let result = pull(&store, &format!("{}/a", front.host)).await;
        assert!(
            result == expected || (expected != "one" && result.contains(expected)),
            "{expected}: {result}"
        );
    }
}

#[tokio::test]
async fn a_client_certificate_is_read_at_each_pull() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let authority = Identity::new("ca.test", None, 4000);
    let [server, client] =
        ["127.0.0.1", "agent"].map(|it| Identity::new(it, Some(&authority), 4000));
    let front = registry.front_with(server.server(Some(&authority)), Call::forward);
    // For an insecure registry too, the reason is that of TLS and not that of the plain HTTP after it.
    for store in [strict(&[]), strict(std::slice::from_ref(&front.host))] {
        let write = |name, text| store.write(&format!("certs.d/{}/{name}", front.host), text);
        write("ca.crt", authority.pem());
        write("client.cert", client.pem());
        let failure = pull(&store, &format!("{}/a", front.host)).await;
        assert_contains(&failure, "CertificateRequired");
        assert_contains(&failure, "client.key: No such file");
        write("client.key", pem("PRIVATE KEY", &server.key.serialize_der()));
        assert_contains(&pull(&store, &format!("{}/a", front.host)).await, "is not the key of");
        write("client.key", pem("PRIVATE KEY", &client.key.serialize_der()));
        assert_eq!(pull(&store, &format!("{}/a", front.host)).await, "one");
    }
}

#[tokio::test]
async fn an_insecure_registry_needs_no_valid_certificate_and_no_tls() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let invalid = Identity::new("other.test", None, 2001).server(None);
    let key = PrivatePkcs8KeyDer::from(KeyPair::generate().expect("a key").serialize_der());
    let key = any_supported_type(&key.into()).expect("a usual key");
    let unreadable = SingleCertAndKey::from(CertifiedKey::new(vec![vec![1, 2].into()], key));
    let unreadable = ServerConfig::builder_with_provider(meros_runtime::tls::provider().into())
        .with_safe_default_protocol_versions()
        .expect("it has suites for both versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(unreadable));
    for (tls, reason) in [
        (Some(unreadable), "invalid peer certificate"),
        (invalid, "invalid peer certificate"),
        (None, "plain HTTP needs"),
    ] {
        let front = registry.front_with(tls, Call::forward);
        let name = format!("{}/a", front.host);
        assert_contains(&pull(&strict(&[]), &name).await, reason);
        for entry in [front.host.clone(), "127.0.0.0/8".to_owned()] {
            assert_eq!(pull(&strict(&[entry]), &name).await, "one");
        }
    }
}

#[tokio::test]
async fn a_secure_registry_can_not_have_credentials_sent_in_plain_text() {
    let Some(registry) = Registry::start() else { return };
    let plain = registry.front(|_| Message::status("401 No").with("www-authenticate", "Basic"));
    let (identity, url) =
        (Identity::new("127.0.0.1", None, 4000), format!("http://{}/", plain.host));
    let front = registry.front_with(identity.server(None), move |call| match call.has("moved") {
        true => Message::status("307 Moved").with("location", &url),
        false => {
            Message::status("401 No").with("www-authenticate", &format!("Bearer realm=\"{url}\""))
        }
    });
    let entry = json!({"username": "ann", "password": "secret"});
    let keychain = Keychain::from_flag(
        &json!({"auths": {&front.host: entry, &plain.host: entry}}).to_string(),
    );
    let store = store(|settings| {
        settings.insecure_registries.excludes_loopback = true;
        settings.keychain = keychain.expect("valid JSON");
    });
    store.write(&format!("certs.d/{}/ca.crt", front.host), identity.pem());
    assert_contains(
        &pull(&store, &format!("{}/a", front.host)).await,
        "no token service with HTTPS",
    );
    assert_contains(&pull(&store, &format!("{}/moved", front.host)).await, "needs credentials");
    assert!(plain.take().iter().all(|it| it.header("authorization").is_empty()));
}
