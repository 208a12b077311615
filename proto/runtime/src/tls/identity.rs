//! A member's certificate and key, in memory and in a file.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};
use tokio::sync::watch;

use super::certificate::Certificate;
use super::tickets::Tickets;
use super::token::Digest;
use super::{Party, framed};
use crate::whole_file;

/// Lifetime of members' certificates: how long a member can be without a master before it needs a token again.
pub const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3_600);
/// Tolerated clock difference between hosts.
pub const CLOCK_SKEW: Duration = Duration::from_secs(24 * 3_600);

const PREFERRED: CipherSuite = CipherSuite::TLS13_AES_128_GCM_SHA256;

/// The file's line with the certificate's expiry.
const UNTIL: &str = "Valid until: ";
/// The file's line with the digests of previous authorities.
const BEFORE: &str = "Authorities before: ";
/// The file that tools and frameworks use as their CA certificate.
pub const AUTHORITY: &str = "authority.pem";

/// A private key.
pub struct Key(Vec<u8>);

impl Key {
    /// Generates a key for the curve P-256.
    pub fn new() -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random);
        Self(key.expect("the system gives random bytes").as_ref().to_vec())
    }

    /// As PKCS #8.
    pub fn as_pkcs8(&self) -> &[u8] {
        &self.0
    }

    /// The public key as an uncompressed point.
    pub fn public(&self) -> Vec<u8> {
        self.pair().public_key().as_ref().to_vec()
    }

    pub(super) fn pair(&self) -> EcdsaKeyPair {
        self.parse().expect("it was made for this curve")
    }

    fn parse(&self) -> Option<EcdsaKeyPair> {
        let random = SystemRandom::new();
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &self.0, &random).ok()
    }
}

impl Default for Key {
    fn default() -> Self {
        Self::new()
    }
}

/// A certificate authority. Certificates are in DER.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authority {
    pub certificate: Vec<u8>,
    /// The same key, signed by the previous authority, for members that know only that one.
    pub bridge: Option<Vec<u8>>,
    /// The previous authority's certificate, as long as its members are trusted.
    pub former: Option<Vec<u8>>,
    /// The previous authority was stolen, so its certificates [stop working](super::shut_out). Only masters set it.
    /// It isn't stored in the file, since they have it from the registry.
    pub is_after_theft: bool,
}

/// A certificate with its key and authority.
#[derive(Clone)]
pub struct Identity {
    pub(super) key: Arc<Key>,
    pub(super) der: CertificateDer<'static>,
    certificate: Certificate,
    authority: Authority,
    pub(super) roots: Arc<RootCertStore>,
    /// Previous authorities of this host's certificates.
    before: Vec<Digest>,
    until: Duration,
    /// For gRPC to masters.
    pub(super) client: Arc<ClientConfig>,
    /// For HTTP/1 to other roles.
    pub(super) role_client: Arc<ClientConfig>,
    /// The same for calls to masters, at which every member shows its certificate.
    pub(super) master_client: Arc<ClientConfig>,
    /// For clients with TLS 1.3, and for others. The others get no session tickets, because in TLS
    /// 1.2 these would contain the key to the whole session.
    pub(super) servers: [Arc<ServerConfig>; 2],
    tickets: Arc<Tickets>,
}

/// A role's current identity, which is replaced before it expires. `None`: it has none.
pub type Identities = watch::Receiver<Option<Arc<Identity>>>;

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("{}: {error}", .path.display())]
    Io { path: PathBuf, error: io::Error },
    /// The file isn't an identity.
    #[error("{} is no identity of a member: remove it and join anew", .0.display())]
    NotAnIdentity(PathBuf),
    /// The key doesn't match the certificate, or has an unsupported type.
    #[error("the certificate can't be used: {0}")]
    Unusable(String),
}

impl Identity {
    /// Combines `key` with its `certificate`, which expires at `until` since the Unix epoch.
    ///
    /// # Errors
    /// They don't match.
    pub fn new(
        key: Key,
        certificate: Vec<u8>,
        authority: Authority,
        until: Duration,
    ) -> Result<Self, IdentityError> {
        let unusable = |error: &dyn fmt::Display| IdentityError::Unusable(error.to_string());
        let der = CertificateDer::from(certificate);
        let certificate = Certificate::of(&der).filter(|_| key.parse().is_some());
        let certificate = certificate.ok_or_else(|| unusable(&"it isn't that of a member"))?;
        let mut roots = RootCertStore::empty();
        for root in authority.roots() {
            roots.add(root.clone().into()).map_err(|error| unusable(&error))?;
        }
        let roots = Arc::new(roots);
        // The chain includes the authorities, because new hosts know only a digest.
        let chain = authority.all().map(|one| one.clone().into());
        let chain: Vec<_> = [der.clone()].into_iter().chain(chain).collect();
        let private = || PrivatePkcs8KeyDer::from(key.0.clone()).into();
        let mut client = ClientConfig::builder_with_provider(crypto())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                let builder = builder.with_root_certificates(Arc::clone(&roots));
                builder.with_client_auth_cert(chain.clone(), private())
            })
            .map_err(|error| unusable(&error))?;
        // Only masters show their certificate there: the other roles know just one authority, so they
        // would refuse each other while it is replaced.
        let role_client = match certificate.party() {
            Party::Master => client.clone(),
            _ => ClientConfig::builder_with_provider(crypto())
                .with_safe_default_protocol_versions()
                .map_err(|error| unusable(&error))?
                .with_root_certificates(Arc::clone(&roots))
                .with_no_client_auth(),
        };
        let master_client = Arc::new(client.clone());
        client.alpn_protocols = vec![b"h2".to_vec()];
        // Browsers and tools have no certificate. They are authenticated in HTTP.
        let members = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), crypto())
            .allow_unauthenticated()
            .build()
            .map_err(|error| unusable(&error))?;
        let mut server = ServerConfig::builder_with_provider(crypto())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder.with_client_cert_verifier(members).with_single_cert(chain, private())
            })
            .map_err(|error| unusable(&error))?;
        server.alpn_protocols =
            vec![b"h2".to_vec(), b"http/1.1".to_vec(), framed::PROTOCOL.to_vec()];
        let tickets = Arc::<Tickets>::default();
        let mut with_tickets = server.clone();
        with_tickets.ticketer = tickets.clone();
        let servers = [with_tickets, server].map(Arc::new);
        let (key, client, before) = (Arc::new(key), Arc::new(client), Vec::new());
        let role_client = Arc::new(role_client);
        Ok(Self {
            key,
            der,
            certificate,
            authority,
            roots,
            before,
            until,
            client,
            role_client,
            master_client,
            servers,
            tickets,
        })
    }

    /// Loads the identity in the file `path`, or returns `None` if it doesn't exist.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn load(path: &Path) -> Result<Option<Self>, IdentityError> {
        let text = match fs::read(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(IdentityError::Io { path: path.to_owned(), error }),
        };
        let invalid = || IdentityError::NotAnIdentity(path.to_owned());
        let key = PrivatePkcs8KeyDer::from_pem_slice(&text).map_err(|_| invalid())?;
        let certificates = CertificateDer::pem_slice_iter(&text).map(|it| it.map(|it| it.to_vec()));
        let certificates = certificates.collect::<Result<Vec<_>, _>>().map_err(|_| invalid())?;
        let mut certificates = certificates.into_iter();
        let (Some(certificate), Some(authority)) = (certificates.next(), certificates.next())
        else {
            return Err(invalid());
        };
        let (bridge, former) = (certificates.next(), certificates.next());
        let authority = Authority { certificate: authority, bridge, former, is_after_theft: false };
        let text = String::from_utf8_lossy(&text);
        let value_of = |what| text.lines().find_map(|line| line.strip_prefix(what));
        let until = value_of(UNTIL).and_then(|until| until.parse().ok()).ok_or_else(invalid)?;
        let before = value_of(BEFORE).unwrap_or_default().split_whitespace().map(str::parse);
        let before = before.collect::<Result<Vec<_>, _>>().map_err(|_| invalid())?;
        let key = Key(key.secret_pkcs8_der().to_vec());
        let identity = Self::new(key, certificate, authority, Duration::from_secs(until))?;
        Ok(Some(Self { before, ..identity }))
    }

    /// Writes the identity to the file `path`, readable only by its owner. Also writes the CA
    /// certificates to `authority.pem` next to it, readable by all.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn save(&self, path: &Path) -> Result<(), IdentityError> {
        let before: Vec<String> = self.before.iter().map(ToString::to_string).collect();
        let mut text = format!("{UNTIL}{}\n", self.until.as_secs());
        if !before.is_empty() {
            text += &format!("{BEFORE}{}\n", before.join(" "));
        }
        text += &pem("PRIVATE KEY", self.key.as_pkcs8());
        text += &pem("CERTIFICATE", &self.der);
        text.extend(self.authority.all().map(|one| pem("CERTIFICATE", one)));
        let files = [
            (path.to_owned(), text, 0o600),
            (path.with_file_name(AUTHORITY), self.authority.to_pem(), 0o644),
        ];
        files.into_iter().try_for_each(|(path, text, mode)| {
            whole_file::replace(&path, text.as_bytes(), mode)
                .map_err(|error| IdentityError::Io { path, error })
        })
    }

    /// Adds previous authorities of this host's certificates.
    #[must_use]
    pub fn after(mut self, authorities: impl IntoIterator<Item = Digest>) -> Self {
        for authority in authorities {
            if authority != self.digest() && !self.before.contains(&authority) {
                self.before.push(authority);
            }
        }
        self
    }

    /// Accepts TLS sessions of all masters that use the same `secret`.
    pub fn share_sessions(&self, secret: &[u8]) {
        self.tickets.set_secret(secret);
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The digest that join tokens contain.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.authority.certificate)
    }

    /// All authorities that issued certificates to this host, the current one first.
    pub fn authorities(&self) -> impl Iterator<Item = Digest> {
        [self.digest()].into_iter().chain(self.before.iter().copied())
    }

    /// The certificate's expiry, since the Unix epoch.
    pub fn until(&self) -> Duration {
        self.until
    }

    /// For how long the certificate is valid by this host's clock. `None`: it has expired, or was signed under a clock
    /// that was ahead.
    pub fn time_left(&self) -> Option<Duration> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.until.checked_sub(now).filter(|left| *left <= LIFETIME + CLOCK_SKEW)
    }
}

impl Authority {
    /// The CA certificates for clients.
    pub fn to_pem(&self) -> String {
        self.roots().map(|one| pem("CERTIFICATE", one)).collect()
    }

    /// The authorities whose members are trusted.
    pub(super) fn roots(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.certificate].into_iter().chain(&self.former)
    }

    /// All certificates, in the order of the chain and of the file.
    fn all(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.certificate].into_iter().chain(&self.bridge).chain(&self.former)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({:?}, until {:?})", self.digest(), self.until)
    }
}

/// Prefers SHA-256, for which processors have instructions, to SHA-384.
pub(super) fn crypto() -> Arc<CryptoProvider> {
    let mut provider = super::provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != PREFERRED);
    Arc::new(provider)
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = BASE64_STANDARD.encode(der);
    let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy);
    let lines: String = lines.flat_map(|line| [line.into_owned(), "\n".to_owned()]).collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
