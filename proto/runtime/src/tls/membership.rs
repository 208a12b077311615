//! Keeps the certificate of an agent or a framework: gets it, renews it, and has its names changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::Party;
use super::enrol::{self, AUTHORITY_WAIT_MAX, JoinError, REJOIN_TIMEOUT};
use super::identity::{Identities, Identity};
use super::token::{Invitation, JoinToken};
use crate::backoff::Backoff;

/// The pause after no master has renewed the certificate.
const RETRY_DELAY: Duration = Duration::from_secs(3_600);
/// The pauses while the role can do nothing, because its certificate isn't valid.
const LAPSED_PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(10));
/// Well below the time in which the masters leave a stolen authority.
const ASKING_PAUSE: Duration = Duration::from_secs(4);
/// How long a master may lag behind the others.
const LAG_MAX: Duration = Duration::from_secs(10);

/// A role as a member of its cluster. Without a certificate it speaks plain text. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Membership(Arc<Inner>);

/// What the masters have told an agent of their authority.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Announcement {
    /// As tokens name it. Empty: they have named none.
    pub authority: String,
    /// Set if the previous authority was stolen. Its certificates can't be renewed then.
    pub token: Option<JoinToken>,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    party: Party,
    invitation: Option<Invitation>,
    identity: watch::Sender<Option<Arc<Identity>>>,
    /// The names for the next certificate. Locked while one is requested.
    names: Mutex<Vec<String>>,
    /// Notified when a master hasn't put an agent's id into its certificate.
    unnamed: Notify,
    /// Notified when an agent couldn't register.
    unregistered: Notify,
}

impl Membership {
    /// Loads the identity in `path`, or waits for one in exchange for `invitation`. `names` are a server's host
    /// names.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub async fn open(
        path: &Path,
        party: Party,
        invitation: Option<&Invitation>,
        mut names: Vec<String>,
    ) -> Result<Self, JoinError> {
        let identity = match invitation {
            Some(invitation) => Some(enrol::join(path, party, invitation, &names).await?),
            None => enrol::load(path, party)?,
        };
        let certificate = identity.as_ref().map(Identity::certificate);
        let lacks_names = certificate.is_some_and(|it| !names.iter().all(|name| it.has_name(name)));
        let has_lapsed = identity.as_ref().is_some_and(|it| it.time_left().is_none());
        names.extend(certificate.and_then(|it| it.agent_name()));
        let membership = Self(Arc::new(Inner {
            path: path.to_owned(),
            party,
            invitation: invitation.cloned(),
            identity: watch::Sender::new(identity.map(Arc::new)),
            names: Mutex::new(names),
            unnamed: Notify::new(),
            unregistered: Notify::new(),
        }));
        // `keep` replaces a lapsed one.
        if lacks_names
            && !has_lapsed
            && let Err(why) = membership.rejoin().await
        {
            warn!(why, "the certificate lacks some of this host's names");
        }
        Ok(membership)
    }

    /// The current and future identities.
    pub fn identities(&self) -> Identities {
        self.0.identity.subscribe()
    }

    pub fn identity(&self) -> Option<Arc<Identity>> {
        self.0.identity.borrow().clone()
    }

    /// Has `master` put an agent's `name` into its certificate, unless it is there. After a failure,
    /// [`Membership::keep`] goes on trying.
    pub async fn name_agent(&self, name: String, master: &str) {
        *self.0.names.lock().await = vec![name];
        if let Err(why) = self.add_names(&[master.to_owned()]).await {
            info!(why, "the master didn't put the agent's id into its certificate");
            self.0.unnamed.notify_one();
        }
    }

    /// Has [`Membership::keep`] ask a master on this host whether the authority is another one now. After a theft, the
    /// masters end an agent's new connections, and with them its only other way to a certificate.
    pub fn note_failed_registration(&self) {
        self.0.unregistered.notify_one();
    }

    /// Replaces the certificate by one for the join token.
    ///
    /// # Errors
    /// One line for the log.
    pub async fn rejoin(&self) -> Result<(), String> {
        self.rejoin_with(self.0.invitation.as_ref().ok_or("there is no token in --join")?).await
    }

    async fn rejoin_with(&self, invitation: &Invitation) -> Result<(), String> {
        let names = self.0.names.lock().await;
        let former = self.identity();
        let enrolling = enrol::enrol_after(former.as_deref(), self.0.party, invitation, &names);
        let enrolled = timeout(REJOIN_TIMEOUT, enrolling).await.map_err(|_| "no master answers")?;
        self.replace(enrolled.map_err(|error| error.to_string())?)
    }

    /// Renews the certificate before it expires, and when the masters say that their `authority` is another
    /// one. `masters` are asked in turn. Returns only if there is no certificate.
    pub async fn keep(
        &self,
        masters: impl Fn() -> Vec<String>,
        authority: watch::Receiver<Announcement>,
    ) {
        let naming = async {
            loop {
                self.0.unnamed.notified().await;
                let mut backoff = Backoff::new(Duration::from_secs(1), RETRY_DELAY);
                while self.add_names(&masters()).await.is_err() {
                    sleep(backoff.next_pause()).await;
                }
            }
        };
        let asking = async {
            loop {
                self.0.unregistered.notified().await;
                match self.follow_master_beside(&masters()).await {
                    Ok(()) => self.0.unnamed.notify_one(),
                    Err(why) => debug!(why, "no certificate of a new authority"),
                }
                sleep(ASKING_PAUSE).await;
            }
        };
        tokio::select! {
            () = naming => {}
            () = asking => {}
            () = self.keep_renewing(&masters, authority) => {}
        }
    }

    async fn keep_renewing(
        &self,
        masters: impl Fn() -> Vec<String>,
        mut authority: watch::Receiver<Announcement>,
    ) {
        let mut identities = self.identities();
        while let Some(identity) = { identities.borrow_and_update().clone() } {
            let is_old = |identity: &Identity, authority: &watch::Receiver<Announcement>| {
                let wanted = &authority.borrow().authority;
                !wanted.is_empty() && *wanted != identity.digest().to_string()
            };
            if !is_old(&identity, &authority) {
                tokio::select! {
                    () = enrol::until_due(&identity) => {}
                    Ok(()) = authority.changed() => continue,
                    Ok(()) = identities.changed() => continue,
                }
            }
            let token =
                authority.borrow().token.clone().filter(|it| it.authority != identity.digest());
            if let Some(token) = token {
                self.leave_stolen_authority(token, &masters()).await;
            } else if identity.time_left().is_none() {
                self.recover(&masters).await;
            } else if let Err(why) = self.renew(&masters()).await {
                warn!(why, "could not renew the certificate; trying until it works");
                tokio::select! {
                    _ = timeout(RETRY_DELAY, identities.changed()) => {}
                    Ok(()) = authority.changed() => {}
                }
            } else if self.identity().is_some_and(|it| is_old(&it, &authority)) {
                // The master that was asked doesn't know of it yet.
                sleep(LAG_MAX).await;
            }
        }
    }

    /// As [`Membership::keep`], for roles to which the masters don't announce their authority: a request for
    /// a certificate waits at a master until there is another one.
    pub async fn keep_asking(&self, masters: impl Fn() -> Vec<String>) {
        let following = async {
            for turn in 0_usize.. {
                let (Some(identity), mut masters) = (self.identity(), masters()) else { return };
                // After a theft only a master on this host gives it a certificate.
                if masters.iter().any(|it| enrol::is_on_this_host(it)) {
                    masters.retain(|it| enrol::is_on_this_host(it));
                }
                let next = Instant::now() + LAG_MAX;
                if let Some(master) = masters.get(turn % masters.len().max(1))
                    && let Err(why) = self.await_next_authority(&identity, master).await
                {
                    debug!(master, why, "no certificate of a new authority");
                }
                sleep_until(next).await;
            }
        };
        tokio::join!(following, self.keep(&masters, watch::channel(Announcement::default()).1));
    }

    async fn await_next_authority(&self, identity: &Identity, master: &str) -> Result<(), String> {
        let (names, began) = (owned_names(identity, &self.0.names.lock().await), Instant::now());
        let why = match enrol::renew_with_next_authority(identity, &names, master).await {
            Ok(renewed) => return self.replace(renewed),
            Err(why) if began.elapsed() >= AUTHORITY_WAIT_MAX => return Err(why),
            Err(why) => why,
        };
        // A master ends the request if the authority was stolen.
        self.follow_master_beside(&[master.to_owned()]).await.map_err(|_| why)
    }

    /// Takes a certificate from one of `masters` on this host, if that has another authority.
    async fn follow_master_beside(&self, masters: &[String]) -> Result<(), String> {
        let identity = self.identity().ok_or("it has no certificate")?;
        let names = owned_names(&identity, &self.0.names.lock().await);
        match enrol::enrol_beside_master(&identity, &names, masters).await? {
            next if next.digest() != identity.digest() => self.replace(next),
            _ => Err("the authority is the same".to_owned()),
        }
    }

    /// Gets a certificate of the token's authority, or pauses after a failure.
    async fn leave_stolen_authority(&self, token: JoinToken, masters: &[String]) {
        let invitation = Invitation { token, master: masters.join(",") };
        if let Err(why) = self.rejoin_with(&invitation).await {
            warn!(why, "the authority was stolen, and this host has no new certificate yet");
            sleep(LAG_MAX).await;
        } else if self.add_names(masters).await.is_err() {
            self.0.unnamed.notify_one();
        }
    }

    /// Returns when the certificate is valid again: it was replaced, or the clock was corrected.
    async fn recover(&self, masters: impl Fn() -> Vec<String>) {
        let (mut pauses, mut is_logged) = (LAPSED_PAUSES, false);
        while let Some(lapsed) = self.identity().filter(|it| it.time_left().is_none()) {
            let names = self.0.names.lock().await.clone();
            let replaced = match enrol::enrol_beside_master(&lapsed, &names, &masters()).await {
                Ok(identity) => self.replace(identity),
                Err(_) => self.rejoin().await,
            };
            if let Err(why) = replaced
                && !std::mem::replace(&mut is_logged, true)
            {
                warn!(
                    why,
                    "the certificate isn't valid at this host's time: correct the clock, or join with a new token"
                );
            }
            sleep(pauses.next_pause()).await;
        }
    }

    async fn renew(&self, masters: &[String]) -> Result<(), String> {
        let names = self.0.names.lock().await;
        let Some(identity) = self.identity() else { return Ok(()) };
        self.replace(enrol::renew(&identity, &owned_names(&identity, &names), masters).await?)
    }

    async fn add_names(&self, masters: &[String]) -> Result<(), String> {
        let names = self.0.names.lock().await;
        match self.identity().filter(|it| owned_names(it, &names) != *names) {
            Some(identity) => self.replace(enrol::renew(&identity, &names, masters).await?),
            None => Ok(()),
        }
    }

    fn replace(&self, identity: Identity) -> Result<(), String> {
        let previous = self.identity();
        let identity = identity.after(previous.iter().flat_map(|it| it.authorities()));
        identity.save(&self.0.path).map_err(|error| error.to_string())?;
        info!("the {} has a new certificate", self.0.party.as_str());
        self.0.identity.send_replace(Some(Arc::new(identity)));
        Ok(())
    }
}

/// A renewal can keep names, but not add any.
fn owned_names(identity: &Identity, names: &[String]) -> Vec<String> {
    names.iter().filter(|name| identity.certificate().has_name(name)).cloned().collect()
}
