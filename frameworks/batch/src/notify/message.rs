//! The text of a notification, and its JSON for each kind of webhook.

use meros_batch_core::Job;
use meros_batch_core::calendar::iso_text;
use meros_batch_core::notices::{Notice, Recipient};
use meros_batch_core::spec::{Dialect, JobEvent};
use meros_notify::{chat_content, chat_text};
use serde_json::{Value, json};

use crate::chronos;

/// The fields of a job in Chronos's HTTP notification.
const CHRONOS_FIELDS: [&str; 12] = [
    "command",
    "cpus",
    "softError",
    "errorCount",
    "errorsSinceLastSuccess",
    "executor",
    "executorFlags",
    "lastError",
    "lastSuccess",
    "mem",
    "retries",
    "successCount",
];
const FIELD_CHARS_MAX: usize = 2_000;

pub(super) struct Message {
    pub(super) subject: String,
    pub(super) text: String,
}

impl Message {
    pub(super) fn of(notice: &Notice, cluster: Option<&str>) -> Self {
        let Notice { job, message, .. } = notice;
        // Mail filters know Chronos's subjects.
        let subject = match (notice.api, notice.event) {
            (Dialect::Chronos, JobEvent::Failed) => format!("[Chronos] job '{job}' failed!"),
            (Dialect::Chronos, JobEvent::Suspended) => format!("[Chronos] job '{job}' disabled"),
            (Dialect::Chronos, JobEvent::Deleted) => {
                format!("[Chronos] Your job '{job}' was deleted!")
            }
            (_, JobEvent::Succeeded) => format!("job '{job}' succeeded"),
            (_, JobEvent::Failed) => format!("job '{job}' failed"),
            (_, JobEvent::Stopped) => format!("job '{job}' was stopped"),
            (_, JobEvent::Suspended) => format!("job '{job}' was suspended"),
            (_, JobEvent::Deleted) => format!("job '{job}' was deleted"),
        };
        let cluster = cluster.map(|name| format!("[{}] ", name.replace(char::is_control, " ")));
        let details = notice.run.map(|run| format!("Details: meros job why '{job}' {run}"));
        let text =
            format!("{message}\nTime: {}\n{}", iso_text(notice.at), details.unwrap_or_default());
        Self { subject: cluster.unwrap_or_default() + &subject, text: text.trim().into() }
    }

    pub(super) fn to_json(&self, notice: &Notice, job: Option<&Job>) -> Value {
        let plain = format!("{}: {}", self.subject, self.text);
        let text = chat_text(&plain);
        match notice.to {
            Recipient::Slack | Recipient::Mattermost => json!({"text": text}),
            Recipient::ChronosHttp => self.to_chronos_json(notice, job),
            Recipient::Webhook(_) | Recipient::Mail(_) => json!({
                            "id": format!("{}-{}", notice.at, notice.id), "event": notice.event, "job": notice.job,
                            "run": notice.run, "at": iso_text(notice.at), "message": notice.message, "text": text,
                            "content": chat_content(&plain),
            }),
        }
    }

    /// All values are strings. Those of a deleted job are empty.
    fn to_chronos_json(&self, notice: &Notice, job: Option<&Job>) -> Value {
        let view = job.map(|job| chronos::view(job, chronos::Version::Three)).unwrap_or_default();
        let text = |value: &Value| match value {
            Value::Null => String::new(),
            Value::String(text) => text.chars().take(FIELD_CHARS_MAX).collect(),
            other => other.to_string(),
        };
        let uris: Vec<&str> =
            job.iter().flat_map(|job| &job.spec.task.fetch).map(|it| &*it.uri).collect();
        let own = [
            ("subject", self.subject.clone()),
            ("message", self.text.clone()),
            ("job", notice.job.clone()),
            ("to", text(&view["owner"])),
            ("uris", text(&uris.join(",").into())),
        ];
        own.into_iter().chain(CHRONOS_FIELDS.map(|key| (key, text(&view[key])))).collect()
    }
}
