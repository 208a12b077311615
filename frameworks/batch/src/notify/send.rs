//! Sends one notification, and tells the core how it went. The core repeats it if necessary.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::StreamExt;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use meros_batch_core::notices::Undelivered::{self, Permanent, Temporary};
use meros_batch_core::notices::{Notice, Recipient};
use meros_batch_core::{Input, Job};
use meros_runtime::client::outside;
use meros_runtime::inbox::Inbox;
use meros_runtime::tls::public::{Trust, client_config};
use serde_json::Value;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tracing::warn;

use super::message::Message;
use super::smtp::{self, Encryption};
use crate::notify_flags::NotifyFlags;

/// From name resolution to the last answer.
const TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_MAX: usize = 64;
/// The reply of a mail server that takes nothing without TLS (RFC 3207).
const STARTTLS_FIRST: u16 = 530;

static TLS: LazyLock<rustls::ClientConfig> = LazyLock::new(client_config);
static TRUST: LazyLock<Trust> = LazyLock::new(|| Trust::of_host(Vec::new()));

pub(crate) struct Notifier {
    pub(crate) flags: NotifyFlags,
    pub(crate) hostname: String,
    pub(crate) inbox: Inbox<Input>,
}

impl Notifier {
    /// The core's outbox limits the length of `queue`.
    pub(crate) async fn serve(self, queue: UnboundedReceiver<(Box<Notice>, Option<Box<Job>>)>) {
        UnboundedReceiverStream::new(queue)
            .for_each_concurrent(CONCURRENT_MAX, |(notice, job)| self.deliver(notice, job))
            .await;
    }

    async fn deliver(&self, notice: Box<Notice>, job: Option<Box<Job>>) {
        let result = tokio::time::timeout(TIMEOUT, self.send(&notice, job.as_deref())).await;
        let result =
            result.unwrap_or_else(|_| Err(Temporary(format!("no answer within {TIMEOUT:?}"))));
        if let Err(why) = &result {
            warn!(job = notice.job, why = why.to_string(), "a notification was not delivered");
        }
        // If the term is over, the next leader sends it again.
        let _ = self.inbox.send(Input::Notified(notice.id, result)).await;
    }

    async fn send(&self, notice: &Notice, job: Option<&Job>) -> Result<(), Undelivered> {
        let message = Message::of(notice, self.flags.cluster_name.as_deref());
        let url = match &notice.to {
            Recipient::Mail(address) => return self.mail(address, message).await,
            Recipient::Webhook(url) => url,
            other => {
                self.flags
                    .chronos_hooks()
                    .find(|hook| hook.0 == *other)
                    .ok_or(Permanent("its flag was removed".into()))?
                    .2
            }
        };
        let credentials = self
            .flags
            .http_notification_credentials
            .as_deref()
            .filter(|_| notice.to == Recipient::ChronosHttp);
        self.post(url, credentials, message.to_json(notice, job)).await
    }

    /// Errors name only the host: the rest of a webhook's URL is often its secret.
    async fn post(
        &self,
        url: &str,
        credentials: Option<&str>,
        body: Value,
    ) -> Result<(), Undelivered> {
        let (url, to) = self.flags.webhook(url).map_err(Permanent)?;
        let addresses = to.resolve(&self.flags.notify_hosts).await?;
        let failed = |error: reqwest::Error| Temporary(describe(&to.host, &error.without_url()));
        let client = outside::builder(TLS.clone())
            .user_agent(meros_proto::versions::SERVER_HEADER)
            .resolve_to_addrs(&to.host, &addresses)
            .no_proxy()
            .build()
            .map_err(failed)?;
        let mut request =
            client.post(url).header("content-type", "application/json").body(body.to_string());
        if let Some((user, password)) =
            credentials.map(|text| text.split_once(':').unwrap_or((text, "")))
        {
            request = request.basic_auth(user, Some(password));
        }
        let status = request.send().await.map_err(failed)?.status();
        let why = format!("{} answered {status}", to.host);
        match status.as_u16() {
            200..300 => Ok(()),
            408 | 429 | 500.. => Err(Temporary(why)),
            _ => Err(Permanent(why)),
        }
    }

    async fn mail(&self, address: &str, message: Message) -> Result<(), Undelivered> {
        let Some((server, from)) =
            self.flags.mail_server.as_ref().zip(self.flags.mail_from.clone())
        else {
            return Err(Permanent("there is no --mail-server".into()));
        };
        let to =
            self.flags.mailbox(address).map_err(|why| Permanent(format!("a recipient {why}")))?;
        let mail = lettre::Message::builder()
            .from(from)
            .to(to)
            .subject(message.subject)
            .message_id(None)
            .header(ContentType::TEXT_PLAIN)
            .body(message.text)
            .map_err(|error| Permanent(error.to_string()))?;
        let addresses = server.resolve(&self.flags.notify_hosts).await?;
        let needs_tls = self.flags.mail_user.is_some();
        let mut result = self.submit(&server.host, &addresses, &mail, needs_tls).await;
        // Not at once, because many relays that don't demand it have no valid certificate.
        let status = result.as_ref().err().and_then(smtp::Failure::status);
        if status == Some(STARTTLS_FIRST) && !needs_tls && !self.flags.mail_ssl {
            result = self.submit(&server.host, &addresses, &mail, true).await;
        }
        result.map_err(|error| {
            let why = describe(&server.host, error.cause());
            if error.is_permanent() { Permanent(why) } else { Temporary(why) }
        })
    }

    async fn submit(
        &self,
        host: &str,
        addresses: &[SocketAddr],
        mail: &lettre::Message,
        needs_tls: bool,
    ) -> Result<(), smtp::Failure> {
        let NotifyFlags { mail_ssl, mail_user, mail_password, .. } = &self.flags;
        let encryption = match (mail_ssl, needs_tls) {
            (true, _) => Encryption::FromTheStart,
            (false, true) => Encryption::StartTls,
            (false, false) => Encryption::Never,
        };
        let mut connection =
            smtp::connect((host, addresses), &self.hostname, encryption, || &TRUST).await?;
        if let Some((user, password)) = mail_user.clone().zip(mail_password.clone()) {
            connection.auth(DEFAULT_MECHANISMS, &Credentials::new(user, password)).await?;
        }
        connection.send(mail.envelope(), &mail.formatted()).await?;
        // The mail is accepted, whatever happens now.
        let _ = connection.quit().await;
        Ok(())
    }
}

/// The innermost cause, shortened because it may come from the other side.
fn describe(host: &str, error: &dyn Error) -> String {
    error.source().map_or_else(
        || format!("{host}: {:.300}", error.to_string()),
        |cause| describe(host, cause),
    )
}
