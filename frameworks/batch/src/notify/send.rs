//! Sends one notification, and tells the core how it went. The core repeats it if necessary.
//!
//! A delivery may take 10 s. Timeouts, failed connections, HTTP 408, 429 and 5xx, and SMTP 4xx are
//! repeated. A host's name is resolved first. An address is used if it is listed, or if the name is
//! listed and the address is neither loopback (except for `localhost`) nor link-local. Redirects
//! and proxies aren't used, and no response body is read.

use futures_util::StreamExt;
use meros_batch_core::notices::Undelivered::{self, Permanent, Temporary};
use meros_batch_core::notices::{Notice, Recipient};
use meros_batch_core::{Input, Job};
use meros_notify::SendError;
use meros_runtime::inbox::Inbox;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tracing::warn;

use super::message::Message;
use crate::notify_flags::NotifyFlags;

const CONCURRENT_MAX: usize = 64;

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
        let result = self.send(&notice, job.as_deref()).await;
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
        let webhook = self.flags.webhook(url).map_err(|why| Permanent(why.to_string()))?;
        let body = message.to_json(notice, job);
        webhook.post(&self.flags.notify_hosts, credentials, &body).await.map_err(undelivered)
    }

    async fn mail(&self, address: &str, message: Message) -> Result<(), Undelivered> {
        let server = self.flags.mail_server(&self.hostname);
        let server = server.ok_or(Permanent("there is no --mail-server".into()))?;
        let (allowed, to) = (&self.flags.notify_hosts, [address.to_owned()]);
        server
            .send(allowed, &to, &message.subject, message.text)
            .await
            .map(drop)
            .map_err(undelivered)
    }
}

fn undelivered(error: SendError) -> Undelivered {
    if error.is_permanent() { Permanent(error.to_string()) } else { Temporary(error.to_string()) }
}
