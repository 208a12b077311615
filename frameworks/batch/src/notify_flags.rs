//! The flags for notifications, under Chronos's names, and the checks that depend on them.

use meros_batch_core::Refusal;
use meros_batch_core::notices::Recipient;
use meros_batch_core::spec::Notify;
use meros_notify::{
    AllowedHost, BadRecipient, Destination, MailServer, Mailbox, Webhook, parse_mailbox,
};

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct NotifyFlags {
    /// Hosts that webhooks and mail may be sent to, separated by commas: names or addresses, with or without a
    /// port, and networks such as 10.0.0.0/8. Default: none.
    #[arg(long, env = "MEROS_NOTIFY_HOSTS", value_name = "HOST,...", value_delimiter = ',')]
    pub(crate) notify_hosts: Vec<AllowedHost>,

    /// The SMTP server. It must be in --notify-hosts.
    #[arg(long, env = "MEROS_MAIL_SERVER", value_name = "HOST:PORT", requires = "mail_from")]
    #[arg(value_parser = Destination::parse)]
    pub(crate) mail_server: Option<Destination>,

    /// The sender of mail.
    #[arg(long, env = "MEROS_MAIL_FROM", value_name = "ADDRESS")]
    pub(crate) mail_from: Option<Mailbox>,

    /// The user at the SMTP server. Needs --mail-ssl, or a server with STARTTLS.
    #[arg(long, env = "MEROS_MAIL_USER", value_name = "USER", requires = "mail_password")]
    pub(crate) mail_user: Option<String>,

    /// The password of --mail-user, or file://PATH.
    #[arg(long, env = "MEROS_MAIL_PASSWORD", value_name = "PASSWORD", hide_env_values = true)]
    pub(crate) mail_password: Option<String>,

    /// Connect to the SMTP server with TLS, as on port 465.
    #[arg(long, env = "MEROS_MAIL_SSL")]
    pub(crate) mail_ssl: bool,

    /// A name at the beginning of each notification's subject.
    #[arg(long, env = "MEROS_CLUSTER_NAME", value_name = "NAME")]
    pub(crate) cluster_name: Option<String>,

    /// Receives the notifications of all Chronos jobs, in Chronos's format.
    #[arg(long, env = "MEROS_HTTP_NOTIFICATION_URL", value_name = "URL", hide_env_values = true)]
    http_notification_url: Option<String>,

    /// Basic authentication for --http-notification-url.
    #[arg(
        long,
        env = "MEROS_HTTP_NOTIFICATION_CREDENTIALS",
        value_name = "USER:PASSWORD",
        hide_env_values = true
    )]
    pub(crate) http_notification_credentials: Option<String>,

    /// A webhook of Slack for all Chronos jobs.
    #[arg(long, env = "MEROS_SLACK_URL", value_name = "URL", hide_env_values = true)]
    slack_url: Option<String>,

    /// A webhook of Mattermost for all Chronos jobs.
    #[arg(long, env = "MEROS_MATTERMOST_URL", value_name = "URL", hide_env_values = true)]
    mattermost_url: Option<String>,
}

impl NotifyFlags {
    /// Checks that the hosts in other flags are allowed.
    pub(crate) fn check(&self) -> Result<(), String> {
        if let Some(server) = &self.mail_server {
            server.check(&self.notify_hosts).map_err(|why| format!("--mail-server: {why}"))?;
        }
        self.chronos_hooks().try_for_each(|(_, flag, url)| {
            self.webhook(url).map(drop).map_err(|why| format!("{flag}: {why}"))
        })
    }

    /// Checks the recipients of a job.
    pub(crate) fn check_job(&self, notify: &Notify) -> Result<(), Refusal> {
        for (index, url) in notify.webhooks.iter().enumerate() {
            self.webhook(url).map_err(|why| {
                Refusal::invalid(&format!("/notify/webhooks({index})"), &why.to_string())
            })?;
        }
        for (index, address) in notify.mail.iter().enumerate() {
            self.mailbox(address).map_err(|why| {
                Refusal::invalid(&format!("/notify/mail({index})"), &why.to_string())
            })?;
        }
        Ok(())
    }

    /// Each configured recipient of all Chronos jobs, with its flag and its URL.
    pub(crate) fn chronos_hooks(&self) -> impl Iterator<Item = (Recipient, &str, &str)> {
        let all = [
            (Recipient::ChronosHttp, "--http-notification-url", &self.http_notification_url),
            (Recipient::Slack, "--slack-url", &self.slack_url),
            (Recipient::Mattermost, "--mattermost-url", &self.mattermost_url),
        ];
        all.into_iter().filter_map(|(to, flag, url)| Some((to, flag, url.as_deref()?)))
    }

    pub(crate) fn webhook(&self, url: &str) -> Result<Webhook, BadRecipient> {
        let webhook: Webhook = url.parse()?;
        webhook.destination.check(&self.notify_hosts)?;
        Ok(webhook)
    }

    pub(crate) fn mailbox(&self, address: &str) -> Result<Mailbox, BadRecipient> {
        self.mail_server.as_ref().ok_or(BadRecipient::NoMailServer)?;
        parse_mailbox(address)
    }

    pub(crate) fn mail_server(&self, own_name: &str) -> Option<MailServer> {
        Some(MailServer {
            destination: self.mail_server.clone()?,
            from: self.mail_from.clone()?,
            login: self.mail_user.clone().zip(self.mail_password.clone()),
            has_tls_port: self.mail_ssl,
            own_name: own_name.to_owned(),
        })
    }
}
