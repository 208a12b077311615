//! Who is told what needs attention, in the cluster or in one namespace.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::problem::ProblemKind;
use crate::{Key, Kind, Object, Spec, Table, check_name};

/// Restarts and deployments take less.
const DELAY_SECONDS_DEFAULT: u64 = 60;
const DELAY_SECONDS_MAX: u64 = 86_400;
const ADDRESSES_MAX: usize = 16;

const COLUMNS: &[(&str, &str)] = &[("TYPE", "/spec/type")];

/// The spec of a namespace's receiver. It has no `Debug`, so that its URL gets into no log.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Receiver {
    /// What it gets.
    #[serde(rename = "type")]
    pub channel: Channel,
    /// Only in a PUT: it is stored apart and encrypted. Without it, the stored one stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The addresses for mail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// How long a problem, or its absence, has to last before it is sent. For a heartbeat, the time between two.
    pub delay_seconds: u64,
    /// The names of the kinds of problems that it gets. Empty: all that concern it. They stay text, so that a master
    /// can read a receiver with a kind of a later release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
}

/// The spec of a receiver of the whole cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClusterReceiver(pub Receiver);

/// What a receiver gets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Channel {
    /// A POST with JSON.
    #[default]
    Webhook,
    /// A mail, through the server of the [policy](super::alert_policy).
    Mail,
    /// A GET at intervals, for as long as the cluster has a leader.
    Heartbeat,
}

/// The status of both kinds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// The host of the URL. The rest is often the receiver's secret.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host: String,
    /// Names the row with the URL.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub credentials_id: String,
    /// The alerts that last, and those whose end the receiver hasn't taken yet.
    pub alerts: Vec<Alert>,
    /// When it last took alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_sent: Option<String>,
    /// Set while it takes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
}

/// The problems of one app, agent or other subject. Times are in RFC 3339.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Alert {
    /// The same in all messages about it, up to that of its end.
    pub id: String,
    /// As in the list of what needs attention.
    pub kind: String,
    /// Identifies the subject within its kind, also when its name changes.
    pub subject: String,
    /// The subject's name for people.
    pub name: String,
    /// One for each of its problems.
    pub states: Vec<String>,
    /// It is kept only until it is sent.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// When a leader first saw it.
    pub since: String,
    /// When a leader first missed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<String>,
    /// Whether the receiver has taken it as it is now.
    pub sent: bool,
}

/// Why a receiver takes nothing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// The time of the first attempt that has failed.
    pub since: String,
    /// The cause of the last one.
    pub message: String,
}

impl Default for Receiver {
    fn default() -> Self {
        Self {
            channel: Channel::default(),
            url: None,
            to: Vec::new(),
            delay_seconds: DELAY_SECONDS_DEFAULT,
            kinds: Vec::new(),
        }
    }
}

impl Receiver {
    /// See [`Self::delay_seconds`].
    pub fn delay(&self) -> Duration {
        Duration::from_secs(self.delay_seconds)
    }

    /// Whether it gets problems of `kind`. `namespace` is empty for a receiver of the cluster.
    pub fn takes(&self, namespace: &str, kind: ProblemKind) -> bool {
        match &self.kinds[..] {
            _ if self.channel == Channel::Heartbeat => false,
            [] => namespace.is_empty() || !kind.is_of_cluster(),
            kinds => kinds.iter().any(|name| name == kind.name()),
        }
    }

    /// The masters check URLs and addresses.
    fn check(&self) -> Result<(), String> {
        let is_mail = self.channel == Channel::Mail;
        if is_mail && !(1..=ADDRESSES_MAX).contains(&self.to.len()) {
            return Err(format!("to: give 1 to {ADDRESSES_MAX} mail addresses"));
        }
        if is_mail && self.url.is_some() {
            return Err("url: a receiver of mail has none".to_owned());
        }
        if !is_mail && !self.to.is_empty() {
            return Err("to: only a receiver of the type mail has addresses".to_owned());
        }
        if !(1..=DELAY_SECONDS_MAX).contains(&self.delay_seconds) {
            return Err(format!("delaySeconds: give 1 to {DELAY_SECONDS_MAX}"));
        }
        if self.channel == Channel::Heartbeat && !self.kinds.is_empty() {
            return Err("kinds: a heartbeat tells of no problems".to_owned());
        }
        let known = ProblemKind::ALL.map(ProblemKind::name);
        match self.kinds.iter().find(|it| !known.contains(&it.as_str())) {
            Some(other) => Err(format!("kinds: '{other:.80}' is none of {}", known.join(", "))),
            None => Ok(()),
        }
    }
}

impl Spec for Receiver {
    const KIND: Kind = Kind {
        name: "alert-receiver",
        plural: "alert-receivers",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: COLUMNS,
    };

    fn validate(&self) -> Result<(), String> {
        if self.channel == Channel::Heartbeat {
            return Err("type: only the cluster has heartbeats, not a namespace".to_owned());
        }
        self.check()
    }
}

impl Spec for ClusterReceiver {
    const KIND: Kind = Kind {
        name: "cluster-alert-receiver",
        plural: "cluster-alert-receivers",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: COLUMNS,
    };

    fn validate(&self) -> Result<(), String> {
        self.0.check()
    }
}

/// Whether `kind` is the name of one of the two kinds.
pub fn is_receiver(kind: &str) -> bool {
    kind == Receiver::KIND.name || kind == ClusterReceiver::KIND.name
}

/// The key of a receiver of `namespace`, or else of the cluster.
pub fn key_of(namespace: Option<&str>, name: &str) -> Key {
    match namespace {
        Some(namespace) => Key::of::<Receiver>(namespace, name),
        None => Key::of::<ClusterReceiver>("", name),
    }
}

impl Object {
    /// The spec of a receiver of either kind.
    pub fn receiver(&self) -> Option<Receiver> {
        self.spec().or_else(|| self.spec::<ClusterReceiver>().map(|it| it.0))
    }

    /// The status of a receiver of either kind.
    pub fn receiver_status(&self) -> Status {
        Status::deserialize(&self.status).unwrap_or_default()
    }

    /// Why a receiver takes nothing. It reads none of its alerts.
    pub fn receiver_trouble(&self) -> Option<String> {
        let Failure { since, message } = Failure::deserialize(self.status.get("failure")?).ok()?;
        Some(format!("it has taken nothing since {since}: {message}"))
    }
}

impl Table {
    /// The receivers of the cluster, then those of namespaces.
    pub fn receivers(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.list(ClusterReceiver::KIND.name, None).chain(self.list(Receiver::KIND.name, None))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Event;

    #[test]
    fn each_type_takes_only_its_own_fields() {
        for (spec, of_namespace, of_cluster) in [
            (json!({"url": "https://hooks.test/a", "kinds": ["app", "agent"]}), true, true),
            (json!({"type": "mail", "to": ["a@b.test"]}), true, true),
            (json!({"type": "heartbeat", "url": "https://hooks.test/a"}), false, true),
            (json!({"type": "heartbeat", "kinds": ["app"]}), false, false),
            (json!({"type": "mail"}), false, false),
            (json!({"type": "mail", "to": ["a@b.test"], "url": "https://a.test"}), false, false),
            (json!({"to": ["a@b.test"]}), false, false),
            (json!({"kinds": ["apps"]}), false, false),
            (json!({"delaySeconds": 0}), false, false),
            (json!({"delay": 5}), false, false),
        ] {
            assert_eq!(Receiver::normalize(spec.clone()).is_ok(), of_namespace, "{spec}");
            assert_eq!(ClusterReceiver::normalize(spec.clone()).is_ok(), of_cluster, "{spec}");
        }
    }

    #[test]
    fn a_namespace_hears_of_hosts_only_if_it_asks() {
        for (namespace, kinds, kind, expected) in [
            ("", &[][..], "agent", true),
            ("", &["app"], "agent", false),
            ("shop", &[], "app", true),
            ("shop", &[], "image", true),
            ("shop", &[], "task group", true),
            ("shop", &["of a later release", "app"], "app", true),
            ("shop", &[], "agent", false),
            ("shop", &["agent"], "agent", true),
        ] {
            let kinds = Vec::from_iter(kinds.iter().map(ToString::to_string));
            let receiver = Receiver { kinds, ..Receiver::default() };
            let takes = receiver.takes(namespace, ProblemKind::named(kind).unwrap());
            assert_eq!(takes, expected, "{namespace} {kind}");
        }
    }

    #[test]
    fn the_kinds_of_stored_receivers_keep_their_names() {
        let names = "agent alert app backup certificate cluster framework gateway host job master network plugin pod \
            route token usage volume";
        assert!(Receiver::normalize(json!({"kinds": Vec::from_iter(names.split(' '))})).is_ok());
    }

    #[test]
    fn the_stored_samples_are_read() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/alert-objects.json");
        let mut table = Table::default();
        table.apply(&Event::All(serde_json::from_str(sample).unwrap()));
        let [of_cluster, of_shop] = Vec::from_iter(table.receivers())[..] else { panic!("two") };
        assert_eq!(of_cluster.receiver().map(|it| it.channel), Some(Channel::Webhook));
        assert_eq!(json!(of_cluster.receiver_status()), of_cluster.status);
        assert!(of_cluster.receiver_trouble().unwrap().contains("503"));
        assert_eq!(of_shop.receiver().unwrap().to, ["team@shop.test"]);
        assert_eq!(of_shop.receiver_trouble(), None);
        assert_eq!(table.alert_policy().mail.unwrap().user.as_deref(), Some("meros"));
    }
}
