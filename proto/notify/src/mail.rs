//! Hands a mail to an SMTP server.

use std::net::SocketAddr;
use std::sync::LazyLock;

use lettre::address::Envelope;
pub use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use meros_runtime::tls::public::Trust;

use crate::error::{BadRecipient, SendError, in_time, is_short_line};
use crate::hosts::{AllowedHost, Destination};
use crate::smtp::{self, Encryption};

/// The reply of a mail server that takes nothing without TLS (RFC 3207).
const STARTTLS_FIRST: u16 = 530;

static TRUST: LazyLock<Trust> = LazyLock::new(|| Trust::of_host(Vec::new()));

/// It has no `Debug`, so that its password gets into no log.
pub struct MailServer {
    pub destination: Destination,
    pub from: Mailbox,
    /// A user and the password. They are sent only over TLS.
    pub login: Option<(String, String)>,
    /// Whether connections begin with TLS, as on port 465.
    pub has_tls_port: bool,
    /// The name with which this host greets it.
    pub own_name: String,
}

/// The server takes no mail for one of several addresses.
#[derive(Debug, thiserror::Error)]
#[error("{address} gets nothing: {why}")]
pub struct Refusal {
    address: String,
    why: SendError,
}

pub fn parse_mailbox(address: &str) -> Result<Mailbox, BadRecipient> {
    is_short_line(address).then(|| address.parse().ok()).flatten().ok_or(BadRecipient::Mailbox)
}

impl MailServer {
    /// Sends one mail of plain text to all of `to`. Returns the refusals if it has reached only some.
    pub async fn send(
        &self,
        allowed: &[AllowedHost],
        to: &[String],
        subject: &str,
        text: String,
    ) -> Result<Vec<Refusal>, SendError> {
        let mut mail = lettre::Message::builder().from(self.from.clone());
        for address in to {
            mail = mail.to(parse_mailbox(address)?);
        }
        let mail = mail
            .subject(subject.replace(char::is_control, " "))
            .message_id(None)
            .header(ContentType::TEXT_PLAIN)
            .body(text)
            .map_err(|error| SendError::permanent(&self.destination.host, &error))?;
        let (envelope, content) = (mail.envelope(), mail.formatted());
        let error = match in_time(self.deliver(allowed, (envelope, &content))).await {
            Err(error) if error.is_permanent() && to.len() > 1 => error,
            delivered => return delivered.map(|()| Vec::new()),
        };
        // One mailbox that was deleted ends the whole dialogue, and must not silence the others.
        let mut refusals = Vec::new();
        for address in envelope.to() {
            let single = Envelope::new(envelope.from().cloned(), vec![address.clone()]);
            let single = single.expect("it has a recipient");
            match in_time(self.deliver(allowed, (&single, &content))).await {
                Err(why) if why.is_permanent() => {
                    refusals.push(Refusal { address: address.to_string(), why });
                }
                delivered => delivered?,
            }
        }
        if refusals.len() == envelope.to().len() { Err(error) } else { Ok(refusals) }
    }

    async fn deliver(
        &self,
        allowed: &[AllowedHost],
        mail: (&Envelope, &[u8]),
    ) -> Result<(), SendError> {
        let addresses = self.destination.resolve(allowed).await?;
        let encryption = match self.login {
            _ if self.has_tls_port => Encryption::FromTheStart,
            Some(_) => Encryption::StartTls,
            None => Encryption::Never,
        };
        let mut result = self.submit(&addresses, mail, encryption).await;
        // Not at once, because many relays that don't demand it have no valid certificate.
        let status = result.as_ref().err().and_then(smtp::Failure::status);
        if status == Some(STARTTLS_FIRST) && encryption == Encryption::Never {
            result = self.submit(&addresses, mail, Encryption::StartTls).await;
        }
        result.map_err(|error| match error.is_permanent() {
            true => SendError::permanent(&self.destination.host, error.cause()),
            false => SendError::temporary(&self.destination.host, error.cause()),
        })
    }

    async fn submit(
        &self,
        addresses: &[SocketAddr],
        (envelope, content): (&Envelope, &[u8]),
        encryption: Encryption,
    ) -> Result<(), smtp::Failure> {
        let server = (&*self.destination.host, addresses);
        let mut connection = smtp::connect(server, &self.own_name, encryption, || &TRUST).await?;
        if let Some((user, password)) = self.login.clone() {
            connection.auth(DEFAULT_MECHANISMS, &Credentials::new(user, password)).await?;
        }
        connection.send(envelope, content).await?;
        // The mail is accepted, whatever happens now.
        let _ = connection.quit().await;
        Ok(())
    }
}
