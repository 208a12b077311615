//! Notifications. Each is stored together with its cause, and removed once the shell has delivered
//! it. So a failover loses none, but may repeat one.

use std::collections::BTreeMap;

use meros_namespaces::of_name;
use meros_service_core::clip;
use serde::{Deserialize, Serialize};

use crate::Millis;
use crate::machine::{Batch, Effect, Timer};
use crate::reserves::NOTE_BYTES_MAX;
use crate::rows::{Key, notice_size};
use crate::run::RunId;
use crate::space::Item;
use crate::spec::{Dialect, JobEvent, JobSpec};

/// A receiver that is down must neither fill the store nor crowd out those of other jobs.
const PENDING_MAX: usize = 10_000;
const PENDING_PER_JOB_MAX: usize = 200;
/// Namespaces leave half to `default`.
const PENDING_FOR_NAMESPACES_MAX: usize = PENDING_MAX / 2;
/// Each may have so many whatever the others have.
const PENDING_OF_EACH_NAMESPACE: usize = 4;
const GIVE_UP_AFTER: Millis = 3_600_000;

pub type NoticeId = u64;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Notice {
    pub id: NoticeId,
    pub to: Recipient,
    pub job: String,
    pub api: Dialect,
    pub event: JobEvent,
    pub run: Option<RunId>,
    pub message: String,
    pub at: Millis,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Recipient {
    Webhook(String),
    Mail(String),
    /// This and the following have their URLs in flags, for all jobs of Chronos.
    ChronosHttp,
    Slack,
    Mattermost,
}

/// Why a notification didn't arrive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Undelivered {
    #[error("{0}")]
    Temporary(String),
    #[error("{0}")]
    Permanent(String),
}

/// The undelivered notifications.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pending: BTreeMap<NoticeId, Notice>,
    per_job: BTreeMap<String, usize>,
    /// Their numbers by the namespace that a job would be in, if that exists.
    per_namespace: BTreeMap<String, usize>,
    last: NoticeId,
    chronos_recipients: Vec<Recipient>,
}

impl Outbox {
    pub(crate) fn get(&self, id: NoticeId) -> Option<&Notice> {
        self.pending.get(&id)
    }

    pub(crate) fn of_namespace(&self, name: &str) -> Vec<NoticeId> {
        let count = self.per_namespace.get(name).copied().unwrap_or(0);
        let own = self.pending.values().filter(|it| of_name(&it.job) == name);
        own.take(count).map(|it| it.id).collect()
    }

    fn has_room(&self, job: &str, is_in_namespace: bool) -> bool {
        let has_share = !is_in_namespace
            || self.pending.len() < PENDING_FOR_NAMESPACES_MAX
            || self
                .per_namespace
                .get(of_name(job))
                .is_none_or(|it| *it < PENDING_OF_EACH_NAMESPACE);
        self.pending.len() < PENDING_MAX
            && has_share
            && self.per_job.get(job).is_none_or(|count| *count < PENDING_PER_JOB_MAX)
    }

    fn insert(&mut self, notice: Notice) {
        *self.per_job.entry(notice.job.clone()).or_default() += 1;
        *self.per_namespace.entry(of_name(&notice.job).into()).or_default() += 1;
        self.last = self.last.max(notice.id);
        self.pending.insert(notice.id, notice);
    }

    fn remove(&mut self, id: NoticeId) {
        let Some(notice) = self.pending.remove(&id) else { return };
        for (counts, key) in
            [(&mut self.per_job, &*notice.job), (&mut self.per_namespace, of_name(&notice.job))]
        {
            if let Some((key, count @ 2..)) = counts.remove_entry(key) {
                counts.insert(key, count - 1);
            }
        }
    }
}

impl Batch {
    pub fn set_chronos_recipients(&mut self, recipients: Vec<Recipient>) {
        self.outbox.chronos_recipients = recipients;
    }

    pub(crate) fn notify(
        &mut self,
        spec: &JobSpec,
        event: JobEvent,
        run: Option<RunId>,
        message: &str,
    ) {
        if !spec.notify.on.contains(&event) {
            return;
        }
        let mut recipients: Vec<_> =
            spec.notify.webhooks.iter().cloned().map(Recipient::Webhook).collect();
        recipients.extend(spec.notify.mail.iter().cloned().map(Recipient::Mail));
        if spec.api == Dialect::Chronos {
            recipients.extend_from_slice(&self.outbox.chronos_recipients);
        }
        for to in recipients {
            if !self.outbox.has_room(&spec.id, self.space.counts(&spec.id)) {
                return self.note_undelivered(&spec.id, "too many notifications are waiting");
            }
            let (id, at) = (self.outbox.last + 1, self.now());
            let notice = Notice {
                id,
                to,
                job: spec.id.clone(),
                api: spec.api,
                event,
                run,
                message: message.into(),
                at,
            };
            if self.space.counts(&spec.id) && !self.find_room(&spec.id, notice_size(&notice)) {
                let why = "its namespace is at the limit store-bytes";
                return self.note_undelivered(&spec.id, why);
            }
            self.changes.mark(Key::Notice(id));
            self.queue_notice(notice);
        }
    }

    pub(crate) fn queue_notice(&mut self, notice: Notice) {
        self.timers.set(Timer::Notice(notice.id), self.now());
        self.outbox.insert(notice);
    }

    pub(crate) fn send_notice(&mut self, id: NoticeId) {
        if let Some(notice) = self.outbox.get(id) {
            let job = self.jobs.get(&notice.job).filter(|_| notice.to == Recipient::ChronosHttp);
            self.effects.push(Effect::Notify(Box::new(notice.clone()), job.cloned().map(Box::new)));
        }
    }

    pub(crate) fn notice_sent(&mut self, id: NoticeId, result: Result<(), Undelivered>) {
        let Some(notice) = self.outbox.get(id) else { return };
        let (job, age) = (notice.job.clone(), self.now() - notice.at);
        if matches!(result, Err(Undelivered::Temporary(_))) && age < GIVE_UP_AFTER {
            // Waiting as long as it is old doubles the delay each time.
            self.timers.set(Timer::Notice(id), self.now() + age.clamp(1_000, 600_000));
        } else {
            self.outbox.remove(id);
            self.space.set(&job, Item::Notice(id), None);
            self.changes.mark(Key::Notice(id));
        }
        if let Err(why) = result {
            self.note_undelivered(&job, &why.to_string());
        }
    }

    fn note_undelivered(&mut self, job: &str, why: &str) {
        let now = self.now();
        if let Some(state) = self.job_state_mut(job) {
            state.last_undelivered = Some((now, clip(why, NOTE_BYTES_MAX).into()));
        }
    }
}
