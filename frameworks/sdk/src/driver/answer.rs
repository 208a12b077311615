//! Interprets the HTTP status of responses to SUBSCRIBE and to other calls (Mesos v1 scheduler
//! API).

use meros_proto::error_code::ErrorCode;
use meros_proto::phrase::{FRAMEWORK_NOT_FOUND, STREAM_ID};
use meros_proto::v1::scheduler::call::Type;

/// How to react to a response to SUBSCRIBE that isn't an event stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ToSubscribe {
    /// Another master leads: follow the redirect.
    Redirected,
    /// There is no leader, or the server isn't a master: try again later.
    Later,
    /// The leader rejects this framework permanently.
    Never,
}

impl ToSubscribe {
    pub fn of(status: u16) -> Self {
        match status {
            307 | 302 => Self::Redirected,
            400 | 401 | 403 | 406 | 409 | 415 | 501 => Self::Never,
            _ => Self::Later,
        }
    }
}

/// Whether a master has refused a request because it came without TLS. The released `Input::Answered` has no headers.
pub(super) fn asks_for_tls(status: u16, body: &str) -> bool {
    ErrorCode::of(status, None, body) == Some(ErrorCode::TlsRequired)
}

/// How to react to the response to another call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ToCall {
    /// The master accepted the call.
    Taken,
    /// The master is busy or recovering and did nothing: repeat the call soon.
    Busy,
    /// The master doesn't consider the framework subscribed any more: subscribe again.
    Unsubscribed,
    /// The master rejected this call only.
    Refused,
}

impl ToCall {
    pub fn of(status: u16, message: &str) -> Self {
        match status {
            200..300 => Self::Taken,
            429 | 503 => Self::Busy,
            302 | 307 | 403 => Self::Unsubscribed,
            400 if STREAM_ID.is_in(message) || FRAMEWORK_NOT_FOUND.is_in(message) => {
                Self::Unsubscribed
            }
            _ => Self::Refused,
        }
    }
}

/// Whether a call may be repeated if it isn't known whether the first attempt arrived.
///
/// A repeated ACCEPT would report the first one's tasks as lost, because its offers were used
/// already.
pub fn may_repeat(call: Type) -> bool {
    !matches!(call, Type::Accept | Type::Message | Type::UpdateFramework | Type::Unknown)
}

/// Whether a call uses the queue for acknowledgements, which launches can't fill. No other call
/// may: a KILL that overtook its ACCEPT would find no task.
pub fn is_acknowledgement(call: Type) -> bool {
    matches!(call, Type::Acknowledge | Type::AcknowledgeOperationStatus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_permanent_rejections_by_the_leader_end_the_search() {
        for (status, meaning) in [
            (307, ToSubscribe::Redirected),
            (503, ToSubscribe::Later),
            (500, ToSubscribe::Later),
            (404, ToSubscribe::Later),
            (405, ToSubscribe::Later),
            (400, ToSubscribe::Never),
            (401, ToSubscribe::Never),
            (403, ToSubscribe::Never),
            (406, ToSubscribe::Never),
            (415, ToSubscribe::Never),
        ] {
            assert_eq!(ToSubscribe::of(status), meaning, "{status}");
        }
    }

    #[test]
    fn a_rejected_call_ends_the_subscription_only_if_that_is_unknown() {
        for (status, message, meaning) in [
            (202, "", ToCall::Taken),
            (200, "", ToCall::Taken),
            (503, "Master has not finished recovery", ToCall::Busy),
            (307, "", ToCall::Unsubscribed),
            (403, "Framework is not subscribed", ToCall::Unsubscribed),
            (400, "Framework cannot be found", ToCall::Unsubscribed),
            (400, "The stream ID 'x' included in this request didn't match", ToCall::Unsubscribed),
            (400, "Failed to validate scheduler::Call: no", ToCall::Refused),
            (501, "", ToCall::Refused),
            (500, "", ToCall::Refused),
        ] {
            assert_eq!(ToCall::of(status, message), meaning, "{status} {message}");
        }
    }

    #[test]
    fn an_accept_is_never_repeated() {
        assert!(!may_repeat(Type::Accept));
        for call in [Type::Kill, Type::Acknowledge, Type::Decline, Type::Reconcile, Type::Teardown]
        {
            assert!(may_repeat(call), "{call:?}");
        }
    }
}
