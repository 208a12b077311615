//! The certificate authority: creates itself and signs members' certificates.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use meros_master_core::TrustOrder;
use meros_master_core::registry::{
    FormerAuthority, JoinSecrets, REVOKED_FOR, Secret, Theft, Trust,
};
use meros_runtime::tls::Party;
use meros_runtime::tls::identity::{CLOCK_SKEW, Key, LIFETIME};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use time::OffsetDateTime;

/// Longer than any cluster's lifetime.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 24 * 3_600);
const _: () = assert!(LIFETIME.as_secs() + CLOCK_SKEW.as_secs() < REVOKED_FOR.as_secs());
/// Random bytes in a join token's secret.
const SECRET_BYTES: usize = 20;

/// A signed certificate.
pub(super) struct IssuedCertificate {
    pub(super) certificate: Vec<u8>,
    /// Its expiry, since the Unix epoch.
    pub(super) until: Duration,
}

/// Creates an authority and the first join secrets.
///
/// # Panics
/// The operating system provides no random bytes.
pub fn create_authority() -> Trust {
    let (certificate, key, _) = new_certificate();
    Trust { certificate, key, secrets: new_secrets(), former: None }
}

/// Creates the authority that replaces the one of `trust`. Members trust both until the last
/// certificate of the old one has expired.
///
/// # Errors
/// The old authority's key is unusable.
///
/// # Panics
/// As [`create_authority`].
pub fn replacement(trust: &Trust) -> Result<TrustOrder, String> {
    let (certificate, key, bridge) = successor(trust)?;
    Ok(TrustOrder::Renew { certificate, key, bridge, good_for: LIFETIME + CLOCK_SKEW })
}

/// The certificate, key and bridge of a new authority.
pub(super) fn successor(trust: &Trust) -> Result<(Bytes, Secret, Bytes), String> {
    let (certificate, key, pair) = new_certificate();
    let former = Issuer::new(authority(), self::pair(&trust.key.0)?);
    let mut bridge = authority();
    bridge.use_authority_key_identifier_extension = true;
    let bridge = bridge.signed_by(&pair, &former).map_err(|error| error.to_string())?;
    Ok((certificate, key, bridge.der().to_vec().into()))
}

/// Creates an authority's certificate and key. The key is also returned in the form that signs.
fn new_certificate() -> (Bytes, Secret, KeyPair) {
    let key = Key::new();
    let pair = pair(key.as_pkcs8()).expect("the key was made for this");
    let certificate = authority().self_signed(&pair).expect("its names are plain");
    (certificate.der().to_vec().into(), Secret(key.as_pkcs8().to_vec().into()), pair)
}

/// The previous authority and its remaining time, unless all of its certificates have expired or it was left.
pub(super) fn former(trust: &Trust) -> Option<(&FormerAuthority, Duration)> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let former = trust.former.as_ref()?;
    let left = match former.theft {
        None => Duration::from_nanos(former.until.as_nanos()).saturating_sub(now),
        Some(Theft::Leaving) => Duration::MAX,
        Some(Theft::Left) => Duration::ZERO,
    };
    (!left.is_zero()).then_some((former, left))
}

/// Creates random join secrets.
///
/// # Panics
/// As [`create_authority`].
pub fn new_secrets() -> JoinSecrets {
    let secret = || {
        let bytes = meros_access::random::<SECRET_BYTES>();
        Secret(BASE64_URL_SAFE_NO_PAD.encode(bytes).into())
    };
    JoinSecrets { master: secret(), agent: secret() }
}

/// Signs a certificate for the owner of the private key that belongs to `point`. `names` are
/// additional host names.
///
/// # Errors
/// A name or `point` is invalid.
pub(super) fn certify(
    trust: &Trust,
    party: Party,
    point: &[u8],
    names: &[String],
) -> Result<IssuedCertificate, String> {
    let point = PublicPoint::try_from(point)?;
    let now = SystemTime::now();
    let subjects = [&[party.subject().to_owned()], names].concat();
    let mut params = CertificateParams::new(subjects).map_err(|error| error.to_string())?;
    params.distinguished_name = named(party.subject());
    params.not_before = OffsetDateTime::from(now - CLOCK_SKEW);
    params.not_after = OffsetDateTime::from(now + LIFETIME);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let issuer = Issuer::new(authority(), pair(&trust.key.0)?);
    let certificate = params.signed_by(&point, &issuer).map_err(|error| error.to_string())?;
    let until = (now + LIFETIME).duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // Certificates have a resolution of a second.
    let until = Duration::from_secs(until.as_secs());
    Ok(IssuedCertificate { certificate: certificate.der().to_vec(), until })
}

/// The authority's own attributes. Always the same, so that every master signs as the same issuer.
fn authority() -> CertificateParams {
    let now = SystemTime::now();
    let mut params = CertificateParams::default();
    params.distinguished_name = named("Meros cluster");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.not_before = OffsetDateTime::from(now - CLOCK_SKEW);
    params.not_after = OffsetDateTime::from(now + AUTHORITY_LIFETIME);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn pair(pkcs8: &[u8]) -> Result<KeyPair, String> {
    let pair = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8.into(), &PKCS_ECDSA_P256_SHA256);
    pair.map_err(|error| error.to_string())
}

/// A public key: an uncompressed point of P-256.
struct PublicPoint(Vec<u8>);

impl TryFrom<&[u8]> for PublicPoint {
    type Error = String;

    fn try_from(bytes: &[u8]) -> Result<Self, String> {
        match bytes {
            [4, rest @ ..] if rest.len() == 64 => Ok(Self(bytes.to_vec())),
            _ => Err("it shows no key of the curve P-256".to_owned()),
        }
    }
}

impl PublicKeyData for PublicPoint {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
