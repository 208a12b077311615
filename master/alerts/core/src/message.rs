//! The words of a message, and the JSON that a webhook gets.

use meros_objects::Key;
use meros_objects::kinds::alert_receiver::Alert;
use meros_objects::problem::ProblemKind;
use meros_proto::time::Timestamp;
use serde::Serialize;

/// Chat servers cut off or refuse long texts.
const CHAT_LINES_MAX: usize = 20;

/// Who sends a message, and to whom.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// The cluster's name, if it has one.
    pub cluster: Option<&'a str>,
    pub receiver: &'a Key,
}

/// The body of a webhook, apart from its `text` and `content`.
#[derive(Debug, Serialize)]
pub struct Message {
    cluster: Option<String>,
    namespace: Option<String>,
    receiver: String,
    alerts: Vec<Entry>,
}

#[derive(Debug, Serialize)]
struct Entry {
    id: String,
    status: Status,
    kind: String,
    name: String,
    state: String,
    detail: String,
    since: String,
    ended: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Firing,
    Resolved,
    Test,
}

impl Message {
    pub fn is_test(&self) -> bool {
        self.alerts.iter().any(|it| it.status == Status::Test)
    }

    /// `None` if the receiver has taken all of `alerts`.
    pub fn of_unsent(origin: Origin<'_>, alerts: &[Alert]) -> Option<Self> {
        let entries = Vec::from_iter(alerts.iter().filter(|it| !it.sent).map(|alert| Entry {
            id: alert.id.clone(),
            status: if alert.ended.is_some() { Status::Resolved } else { Status::Firing },
            kind: alert.kind.clone(),
            name: alert.name.clone(),
            state: alert.states.join(", "),
            detail: alert.detail.clone(),
            since: alert.since.clone(),
            ended: alert.ended.clone(),
        }));
        (!entries.is_empty()).then(|| Self::new(origin, entries))
    }

    /// It has the fields of a real one.
    pub fn test(origin: Origin<'_>, now: Timestamp) -> Self {
        let entry = Entry {
            id: format!("{}-test", now.as_millis()),
            status: Status::Test,
            kind: ProblemKind::Alert.name().to_owned(),
            name: origin.receiver.title(),
            state: "tested".to_owned(),
            detail: "this receiver gets the alerts of Meros".to_owned(),
            since: now.to_string(),
            ended: None,
        };
        Self::new(origin, vec![entry])
    }

    fn new(Origin { cluster, receiver }: Origin<'_>, alerts: Vec<Entry>) -> Self {
        let namespace = Some(receiver.namespace.clone()).filter(|it| !it.is_empty());
        Self {
            cluster: cluster.map(Into::into),
            namespace,
            receiver: receiver.name.clone(),
            alerts,
        }
    }

    pub fn subject(&self) -> String {
        let Some(first) = self.alerts.iter().min_by_key(|it| it.status != Status::Firing) else {
            return self.prefix();
        };
        match self.alerts.len() - 1 {
            0 => format!("{} {}", self.prefix(), first.heading()),
            others => format!("{} {}, and {others} more", self.prefix(), first.heading()),
        }
    }

    pub fn mail_text(&self) -> String {
        let paragraph = |entry: &Entry| {
            let until = entry.ended.as_ref().map(|it| format!(", until {it}")).unwrap_or_default();
            format!("{}\nSince {}{until}\n", entry.line(), entry.since)
        };
        Vec::from_iter(self.alerts.iter().map(paragraph)).join("\n")
    }

    /// Without any escapes.
    pub fn chat_text(&self) -> String {
        let shown = self.alerts.iter().take(CHAT_LINES_MAX);
        let mut lines = Vec::from_iter(shown.map(|it| format!("{} {}", self.prefix(), it.line())));
        if let left_out @ 1.. = self.alerts.len() - lines.len() {
            lines.push(format!("and {left_out} more"));
        }
        lines.join("\n")
    }

    fn prefix(&self) -> String {
        let namespace = self.namespace.as_ref().map(|it| format!("/{it}")).unwrap_or_default();
        format!("[{}{namespace}]", self.cluster.as_deref().unwrap_or("meros"))
    }
}

impl Entry {
    fn heading(&self) -> String {
        let Self { kind, name, state, .. } = self;
        match self.status {
            Status::Firing => format!("FIRING {kind} {name} ({state})"),
            Status::Resolved => format!("RESOLVED {kind} {name} (was {state})"),
            Status::Test => format!("TEST of {name}"),
        }
    }

    fn line(&self) -> String {
        match &*self.detail {
            "" => self.heading(),
            detail => format!("{}: {detail}", self.heading()),
        }
    }
}

#[cfg(test)]
mod tests {
    use meros_objects::kinds::alert_receiver::Receiver;

    use super::*;

    fn message(alerts: &[Alert]) -> Option<Message> {
        let receiver = &Key::of::<Receiver>("shop", "team");
        Message::of_unsent(Origin { cluster: Some("prod"), receiver }, alerts)
    }

    fn alert(name: &str) -> Alert {
        let (kind, states, since) = ("app".into(), vec!["failing".into()], "9:00".into());
        Alert { kind, name: name.into(), states, since, ..Alert::default() }
    }

    #[test]
    fn a_message_has_what_was_not_taken_and_its_subject_prefers_what_lasts() {
        let sent = Alert { sent: true, ..alert("/old") };
        assert!(message(std::slice::from_ref(&sent)).is_none());
        let ended = Alert { ended: Some("9:30".into()), ..alert("/db") };
        let both = message(&[sent, ended, Alert { detail: "0 of 1 up".into(), ..alert("/web") }]);
        let both = both.unwrap();
        assert_eq!(both.subject(), "[prod/shop] FIRING app /web (failing), and 1 more");
        assert_eq!(
            both.mail_text(),
            "RESOLVED app /db (was failing)\nSince 9:00, until 9:30\n\n\
             FIRING app /web (failing): 0 of 1 up\nSince 9:00\n"
        );
    }

    #[test]
    fn a_chat_gets_only_the_first_lines() {
        let text = message(&vec![alert("/web"); CHAT_LINES_MAX + 3]).unwrap().chat_text();
        assert_eq!(text.lines().count(), CHAT_LINES_MAX + 1);
        assert!(text.starts_with("[prod/shop] FIRING app /web") && text.ends_with("\nand 3 more"));
    }
}
