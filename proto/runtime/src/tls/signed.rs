//! Signatures of members, which any other member can verify.
//!
//! ```text
//! parts, each after its length as u16: the signature | the signer's certificate | the bridge, if there is one
//! ```

use ring::rand::SystemRandom;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::Party;
use super::certificate::Certificate;
use super::identity::Identity;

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
        mut blob: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signature = take_part(&mut blob)?;
        let der = CertificateDer::from(take_part(&mut blob)?);
        let bridge = (!blob.is_empty()).then(|| take_part(&mut blob)).transpose()?;
        let bridge = bridge.map(CertificateDer::from);
        if !blob.is_empty() || Certificate::of(&der).is_none_or(|it| it.party() != signer) {
            return Err(InvalidSignature);
        }
        let algorithm = webpki::ring::ECDSA_P256_SHA256;
        let (roots, now, usage) = (&self.roots.roots, UnixTime::now(), KeyUsage::client_auth());
        let check = || {
            let certificate = EndEntityCert::try_from(&der)?;
            let issuers = bridge.as_slice();
            certificate.verify_for_usage(&[algorithm], roots, issuers, now, usage, None, None)?;
            certificate.verify_signature(algorithm, &signed(purpose, message), signature)
        };
        check().map_err(|_| InvalidSignature)
    }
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
