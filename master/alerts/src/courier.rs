//! Sends one message to one receiver. It reads only this master's own objects and keys, so it needs no leader.
//!
//! A namespace's URL must be at one of the policy's hosts. The cluster's admin has chosen the other URLs and the mail
//! server, so each of these counts as allowed by itself.

use std::sync::Arc;

use meros_master_alerts_core::{Message, Origin};
use meros_master_secrets::Secrets;
use meros_master_term::identity::Identity;
use meros_master_term::objects::ObjectError;
use meros_notify::{
    AllowedHost, BadRecipient, Destination, MailServer, Refusal, SendError, Webhook, chat_content,
    chat_text, parse_mailbox,
};
use meros_objects::kinds::alert_policy::AlertPolicy;
use meros_objects::kinds::alert_receiver::Channel;
use meros_objects::{Key, Object};
use serde_json::json;
use tracing::warn;

pub const NO_MAIL_SERVER: &str =
    "the cluster has no mail server: its admin sets one with `meros alert configure`";

pub(crate) struct Courier {
    secrets: Arc<Secrets>,
    hostname: String,
    cluster: Option<String>,
}

/// No text has a URL or a password.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undelivered {
    #[error(transparent)]
    Send(#[from] SendError),
    #[error(transparent)]
    Recipient(#[from] BadRecipient),
    #[error(transparent)]
    Address(Refusal),
    #[error("its URL or the mail server's password can't be read: {0}")]
    Credentials(#[from] ObjectError),
    #[error("{NO_MAIL_SERVER}")]
    NoMailServer,
}

impl Courier {
    pub(crate) fn new(secrets: Arc<Secrets>, identity: &Identity) -> Self {
        Self { secrets, hostname: identity.hostname.clone(), cluster: identity.cluster.clone() }
    }

    pub(crate) fn origin<'a>(&'a self, receiver: &'a Key) -> Origin<'a> {
        Origin { cluster: self.cluster.as_deref(), receiver }
    }

    /// A heartbeat gets its request in place of the message.
    pub(crate) async fn send(
        &self,
        receiver: &Object,
        message: &Message,
    ) -> Result<(), Undelivered> {
        let spec = receiver.receiver().unwrap_or_default();
        match spec.channel {
            Channel::Webhook => self.post(receiver, message).await,
            Channel::Mail => self.mail(&spec.to, message).await,
            Channel::Heartbeat => self.beat(receiver).await,
        }
    }

    pub(crate) async fn beat(&self, receiver: &Object) -> Result<(), Undelivered> {
        let (webhook, allowed) = self.webhook(receiver).await?;
        Ok(webhook.get(&allowed).await?)
    }

    async fn post(&self, receiver: &Object, message: &Message) -> Result<(), Undelivered> {
        let (webhook, allowed) = self.webhook(receiver).await?;
        let (mut body, text) = (json!(message), message.chat_text());
        body["text"] = chat_text(&text).into();
        body["content"] = chat_content(&text).into();
        Ok(webhook.post(&allowed, None, &body).await?)
    }

    async fn webhook(&self, receiver: &Object) -> Result<(Webhook, Vec<AllowedHost>), Undelivered> {
        let webhook: Webhook = self.secrets.read_credentials(receiver).await?.parse()?;
        let allowed = match receiver.key.namespace.is_empty() {
            true => vec![webhook.destination.as_allowed()],
            false => {
                let hosts = self.secrets.objects().read(|it| it.table.alert_policy().notify_hosts);
                hosts.iter().flat_map(|it| it.parse()).collect()
            }
        };
        Ok((webhook, allowed))
    }

    async fn mail(&self, to: &[String], message: &Message) -> Result<(), Undelivered> {
        let policy = self.secrets.objects().read(|it| it.table.get(&AlertPolicy::key()).cloned());
        let policy = policy.ok_or(Undelivered::NoMailServer)?;
        let mail = policy.spec::<AlertPolicy>().and_then(|it| it.mail);
        let mail = mail.ok_or(Undelivered::NoMailServer)?;
        let login = match mail.user {
            Some(user) => Some((user, self.secrets.read_credentials(&policy).await?)),
            None => None,
        };
        let server = MailServer {
            destination: Destination::parse(&mail.server)?,
            from: parse_mailbox(&mail.from)?,
            login,
            has_tls_port: mail.ssl,
            own_name: self.hostname.clone(),
        };
        let allowed = [server.destination.as_allowed()];
        // Another attempt would repeat the mail to the other addresses.
        for refusal in server.send(&allowed, to, &message.subject(), message.mail_text()).await? {
            if message.is_test() {
                return Err(Undelivered::Address(refusal));
            }
            warn!("an alert has reached only some addresses: {refusal}");
        }
        Ok(())
    }
}
