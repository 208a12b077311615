//! Why a recipient is refused, or a message doesn't arrive.

use std::error::Error;
use std::time::Duration;

/// From name resolution to the last answer.
const TIMEOUT: Duration = Duration::from_secs(10);
const RECIPIENT_BYTES_MAX: usize = 2_048;

/// What is wrong with a URL, a host or a mail address. It follows the name of a field or flag.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadRecipient {
    #[error("must be a URL of up to 2,048 bytes, such as https://example.com/hook")]
    Url,
    #[error("must begin with http:// or https://")]
    Scheme,
    #[error("must be a mail address, such as ops@example.com")]
    Mailbox,
    #[error("no mail is sent without --mail-server")]
    NoMailServer,
    #[error("write HOST:PORT, such as mail.example.com:25")]
    Server,
    #[error("write a name or an address, with or without a port, or a network such as 10.0.0.0/8")]
    AllowedHost,
    #[error("{host}:{port} is not in --notify-hosts")]
    NotAllowed { host: String, port: u16 },
    #[error("no address of {0} is in --notify-hosts")]
    NoAllowedAddress(String),
}

/// Why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Recipient(#[from] BadRecipient),
    #[error("no answer within {TIMEOUT:?}")]
    Timeout,
    #[error("{host} answered {status}")]
    Status { host: String, status: reqwest::StatusCode },
    /// Name resolution, the connection or the dialogue with a mail server has failed.
    #[error("{host}: {cause}")]
    Exchange { host: String, cause: String, is_permanent: bool },
}

impl SendError {
    /// Whether the same message would fail again.
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::Recipient(_) => true,
            Self::Timeout => false,
            Self::Status { status, .. } => !matches!(status.as_u16(), 408 | 429 | 500..),
            Self::Exchange { is_permanent, .. } => *is_permanent,
        }
    }

    pub(crate) fn temporary(host: &str, error: &dyn Error) -> Self {
        Self::Exchange { host: host.to_owned(), cause: describe(error), is_permanent: false }
    }

    pub(crate) fn permanent(host: &str, error: &dyn Error) -> Self {
        Self::Exchange { host: host.to_owned(), cause: describe(error), is_permanent: true }
    }
}

pub(crate) async fn in_time(
    attempt: impl Future<Output = Result<(), SendError>>,
) -> Result<(), SendError> {
    tokio::time::timeout(TIMEOUT, attempt).await.unwrap_or(Err(SendError::Timeout))
}

pub(crate) fn is_short_line(text: &str) -> bool {
    text.len() <= RECIPIENT_BYTES_MAX && !text.contains(char::is_control)
}

/// The innermost cause, shortened because it may come from the other side.
fn describe(error: &dyn Error) -> String {
    error.source().map_or_else(|| format!("{:.300}", error.to_string()), describe)
}
