//! Where the receivers of namespaces may be, and the server that takes the mail of all receivers.

use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Spec, Table};

const HOSTS_MAX: usize = 256;

/// The spec of the cluster's only policy. It has no `Debug`, so that its password gets into no log.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct AlertPolicy {
    /// Names or addresses, with or without a port, and networks.
    pub notify_hosts: Vec<String>,
    /// Without one, no mail is sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mail: Option<MailServer>,
}

/// An SMTP server.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MailServer {
    /// `HOST:PORT`
    pub server: String,
    /// The sender's address.
    pub from: String,
    /// Whether connections begin with TLS, as on port 465.
    pub ssl: bool,
    /// With a user, connections are always encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Only in a PUT: it is stored apart and encrypted. Without it, that of the same server and user stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

impl AlertPolicy {
    /// The name of its object.
    pub const NAME: &str = "cluster";

    /// The key of the only one.
    pub fn key() -> Key {
        Key::of::<Self>("", Self::NAME)
    }
}

impl Spec for AlertPolicy {
    const KIND: Kind = Kind {
        name: "alert-policy",
        plural: "alert-policies",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("NOTIFY HOSTS", "/spec/notifyHosts"), ("MAIL SERVER", "/spec/mail/server")],
    };

    /// The masters check hosts and addresses.
    fn validate(&self) -> Result<(), String> {
        if self.notify_hosts.len() > HOSTS_MAX {
            return Err(format!("notifyHosts: there are more than {HOSTS_MAX}"));
        }
        let Some(MailServer { user, password, .. }) = &self.mail else { return Ok(()) };
        if user.is_none() && password.is_some() {
            return Err("mail.password: it needs a user".to_owned());
        }
        let is_line = |it: &String| !it.is_empty() && !it.contains(char::is_control);
        let why = "mail: user and password must each be one line that isn't empty";
        user.iter().chain(password).all(is_line).then_some(()).ok_or_else(|| why.to_owned())
    }
}

impl Table {
    /// A cluster without a policy sends no mail, and no request for a namespace.
    pub fn alert_policy(&self) -> AlertPolicy {
        self.spec("", AlertPolicy::NAME).unwrap_or_default()
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let only = AlertPolicy::NAME;
    (name == only).then_some(()).ok_or_else(|| format!("the only alert-policy is '{only}'"))
}
