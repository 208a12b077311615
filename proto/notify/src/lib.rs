//! Sends webhooks and mail, for the batch framework's notifications and the masters' alerts.
//!
//! Users choose the URLs, so every connection goes to an address that is among the [`AllowedHost`]s, and nothing of a
//! response but its status is read. Errors name only the host: the rest of a URL is often its secret.
//!
//! Start at [`Webhook`] and [`MailServer`]. Each makes one attempt of limited length, and callers repeat it.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod error;
mod hosts;

mod mail;
mod smtp;
mod webhook;

pub use error::{BadRecipient, SendError};
pub use hosts::{AllowedHost, Destination};
pub use mail::{MailServer, Mailbox, Refusal, parse_mailbox};
pub use webhook::{Webhook, chat_content, chat_text};
