//! `meros alert configure`.

use std::path::PathBuf;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::facts;
use meros_objects::kinds::alert_policy::{AlertPolicy, MailServer};
use meros_objects::{Object, Spec};
use meros_sdk::http::StatusCode;
use serde_json::json;

use crate::secret_file;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The hosts that the webhooks of namespaces may have, with commas between them: names or addresses, with or
    /// without a port, and networks such as 10.0.0.0/8; '' for none
    #[arg(long, value_name = "HOST,...")]
    notify_hosts: Option<String>,
    /// The SMTP server for all receivers. It replaces all earlier options for mail
    #[arg(long, value_name = "HOST:PORT", requires = "mail_from")]
    mail_server: Option<String>,
    /// The sender of mail
    #[arg(long, value_name = "ADDRESS", requires = "mail_server")]
    mail_from: Option<String>,
    /// The user at the SMTP server. Needs --mail-ssl, or a server with STARTTLS
    #[arg(long, value_name = "USER", requires = "mail_server")]
    mail_user: Option<String>,
    /// A file with that user's password; - reads standard input [default: that of the same server and user]
    #[arg(long, value_name = "FILE", requires = "mail_user")]
    mail_password_file: Option<PathBuf>,
    /// Connect to the SMTP server with TLS, as on port 465
    #[arg(long, requires = "mail_server")]
    mail_ssl: bool,
    /// Forget the SMTP server
    #[arg(long, conflicts_with = "mail_server")]
    no_mail: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Changes what the flags name, and prints the result.
pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let policies = Objects::new(&flags.cluster.master, AlertPolicy::KIND, None);
    let old = match policies.get(AlertPolicy::NAME).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Object::default(),
        old => old?,
    };
    let mut policy: AlertPolicy = old.spec().unwrap_or_default();
    let has_changes = flags.notify_hosts.is_some() || flags.mail_server.is_some() || flags.no_mail;
    if let Some(hosts) = flags.notify_hosts {
        policy.notify_hosts = hosts.split_terminator(',').map(|it| it.trim().to_owned()).collect();
    }
    if let Some((server, from)) = flags.mail_server.zip(flags.mail_from) {
        let password = flags.mail_password_file.as_deref().map(secret_file::read).transpose()?;
        let (ssl, user) = (flags.mail_ssl, flags.mail_user);
        policy.mail = Some(MailServer { server, from, ssl, user, password });
    } else if flags.no_mail {
        policy.mail = None;
    }
    if has_changes {
        policies.put(AlertPolicy::NAME, &json!({"version": old.version, "spec": policy})).await?;
    }
    print(policy);
    Ok(())
}

fn print(AlertPolicy { notify_hosts, mail }: AlertPolicy) {
    let or_none = |text: String| if text.is_empty() { "none".to_owned() } else { text };
    let MailServer { server, from, ssl, user, .. } = mail.unwrap_or_default();
    facts::print([
        ("hosts", or_none(notify_hosts.join(", "))),
        ("mail", or_none(server) + if ssl { " with TLS" } else { "" }),
        ("from", from),
        ("user", user.unwrap_or_default()),
    ]);
}
