//! The tokens of tasks with an identity. No master stores them.
//!
//! A token is `mrt_NAMESPACE_.IDENTITY.TASK.EXPIRES.SIGNATURE`, so clients treat it as any API token, whose name never
//! begins with a dot. A master signs it with its certificate, as it does assertions. The signature also covers the
//! identity's epoch.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use meros_objects::Key;
use meros_objects::kinds::identity::TaskIdentity;
use meros_runtime::tls::Party;
use meros_runtime::tls::identity::Identity;

use crate::api_token::{self, PREFIX};

/// Keeps these signatures apart from others of the same key.
const PURPOSE: &str = "task-token";

/// What a token says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskToken<'a> {
    pub namespace: &'a str,
    pub identity: &'a str,
    /// A random text that the leader has chosen at the task's launch.
    pub task: &'a str,
    /// In seconds since 1970.
    pub expires: u64,
}

impl<'a> TaskToken<'a> {
    /// Doesn't check the signature.
    pub fn parse(token: &'a str) -> Option<Self> {
        let (namespace, rest) = token.strip_prefix(PREFIX)?.split_once('_')?;
        let mut parts = rest.strip_prefix('.')?.split('.');
        let (identity, task) = (parts.next()?, parts.next()?);
        Some(Self { namespace, identity, task, expires: parts.next()?.parse().ok()? })
    }

    /// Whether a header `Authorization` has such a token, valid or not, for which `is_meant` holds.
    pub fn is_in_header(authorization: &str, is_meant: impl Fn(TaskToken<'_>) -> bool) -> bool {
        let token = api_token::in_header(authorization);
        token.as_deref().and_then(TaskToken::parse).is_some_and(is_meant)
    }

    pub fn identity_key(&self) -> Key {
        Key::of::<TaskIdentity>(self.namespace, self.identity)
    }

    pub fn sign(&self, epoch: &str, signer: &Identity) -> String {
        let Self { namespace, identity, task, expires } = self;
        let statement = format!("{PREFIX}{namespace}_.{identity}.{task}.{expires}");
        let signature = signer.sign(PURPOSE, format!("{statement}.{epoch}").as_bytes());
        format!("{statement}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Whether a master of the cluster of `verifier` has signed `token` for an identity with this epoch.
    pub fn is_signed(token: &str, epoch: &str, verifier: &Identity) -> bool {
        token.rsplit_once('.').is_some_and(|(statement, signature)| {
            let signed = format!("{statement}.{epoch}");
            URL_SAFE_NO_PAD.decode(signature).is_ok_and(|signature| {
                verifier.verify(Party::Master, PURPOSE, signed.as_bytes(), &signature).is_ok()
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_token_is_taken_for_that_of_a_task() {
        let expected = TaskToken { namespace: "shop", identity: "ci", task: "0a", expires: 7 };
        assert_eq!(TaskToken::parse("mrt_shop_.ci.0a.7.a_b"), Some(expected));
        for other in ["mrt_shop_a_.ci.0a.7.b", "mrt_shop_a.b.7.c_00", "mrt_shop_.ci.0a.soon.b"] {
            assert_eq!(TaskToken::parse(other), None, "{other}");
        }
    }
}
