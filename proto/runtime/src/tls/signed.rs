//! Signatures of members, which any other member can verify.
//!
//! ```text
//! parts, each after its length as u16: the signature | the signer's certificate | the bridge, if there is one
//! ```

use ring::rand::SystemRandom;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::ring::ECDSA_P256_SHA256;
use webpki::{EndEntityCert, Error, KeyUsage};

use super::Party;
use super::certificate::Certificate;
use super::identity::{Authority, Identity};

/// A signature is malformed, of another message, or not by such a member of this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the signature is invalid")]
pub struct InvalidSignature;

impl Identity {
    /// Signs `message`. The result includes this member's certificate, and is valid only for `purpose`.
    pub fn sign(&self, purpose: &str, message: &[u8]) -> Vec<u8> {
        let signature = self.key.pair().sign(&SystemRandom::new(), &signed(purpose, message));
        let signature = signature.expect("the system gives random bytes");
        let parts = [signature.as_ref(), &self.der].into_iter();
        let mut blob = Vec::new();
        for part in parts.chain(self.authority().bridge.as_deref()) {
            blob.extend(u16::try_from(part.len()).unwrap_or(u16::MAX).to_be_bytes());
            blob.extend(part);
        }
        blob
    }

    /// Checks that a member of the kind `signer` made `blob` with [`Identity::sign`].
    ///
    /// # Errors
    /// It didn't, or its certificate has expired.
    pub fn verify(
        &self,
        signer: Party,
        purpose: &str,
        message: &[u8],
        blob: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signature = Signature::parse(blob)?;
        if self.authority().disowns(&signature.signer(signer)?) {
            return Err(InvalidSignature);
        }
        let verified = signature.verify(&self.roots, UnixTime::now(), &signed(purpose, message));
        verified.map_err(|_| InvalidSignature)
    }
}

impl Authority {
    /// As [`Identity::verify`], but the signer's certificate may have expired, or be dated in the future. Returns it.
    ///
    /// # Errors
    /// The signer has never been a member of that kind.
    pub fn verify_at_any_time(
        &self,
        signer: Party,
        purpose: &str,
        message: &[u8],
        blob: &[u8],
    ) -> Result<Certificate, InvalidSignature> {
        let (signature, message) = (Signature::parse(blob)?, signed(purpose, message));
        let roots = root_store(self.roots());
        let verified = at_any_time(|time| signature.verify(&roots, time, &message));
        verified.map_err(|_| InvalidSignature).and_then(|()| signature.signer(signer))
    }

    /// Whether the previous authority was stolen, and this one hasn't signed `certificate`.
    pub fn disowns(&self, certificate: &Certificate) -> bool {
        self.is_after_theft && {
            let roots = root_store([&self.certificate].into_iter());
            at_any_time(|time| verify_chain(certificate.der(), &[], &roots, time)).is_err()
        }
    }
}

/// The parts of what [`Identity::sign`] returns.
struct Signature<'a> {
    value: &'a [u8],
    certificate: CertificateDer<'a>,
    bridge: Option<CertificateDer<'a>>,
}

impl<'a> Signature<'a> {
    fn parse(mut blob: &'a [u8]) -> Result<Self, InvalidSignature> {
        let value = take_part(&mut blob)?;
        let certificate = CertificateDer::from(take_part(&mut blob)?);
        let bridge = (!blob.is_empty()).then(|| take_part(&mut blob)).transpose()?;
        let signature = Self { value, certificate, bridge: bridge.map(CertificateDer::from) };
        blob.is_empty().then_some(signature).ok_or(InvalidSignature)
    }

    fn signer(&self, party: Party) -> Result<Certificate, InvalidSignature> {
        Certificate::of(&self.certificate).filter(|it| it.party() == party).ok_or(InvalidSignature)
    }

    fn verify(&self, roots: &RootCertStore, time: UnixTime, message: &[u8]) -> Result<(), Error> {
        verify_chain(&self.certificate, self.bridge.as_slice(), roots, time)?;
        let certificate = EndEntityCert::try_from(&self.certificate)?;
        certificate.verify_signature(ECDSA_P256_SHA256, message, self.value)
    }
}

fn verify_chain(
    certificate: &CertificateDer<'_>,
    issuers: &[CertificateDer<'_>],
    roots: &RootCertStore,
    time: UnixTime,
) -> Result<(), Error> {
    let (certificate, usage) = (EndEntityCert::try_from(certificate)?, KeyUsage::client_auth());
    certificate
        .verify_for_usage(&[ECDSA_P256_SHA256], &roots.roots, issuers, time, usage, None, None)
        .map(drop)
}

/// Verifies now, or else at a time at which the certificate is valid.
fn at_any_time(verify: impl Fn(UnixTime) -> Result<(), Error>) -> Result<(), Error> {
    match verify(UnixTime::now()) {
        Err(
            Error::CertExpired { not_after: time, .. }
            | Error::CertNotValidYet { not_before: time, .. },
        ) => verify(time),
        verified => verified,
    }
}

fn root_store<'a>(authorities: impl Iterator<Item = &'a Vec<u8>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.map(|root| root.clone().into()));
    roots
}

/// The prefix keeps these signatures apart from those of TLS handshakes.
fn signed(purpose: &str, message: &[u8]) -> Vec<u8> {
    [b"meros signature\0", purpose.as_bytes(), b"\0", message].concat()
}

fn take_part<'a>(blob: &mut &'a [u8]) -> Result<&'a [u8], InvalidSignature> {
    let (length, mut rest) = blob.split_first_chunk().ok_or(InvalidSignature)?;
    let part = rest.split_off(..usize::from(u16::from_be_bytes(*length)));
    *blob = rest;
    part.ok_or(InvalidSignature)
}
