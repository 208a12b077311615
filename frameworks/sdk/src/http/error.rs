//! Errors of requests. Each message is one line.

use std::error::Error;
use std::io;
use std::time::Duration;

use meros_proto::phrase::UNTRUSTED;

/// Why there is no complete response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The URL, a header or the method is invalid.
    #[error("{url:?} can't be requested: {why}")]
    Request {
        /// The URL.
        url: String,
        /// The reason.
        why: String,
    },
    /// Connecting failed, so nothing was sent.
    #[error("connect to {authority}: {why}")]
    Connect {
        /// `HOST:PORT`.
        authority: String,
        /// The reason.
        why: String,
    },
    /// The connection broke, or the response isn't valid HTTP. The request may have arrived.
    #[error("connection to {authority} broke: {why}")]
    Broken {
        /// `HOST:PORT`.
        authority: String,
        /// The reason.
        why: String,
    },
    /// The response was not complete in time. The request may have arrived.
    #[error("no answer from {authority} within {within:?}")]
    TimedOut {
        /// `HOST:PORT`.
        authority: String,
        /// The timeout.
        within: Duration,
    },
    /// The response's body is too large.
    #[error("the answer of {authority} is larger than {limit} bytes")]
    TooLarge {
        /// `HOST:PORT`.
        authority: String,
        /// The limit in bytes.
        limit: usize,
    },
}

impl HttpError {
    /// Whether nothing was sent, so that even a request that isn't idempotent can be repeated.
    pub fn is_unsent(&self) -> bool {
        matches!(self, Self::Request { .. } | Self::Connect { .. })
    }

    /// Whether the server's certificate was refused.
    pub fn is_untrusted(&self) -> bool {
        // Released programs match all variants and fields, so the cause can only be in the text.
        matches!(self, Self::Connect { why, .. } | Self::Broken { why, .. } if UNTRUSTED.is_in(why))
    }
}

/// The innermost cause, without the operating system's error number.
pub(super) fn cause(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    let text = match innermost.downcast_ref::<io::Error>() {
        Some(error) if error.kind() == io::ErrorKind::TimedOut => "timed out".to_owned(),
        _ => innermost.to_string(),
    };
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut characters = text.chars();
    match characters.next() {
        Some(first) => first.to_lowercase().chain(characters).collect(),
        None => "for a reason that isn't told".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cause_tells_that_a_server_is_untrusted() {
        let failed = |error: &(dyn Error + 'static)| HttpError::Connect {
            authority: "certificates.test:443".to_owned(),
            why: cause(error),
        };
        assert!(
            failed(&rustls::Error::from(rustls::CertificateError::UnknownIssuer)).is_untrusted()
        );
        assert!(!failed(&io::Error::from(io::ErrorKind::ConnectionRefused)).is_untrusted());
    }

    #[test]
    fn a_cause_is_one_line_without_numbers() {
        let refused = io::Error::from_raw_os_error(111);
        assert_eq!(cause(&refused), "connection refused");
        let wrapped = io::Error::other(io::Error::from(io::ErrorKind::TimedOut));
        assert_eq!(cause(&wrapped), "timed out");
    }
}
