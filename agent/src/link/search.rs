//! Chooses the master for the link's next stream, and the pace of the attempts.

use std::convert::Infallible;
use std::future::pending;

use futures_util::future::OptionFuture;
use meros_agent_base::mailbox::Mailbox;
use meros_proto::phrase::CERTIFICATE_REVOKED;
use meros_runtime::follow::{MasterStream, Pauses};
use meros_runtime::tls::identity::Identities;
use meros_runtime::tls::membership::Membership;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::session::Ended;
use super::{Backoff, Link};

/// A link while it runs.
pub(super) struct Search<'a> {
    pub(super) link: &'a mut Link,
    /// Asks the link to send what is queued, and to end.
    pub(super) done: CancellationToken,
    /// The search cancels it when that has happened.
    pub(super) ended: CancellationToken,
    pub(super) identities: Option<Identities>,
    /// An outage may be long, and is logged once.
    pub(super) has_warned: bool,
}

/// An attempt that has ended with a pause.
pub(super) enum Failure {
    Lost { master: String, why: String },
    Refused { master: String, why: String },
    NotRegistered { master: String, why: String },
}

impl Search<'_> {
    /// Talks to masters for as long as the next attempt needs no pause. `None`: the link has ended.
    async fn until_failure(&mut self, inbox: &Mailbox) -> Option<Failure> {
        loop {
            let master = self.link.masters.choose();
            self.identities.iter_mut().for_each(watch::Receiver::mark_unchanged);
            return Some(match self.link.talk_to(&master, inbox, &self.done).await {
                Ended::Asked => return None,
                Ended::Referred => continue,
                Ended::Lost { registered: true, why } => Failure::Lost { master, why },
                Ended::Lost { registered: false, why } => Failure::NotRegistered { master, why },
                Ended::Refused(why) => match &self.link.dialling.membership {
                    Some(membership) if CERTIFICATE_REVOKED.begins(&why) => {
                        match self.done.run_until_cancelled(membership.rejoin()).await? {
                            Ok(()) => continue,
                            Err(error) => {
                                Failure::Refused { master, why: format!("{why} ({error})") }
                            }
                        }
                    }
                    _ => Failure::Refused { master, why },
                },
            });
        }
    }
}

impl MasterStream<Mailbox, Failure, Backoff> for Search<'_> {
    const PAUSES: Backoff = Backoff::FIRST;

    async fn carry(
        &mut self,
        inbox: &Mailbox,
        pauses: &mut Backoff,
    ) -> Result<Infallible, Failure> {
        let Some(failure) = self.until_failure(inbox).await else {
            self.ended.cancel();
            return pending().await;
        };
        pauses.set_masters(self.link.masters.len());
        match &failure {
            Failure::Lost { master, .. } => {
                self.link.masters.lose(master.clone());
                pauses.start_over();
            }
            Failure::Refused { .. } => pauses.go_slowly(),
            Failure::NotRegistered { .. } => {
                self.link.dialling.membership.iter().for_each(Membership::note_failed_registration);
            }
        }
        Err(failure)
    }

    async fn close(&mut self, failure: Option<Failure>) {
        let has_warned = std::mem::replace(&mut self.has_warned, true);
        match failure {
            Some(Failure::Lost { master, why }) => {
                warn!(master, why, "lost the master; connecting again");
                self.has_warned = false;
            }
            Some(Failure::Refused { master, why }) if !has_warned => {
                warn!(master, why, "the master refuses this agent; trying until it doesn't");
            }
            Some(Failure::NotRegistered { master, why }) if !has_warned => {
                warn!(master, why, "can't register with the master; trying until it is there");
            }
            _ => {}
        }
    }

    async fn hurry(&mut self) {
        tokio::select! {
            // The masters may have refused the last certificate.
            Some(Ok(())) = OptionFuture::from(self.identities.as_mut().map(|it| it.changed())) => {}
            () = self.done.cancelled() => {}
        }
    }
}
