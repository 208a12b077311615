//! Checks API tokens against this master's objects, and ends the requests of those that stop being valid.
//!
//! The objects may lag, so a master trusts them only under a lease: for [`LEASE`] after the store's leader has
//! confirmed that they are complete. Invariant: no request goes on for longer than that after its token was
//! removed, whatever this master hears. A single master needs no renewals: only it can remove a token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_access::api_token::{self, ApiTokens};
use meros_access::{Refusal, Subject, TaskToken};
use meros_master_secrets::TaskTokens;
use meros_master_term::objects::Objects;
use meros_objects::kinds::identity::TaskIdentity;
use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_objects::kinds::token::Token;
use meros_objects::kinds::user_group::UserGroup;
use meros_objects::{Event, Key, Object, Spec, Table};
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::revocation;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

const LEASE: Duration = Duration::from_secs(4);
/// The pause between renewals, unless a request waits for one.
const RENEWAL: Duration = Duration::from_millis(500);
/// The shortest pause, which bounds what wrong tokens cost the leader.
const RENEWAL_MIN: Duration = Duration::from_millis(10);
/// How long a request waits for a renewal: an election.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(crate) struct TokenCheck {
    objects: Objects,
    of_tasks: Arc<TaskTokens>,
    confirmed: watch::Sender<Option<Lease>>,
    wanted: Notify,
}

/// The last successful renewal.
#[derive(Clone, Copy)]
struct Lease {
    began: Instant,
    /// `None` while there is no other master.
    end: Option<Instant>,
}

impl TokenCheck {
    pub(crate) fn new(objects: Objects, of_tasks: Arc<TaskTokens>) -> Arc<Self> {
        let confirmed = watch::Sender::new(None);
        Arc::new(Self { objects, of_tasks, confirmed, wanted: Notify::new() })
    }

    /// Before a request is authenticated: waits for a renewal if its token is unknown here, because another
    /// master may just have created it, or if the lease has run out.
    ///
    /// # Errors
    /// There was none in time.
    pub(crate) async fn prepare(&self, authorization: &str) -> Result<(), Refusal> {
        let Some(token) = api_token::in_header(authorization) else { return Ok(()) };
        let is_known = |table: &Table| match TaskToken::parse(&token) {
            Some(claims) => table.get(&claims.identity_key()).is_some(),
            None => api_token::find(table, &token).is_some(),
        };
        if self.has_lease() && self.objects.read(|it| is_known(&it.table)) {
            return Ok(());
        }
        self.confirm().await
    }

    /// Waits until this master has all acknowledged changes. Concurrent callers share one request to the leader.
    ///
    /// # Errors
    /// That took too long.
    pub(crate) async fn confirm(&self) -> Result<(), Refusal> {
        let (asked, mut confirmed) = (Some(Instant::now()), self.confirmed.subscribe());
        self.wanted.notify_one();
        let renewed =
            timeout(WAIT_MAX, confirmed.wait_for(|lease| lease.map(|it| it.began) >= asked)).await;
        renewed.map(drop).map_err(|_| Refusal::CutOff)
    }

    /// Renews the lease and ends requests. Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let watching = async {
            loop {
                self.end_requests().await;
            }
        };
        tokio::join!(self.renew(), watching, self.of_tasks.interrupt_requests());
    }

    /// `None`: there is no lease.
    fn lease_left(&self) -> Option<Duration> {
        let Lease { end, .. } = (*self.confirmed.borrow())?;
        end.map_or(Some(Duration::MAX), |end| end.checked_duration_since(Instant::now()))
    }

    fn has_lease(&self) -> bool {
        self.lease_left().is_some()
    }

    async fn renew(&self) {
        loop {
            let (began, mut alone) = (Instant::now(), self.objects.store().while_alone());
            if let Ok(Ok(())) = timeout(LEASE, self.objects.catch_up()).await {
                let end = alone.is_none().then_some(began + LEASE);
                self.confirmed.send_replace(Some(Lease { began, end }));
            } else {
                alone = None;
            }
            sleep(RENEWAL_MIN).await;
            let Some(alone) = alone else {
                // Either is a reason to renew.
                let _ = timeout(RENEWAL, self.wanted.notified()).await;
                continue;
            };
            tokio::select! {
                () = alone => {}
                () = self.wanted.notified() => {}
            }
            // So far no other master can have removed a token. From now on the lease runs out.
            let end = Some(Instant::now() + LEASE);
            self.confirmed.send_replace(Some(Lease { began, end }));
        }
    }

    /// Returns if it has missed changes.
    async fn end_requests(&self) {
        let (mut valid, mut events) = self.objects.subscribe(|it| {
            let mut valid = Valid::default();
            it.table.list(Token::KIND.name, None).for_each(|token| valid.put(token));
            valid
        });
        let (mut confirmed, mut had_lease, mut holds) = (self.confirmed.subscribe(), false, false);
        loop {
            confirmed.mark_unchanged();
            let (now, lease_left) = (Clock::start().now().wall, self.lease_left());
            valid.expire(now);
            if std::mem::replace(&mut had_lease, lease_left.is_some()) && lease_left.is_none() {
                info!("the store's leader has confirmed no token for {LEASE:?}: requests wait");
                revocation::hold(any_of(valid.hashes(|_| true)), WAIT_MAX);
                revocation::hold(|header| TaskToken::is_in_header(header, |_| true), WAIT_MAX);
                holds = true;
            }
            // First the changes that came with the renewal have to end their requests.
            if holds && lease_left.is_some() && events.is_empty() {
                revocation::resume(|_| true);
                holds = false;
            }
            // The wall clock may be set meanwhile.
            let expiry = valid.next_expiry(now).map_or(Duration::MAX, |it| it.min(LEASE));
            let wake = lease_left.map(|left| left.min(expiry));
            tokio::select! {
                // Without a lease no request has a token.
                () = sleep(wake.unwrap_or_default()), if wake.is_some() => {}
                _ = confirmed.changed() => {}
                event = events.recv() => match event {
                    Ok(Event::Put(object)) => valid.changed(&object.key, Some(&object)),
                    Ok(Event::Remove(key)) => valid.changed(&key, None),
                    Ok(Event::All(_)) | Err(_) => {
                        return revocation::interrupt(|it| api_token::in_header(it).is_some());
                    }
                },
            }
        }
    }
}

impl ApiTokens for TokenCheck {
    fn holder(&self, token: &str) -> Result<Subject, Refusal> {
        if !self.has_lease() {
            return Err(Refusal::CutOff);
        }
        if let Some(claims) = TaskToken::parse(token) {
            return self.of_tasks.holder(token, claims);
        }
        let now = Clock::start().now().wall;
        self.objects.read(|it| api_token::holder(&it.table, token, now))
    }
}

/// The tokens that requests in progress may have.
#[derive(Default)]
struct Valid {
    /// With their hash, and the objects on which their rights depend: groups, and a session's provider.
    tokens: BTreeMap<Key, (String, Vec<Key>)>,
    /// Hashes by the end of their token.
    expiries: BTreeSet<(Timestamp, String)>,
}

impl Valid {
    fn put(&mut self, token: &Object) {
        let Some((spec, status)) = token.spec::<Token>().zip(api_token::status(token)) else {
            return;
        };
        self.expiries.extend(api_token::expiry(&status).map(|end| (end, status.hash.clone())));
        let groups = spec.groups.iter().map(|name| Key::of::<UserGroup>("", name));
        let provider = status.session.map(|it| Key::of::<IdentityProvider>("", &it.provider));
        self.tokens.insert(token.key.clone(), (status.hash, groups.chain(provider).collect()));
    }

    /// `object` is `None` if it was removed.
    fn changed(&mut self, key: &Key, object: Option<&Object>) {
        if key.kind == UserGroup::KIND.name || key.kind == IdentityProvider::KIND.name {
            // Requests have the grants that they began with.
            revocation::interrupt(any_of(self.hashes(|sources| sources.contains(key))));
        } else if key.kind == TaskIdentity::KIND.name {
            let key = key.clone();
            revocation::interrupt(move |header| {
                TaskToken::is_in_header(header, |it| it.identity_key() == key)
            });
        } else if let Some(token) = object {
            self.put(token);
        } else if let Some((hash, _)) = self.tokens.remove(key) {
            self.expiries.retain(|(_, other)| *other != hash);
            revocation::revoke(any_of([hash].into()));
        }
    }

    fn expire(&mut self, now: Timestamp) {
        let mut expired = BTreeSet::new();
        while self.expiries.first().is_some_and(|(end, _)| *end <= now) {
            expired.extend(self.expiries.pop_first().map(|(_, hash)| hash));
        }
        if !expired.is_empty() {
            revocation::revoke(any_of(expired));
        }
    }

    fn next_expiry(&self, now: Timestamp) -> Option<Duration> {
        let (end, _) = self.expiries.first()?;
        Some(Duration::from_nanos(end.as_nanos().saturating_sub(now.as_nanos())))
    }

    fn hashes(&self, depends_on: impl Fn(&[Key]) -> bool) -> BTreeSet<String> {
        self.tokens.values().filter(|it| depends_on(&it.1)).map(|it| it.0.clone()).collect()
    }
}

/// Whether a header has a token with one of these hashes.
fn any_of(hashes: BTreeSet<String>) -> impl Fn(&str) -> bool {
    move |header| {
        api_token::in_header(header).is_some_and(|it| hashes.contains(&api_token::hash(&it)))
    }
}
