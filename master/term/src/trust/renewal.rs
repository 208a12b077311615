//! Gets and renews this master's own certificate, once the cluster has an authority.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meros_master_core::registry::Trust;
use meros_runtime::tls::Party;
use meros_runtime::tls::enrol::until_due;
use meros_runtime::tls::identity::{Authority, Identities, Identity, IdentityError, Key};
use meros_runtime::tls::token::Digest;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use super::authority::{certify, former};

/// Delay after a failed renewal.
const RETRY_DELAY: Duration = Duration::from_secs(3_600);

pub struct CertificateRenewer {
    path: PathBuf,
    /// Host names under which browsers and tools reach this master.
    names: Vec<String>,
    identity: watch::Sender<Option<Arc<Identity>>>,
}

impl CertificateRenewer {
    /// Loads the identity from the file `path` if it exists.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn open(path: PathBuf, names: Vec<String>) -> Result<Self, IdentityError> {
        let identity = Identity::load(&path)?.map(Arc::new);
        Ok(Self { path, names, identity: watch::Sender::new(identity) })
    }

    /// The current and future identities.
    pub fn identities(&self) -> Identities {
        self.identity.subscribe()
    }

    /// Uses an identity that another master issued.
    pub fn replace(&self, identity: Identity) {
        self.identity.send_replace(Some(Arc::new(identity)));
    }

    /// Renews the identity as needed. `trust` comes from the registry.
    pub async fn run(self, mut trust: watch::Receiver<Option<Arc<Trust>>>) {
        let mut has_renewed = false;
        loop {
            let known = trust.borrow_and_update().clone();
            // A session can be resumed with any certificate, so not before the identity knows of a theft.
            if let (Some(trust), Some(identity)) = (&known, &*self.identity.borrow())
                && identity.authority().is_after_theft == trust.theft().is_some()
            {
                identity.share_sessions(&trust.key.0);
            }
            let identity = self.identity.borrow().clone();
            let due = async {
                match (&known, &identity) {
                    (None, _) => pending().await,
                    (Some(trust), Some(identity))
                        if *identity.authority() == identity_authority(trust) =>
                    {
                        let former = former(trust).map_or(Duration::MAX, |(_, left)| left);
                        if has_renewed || has_names(identity, &self.names) {
                            let _ = timeout(former, until_due(identity)).await;
                        }
                    }
                    // After a start the registry may be behind. Don't return to the previous authority.
                    (Some(trust), Some(identity)) if is_predecessor(identity, trust) => {
                        pending::<()>().await;
                    }
                    (Some(_), _) => {}
                }
            };
            let waited = tokio::select! {
                () = due => true,
                changed = trust.changed() => match changed {
                    Ok(()) => false,
                    Err(_) => return,
                },
            };
            match known.filter(|_| waited).map(|trust| self.renew(&trust)) {
                Some(Ok(())) => has_renewed = true,
                Some(Err(why)) => {
                    warn!(why, "could not renew this master's certificate");
                    if let Ok(Err(_)) = timeout(RETRY_DELAY, trust.changed()).await {
                        return;
                    }
                }
                None => {}
            }
        }
    }

    fn renew(&self, trust: &Trust) -> Result<(), String> {
        let key = Key::new();
        let issued = certify(trust, Party::Master, &key.public(), &self.names)?;
        let identity =
            Identity::new(key, issued.certificate, identity_authority(trust), issued.until);
        let before = self.identity.borrow().clone();
        let before = before.iter().flat_map(|identity| identity.authorities());
        let identity = identity.map_err(|error| error.to_string())?.after(before);
        let saved = identity.save(&self.path).map_err(|error| error.to_string());
        // A full disk must not keep a thief in. The next start signs another one.
        if saved.is_ok() || trust.theft().is_some() {
            info!("this master has a new certificate");
            self.replace(identity);
        }
        saved
    }
}

pub fn has_names(identity: &Identity, names: &[String]) -> bool {
    names.iter().all(|name| identity.certificate().has_name(name))
}

/// Whether the authority of `trust` is a predecessor of the one that signed `identity`.
fn is_predecessor(identity: &Identity, trust: &Trust) -> bool {
    identity.authorities().skip(1).any(|before| before == Digest::of(&trust.certificate))
}

/// The authority in the form of identities.
pub(super) fn identity_authority(trust: &Trust) -> Authority {
    let former = former(trust).map(|(former, _)| former);
    Authority {
        certificate: trust.certificate.to_vec(),
        bridge: former.map(|former| former.bridge.to_vec()),
        former: former.map(|former| former.certificate.to_vec()),
        is_after_theft: trust.theft().is_some(),
    }
}
