//! Leader election between several processes of a framework.
//!
//! The leader holds a row of the masters' store with a lease. The other candidates wait until the
//! row is deleted. Hosts need no synchronized clocks: a leader that was paused or disconnected may
//! believe for a moment that it still leads, but its writes through [`Leadership::store`] are
//! rejected, because each transaction checks the lease. Answers from its memory may be outdated
//! unless its [`Tenure`] still holds afterwards. For resources outside of the store use
//! [`Leadership::token`] as a fencing token.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{debug, warn};

use crate::state::{Expect, Lease, Masters, StateError, Transaction};

/// A waiting candidate asks again after this time at the latest. The masters take that as a sign of life.
const WATCH_TIME_MAX: Duration = Duration::from_secs(15);

/// An election that has at most one leader at a time.
#[derive(Debug, Clone)]
pub struct Election {
    store: Masters,
    office: String,
    ttl: Duration,
}

/// The current leader, according to the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// The name that the candidate gave.
    pub name: String,
    /// See [`Leadership::token`].
    pub token: u64,
}

/// A candidate whose name may not be unique.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    /// The name that others see.
    pub name: &'a str,
    /// Text that no other process has.
    pub id: &'a str,
    /// The id of a process that is known to have ended. If that is the leader, it is replaced
    /// without waiting for its lease to expire.
    pub predecessor: Option<&'a str>,
}

impl Election {
    /// An election that uses the row `office`. A leader that doesn't renew its lease for `ttl` is
    /// replaced.
    pub fn new(store: Masters, office: impl Into<String>, ttl: Duration) -> Self {
        Self { store, office: office.into(), ttl }
    }

    /// The current leader, if there is one.
    ///
    /// # Errors
    /// See [`StateError`].
    pub async fn leader(&self) -> Result<Option<Leader>, StateError> {
        self.read_leader().await.map(|(leader, _)| leader)
    }

    /// Waits until this candidate is the leader. `name`, for instance an address, identifies it to
    /// others. `seen` is called with each other leader, and with `None` when there is none.
    ///
    /// Names must be unique among running processes. If the leader's name equals `name`, it is
    /// considered an earlier process of this candidate that has died, and is replaced without
    /// waiting for its lease to expire.
    ///
    /// # Errors
    /// See [`StateError`].
    pub async fn campaign(
        &self,
        name: &str,
        mut seen: impl FnMut(Option<&Leader>),
    ) -> Result<Leadership, StateError> {
        self.run(name, None, |leader, _| {
            seen(leader);
            leader.is_some_and(|leader| leader.name == name)
        })
        .await
    }

    /// As [`Election::campaign`], but tells processes apart by their ids. `seen` also gets the leader's
    /// id, if it has one. It is stored in a second row, whose key is the office with `.id`.
    ///
    /// # Errors
    /// See [`StateError`].
    pub async fn campaign_as(
        &self,
        candidate: Candidate<'_>,
        mut seen: impl FnMut(Option<&Leader>, Option<&str>),
    ) -> Result<Leadership, StateError> {
        self.run(candidate.name, Some(candidate.id), |leader, id| {
            let is_own = id.is_some() && [Some(candidate.id), candidate.predecessor].contains(&id);
            if is_own {
                seen(None, None);
            } else {
                seen(leader, id);
            }
            is_own
        })
        .await
    }

    /// Campaigns. `replaces` gets each leader with its id, and says whether to end its lease.
    async fn run(
        &self,
        name: &str,
        id: Option<&str>,
        mut replaces: impl FnMut(Option<&Leader>, Option<&str>) -> bool,
    ) -> Result<Leadership, StateError> {
        let id_row = format!("{}.id", self.office);
        loop {
            let (leader, revision) = self.read_leader().await?;
            let leader_id = match (&leader, id) {
                (Some(leader), Some(_)) => {
                    self.store.get(&id_row).await?.0.filter(|row| row.version == leader.token)
                }
                _ => None,
            };
            let leader_id = leader_id.as_ref().map(|row| String::from_utf8_lossy(&row.value));
            let is_taken = leader.is_some();
            if replaces(leader.as_ref(), leader_id.as_deref())
                && let Some(Leader { token, .. }) = leader
            {
                match self.store.end_lease(Lease { id: token, ttl: self.ttl }).await {
                    Ok(()) | Err(StateError::LeaseEnded(_)) => continue,
                    Err(error) => return Err(error),
                }
            }
            if is_taken {
                // A watch doesn't notice masters that joined; a new request does.
                match timeout(
                    self.ttl.min(WATCH_TIME_MAX),
                    self.store.watch(&self.office, revision).next(),
                )
                .await
                {
                    Err(_) | Ok(Ok(_) | Err(StateError::OutOfReach(_))) => continue,
                    Ok(Err(error)) => return Err(error),
                }
            }
            let began = Instant::now();
            let mut take = Transaction::new().put_expecting(
                &*self.office,
                name.as_bytes().to_vec(),
                Expect::Absent,
            );
            if let Some(id) = id {
                take = take.put(&*id_row, id.to_owned());
            }
            match self.store.begin_lease(self.ttl, take).await {
                Ok(lease) => return Ok(self.begin(lease, began)),
                Err(StateError::Conflict { .. }) => debug!("another candidate was faster"),
                Err(error) => return Err(error),
            }
        }
    }

    async fn read_leader(&self) -> Result<(Option<Leader>, u64), StateError> {
        let (row, revision) = self.store.get(&self.office).await?;
        let leader = row.map(|row| Leader {
            name: String::from_utf8_lossy(&row.value).into_owned(),
            token: row.version,
        });
        Ok((leader, revision))
    }

    fn begin(&self, lease: Lease, began: Instant) -> Leadership {
        let (lost, stop) = (CancellationToken::new(), CancellationToken::new());
        let (until, seen) = watch::channel(began + lease.ttl);
        let renewal = LeaseRenewal { store: self.store.patient_for(self.ttl), lease, until };
        let tenure = Tenure { store: renewal.store.clone(), lease, until: seen };
        let (lost_token, stopped) = (lost.clone(), stop.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = stopped.cancelled() => {}
                () = renewal.run() => lost_token.cancel(),
            }
        });
        Leadership { store: self.store.clone(), tenure, lost, renewal: stop.drop_guard() }
    }
}

/// Proof that this process leads. If it is dropped, the lease expires and another candidate takes
/// over. [`Leadership::resign`] does that immediately.
#[derive(Debug)]
pub struct Leadership {
    store: Masters,
    tenure: Tenure,
    lost: CancellationToken,
    renewal: DropGuard,
}

impl Leadership {
    /// A fencing token: greater than that of every previous leader. Other systems can remember the
    /// greatest one and reject requests with smaller ones.
    pub fn token(&self) -> u64 {
        self.tenure.lease.id
    }

    /// The store for writes that only the leader may make.
    pub fn store(&self) -> Masters {
        self.store.under(self.tenure.lease)
    }

    /// Cancelled when the lease has or may have expired, so that another process may lead.
    pub fn lost(&self) -> &CancellationToken {
        &self.lost
    }

    /// A handle to check whether this process still leads.
    pub fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    /// Whether this process leads, confirmed by the store.
    pub async fn holds(&self) -> bool {
        !self.lost.is_cancelled() && self.store.keep_alive(self.tenure.lease).await.is_ok()
    }

    /// Ends the leadership, so that another candidate takes over immediately.
    ///
    /// # Errors
    /// See [`StateError`]; then another candidate takes over once the lease has expired.
    pub async fn resign(self) -> Result<(), StateError> {
        // A renewal that crossed the request would report the lease as lost.
        drop(self.renewal);
        match self.store.end_lease(self.tenure.lease).await {
            Ok(()) | Err(StateError::LeaseEnded(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The period in which no other process can have led.
#[derive(Debug, Clone)]
pub struct Tenure {
    store: Masters,
    lease: Lease,
    until: watch::Receiver<Instant>,
}

impl Tenure {
    /// Whether no other process has led until now. If so, data that was read from memory before
    /// this call is current. Otherwise this process may have been paused, and another one may have
    /// changed the data.
    ///
    /// Cheap while the lease is certainly valid. After that it asks the masters.
    pub async fn holds(&self) -> bool {
        Instant::now() < *self.until.borrow() || self.store.keep_alive(self.lease).await.is_ok()
    }
}

/// Renews a lease.
struct LeaseRenewal {
    store: Masters,
    lease: Lease,
    /// The lease is valid at least until then.
    until: watch::Sender<Instant>,
}

impl LeaseRenewal {
    /// Returns when the lease has or may have expired.
    async fn run(self) {
        loop {
            sleep(self.lease.ttl / 3).await;
            // The lease is renewed after this time, so it is valid for at least its `ttl` from
            // here.
            let renewed_at = Instant::now();
            let until = *self.until.borrow();
            if renewed_at >= until {
                warn!("the lease expired: this process was paused");
                return;
            }
            match timeout_at(until, self.store.keep_alive(self.lease)).await {
                Ok(Ok(())) => drop(self.until.send_replace(renewed_at + self.lease.ttl)),
                Ok(Err(error)) => {
                    warn!(%error, "lost the lease");
                    return;
                }
                Err(_) => {
                    warn!("lost the lease: no master answered in time");
                    return;
                }
            }
        }
    }
}
