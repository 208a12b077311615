//! Issues and checks the tokens of tasks, and ends the requests of tasks that have none any more.
//!
//! A token lasts for [`LIFETIME`], and the leader renews it while the task's agent asks. A request in progress
//! outlasts its token while this master knows a later one of the same task, so a scheduler stays subscribed. The
//! leader refuses a task's tokens as soon as the agent reports its end. Other masters wait until they expire.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use meros_access::{Refusal, Subject, TaskToken, api_token};
use meros_master_term::objects::Objects;
use meros_objects::Key;
use meros_objects::kinds::identity::{TaskIdentity, epoch_of};
use meros_runtime::clock::Clock;
use meros_runtime::revocation;
use meros_runtime::sync::lock;
use meros_runtime::tls::identity::Identities;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const LIFETIME: Duration = Duration::from_secs(120);
/// Each interruption is compared with all requests in progress, so they are collected for this time.
const INTERRUPTION_PAUSE: Duration = Duration::from_millis(250);
const NO_IDENTITY: &str =
    "The token belongs to no identity. If its own was removed, restart its task";

pub struct TaskTokens {
    objects: Objects,
    identities: Identities,
    tasks: Mutex<KnownTasks>,
    changed: Notify,
}

/// The tasks that have used a token here or have ended, until their last token expires.
#[derive(Default)]
struct KnownTasks {
    all: HashMap<String, KnownTask>,
    by_expiry: BTreeSet<(u64, String)>,
    /// Those whose requests have yet to be interrupted.
    ended: HashSet<String>,
}

#[derive(Default)]
struct KnownTask {
    expires: u64,
    has_ended: bool,
    /// The hash of the last token whose signature was right, with its identity's epoch.
    verified: Option<String>,
}

impl TaskTokens {
    pub(super) fn new(objects: Objects, identities: Identities) -> Self {
        Self { objects, identities, tasks: Mutex::default(), changed: Notify::new() }
    }

    /// A new token for `task`. `None`: this master has no certificate.
    pub(super) fn issue(&self, identity: &Key, epoch: &str, task: &str) -> Option<String> {
        let expires = seconds_now() + LIFETIME.as_secs();
        let signer = self.identities.borrow().clone()?;
        let token =
            TaskToken { namespace: &identity.namespace, identity: &identity.name, task, expires };
        let mut tasks = lock(&self.tasks);
        if tasks.all.contains_key(task) {
            tasks.extend(task, expires);
        }
        drop(tasks);
        Some(token.sign(epoch, &signer))
    }

    /// The agent has reported the end of `task`.
    pub(super) fn end(&self, task: &str) {
        lock(&self.tasks).end(task, seconds_now() + LIFETIME.as_secs());
        self.changed.notify_one();
    }

    /// Who holds `token`, which says `claims`.
    ///
    /// # Errors
    /// It isn't valid any more, or never was.
    pub fn holder(&self, token: &str, claims: TaskToken<'_>) -> Result<Subject, Refusal> {
        let wrong = || Refusal::unauthenticated(NO_IDENTITY);
        let key = claims.identity_key();
        let identity = self.objects.read(|it| it.table.get(&key).cloned()).ok_or_else(wrong)?;
        let TaskIdentity { policies } = identity.spec().ok_or_else(wrong)?;
        let epoch = epoch_of(&identity);
        let hash = Some(api_token::hash(&format!("{token}.{epoch}")));
        let is_verified =
            lock(&self.tasks).all.get(claims.task).is_some_and(|it| it.verified == hash);
        if !is_verified {
            let verifier = self.identities.borrow().clone().ok_or_else(wrong)?;
            TaskToken::is_signed(token, &epoch, &verifier).then_some(()).ok_or_else(wrong)?;
            self.changed.notify_one();
        }
        if claims.expires <= seconds_now() {
            return Err(Refusal::unauthenticated("The token has expired: read its file again"));
        }
        let mut tasks = lock(&self.tasks);
        let task = tasks.extend(claims.task, claims.expires);
        if task.has_ended {
            return Err(Refusal::unauthenticated("The token's task has ended"));
        }
        task.verified = hash;
        let grants = policies.iter().map(|it| format!("{it}:{}", key.namespace)).collect();
        Ok(Subject { principal: key.title(), groups: Vec::new(), grants })
    }

    /// Never returns.
    pub async fn interrupt_requests(&self) {
        loop {
            sleep(INTERRUPTION_PAUSE).await;
            let now = seconds_now();
            let (over, next) = {
                let mut tasks = lock(&self.tasks);
                (tasks.take_over(now), tasks.by_expiry.first().map(|it| it.0))
            };
            if !over.is_empty() {
                revocation::interrupt(move |header| {
                    TaskToken::is_in_header(header, |it| over.contains(it.task))
                });
            }
            // The wall clock may be set meanwhile.
            let wait = next.map(|expires| Duration::from_secs(expires - now).min(LIFETIME));
            let _ = timeout(wait.unwrap_or(Duration::MAX), self.changed.notified()).await;
        }
    }
}

impl KnownTasks {
    /// Keeps `task` at least until `expires`.
    fn extend(&mut self, task: &str, expires: u64) -> &mut KnownTask {
        let known = self.all.entry(task.to_owned()).or_default();
        if expires > known.expires {
            self.by_expiry.remove(&(known.expires, task.to_owned()));
            self.by_expiry.insert((expires, task.to_owned()));
            known.expires = expires;
        }
        known
    }

    fn end(&mut self, task: &str, expires: u64) {
        let known = self.extend(task, expires);
        known.has_ended = true;
        if known.verified.take().is_some() {
            self.ended.insert(task.to_owned());
        }
    }

    /// The tasks that may have requests in progress, and no valid token.
    fn take_over(&mut self, now: u64) -> HashSet<String> {
        let mut over = std::mem::take(&mut self.ended);
        let later = self.by_expiry.split_off(&(now + 1, String::new()));
        for (_, task) in std::mem::replace(&mut self.by_expiry, later) {
            if self.all.remove(&task).is_some_and(|it| it.verified.is_some()) {
                over.insert(task);
            }
        }
        over
    }
}

/// Since 1970.
pub(super) fn seconds_now() -> u64 {
    Clock::start().now().wall.as_nanos() / 1_000_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_last_until_the_latest_token_expires_or_the_task_ends() {
        let mut tasks = KnownTasks::default();
        for task in ["renewed", "silent", "ending"] {
            tasks.extend(task, 100).verified = Some(String::new());
        }
        tasks.extend("renewed", 130);
        tasks.extend("renewed", 100);
        tasks.end("ending", 150);
        tasks.end("unused", 150);
        for (now, over) in [(99, "ending"), (100, "silent"), (129, ""), (130, "renewed"), (150, "")]
        {
            assert_eq!(String::from_iter(tasks.take_over(now)), over, "{now}");
        }
        assert!(tasks.all.is_empty() && tasks.by_expiry.is_empty());
    }
}
