//! Texts that serve as codes, in formats that have no field for one.
//!
//! Those are the formats of Mesos and Marathon, and the messages and types of released versions. Their programs
//! send nothing else and compare the same words, so a phrase is part of its format and never changes. Anything new
//! gets a field or an [`ErrorCode`](crate::error_code::ErrorCode) instead.

use std::fmt;

/// A part of a message. It is displayed as we write it, and also recognized in the wordings of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Phrase(&'static [&'static str]);

/// Begins the status of a task that its agent couldn't start. Marathon's `lastTaskFailure` has no reason.
pub const NOT_LAUNCHED: Phrase = Phrase(&["Failed to launch container"]);
/// Comes before the exit code in a task's status. See [`exit_code`].
pub const EXITED: Phrase = Phrase(&["exited with status "]);
/// Comes before the signal in a task's status, as `strsignal` describes it.
pub const SIGNALLED: Phrase = Phrase(&["terminated with signal "]);
/// Comes before the reason in the status of a task that can't start until a secret or config is created.
pub const MISSING_SECRET: Phrase = Phrase(&["Missing secret: "]);

/// An ERROR event: another scheduler has subscribed as this framework.
pub const FAILED_OVER: Phrase = Phrase(&["Framework failed over"]);
/// An ERROR event: the framework's id must not be used again.
pub const FRAMEWORK_REMOVED: Phrase = Phrase(&["has been removed", "was removed", "torn down"]);
/// An ERROR event: the scheduler didn't keep up with its events, and may subscribe again.
pub const READ_TOO_SLOWLY: Phrase = Phrase(&[
    "too slowly",
    "too slow",
    "slow reader",
    "queue is full",
    "queue full",
    "too many events",
]);
/// The refusal of a scheduler's call: the master doesn't know the framework.
pub const FRAMEWORK_NOT_FOUND: Phrase = Phrase(&["Framework cannot be found"]);
/// The refusal of a scheduler's call that names no stream, or one that was replaced.
pub const STREAM_ID: Phrase = Phrase(&["stream ID", "Stream-Id"]);

/// The heading of Marathon's list of faulty fields.
pub const NOT_VALID: Phrase = Phrase(&["Object is not valid"]);
/// The same, for fields of a wrong type or form.
pub const NOT_READABLE: Phrase = Phrase(&["Invalid JSON"]);
/// The refusal of an app, pod or group by Marathon: another one has its id.
pub const ID_TAKEN: Phrase =
    Phrase(&["already exists.", "may not have the same identifier", "may not share the same id"]);

/// An error of the SDK, whose variants have only a text: the masters have refused the credential.
pub const UNAUTHENTICATED: Phrase =
    Phrase(&["say who you are", "wrong credentials", "answered 401"]);
/// The same: the client has refused the server's certificate.
pub const UNTRUSTED: Phrase = Phrase(&["certificate"]);

/// What masters answer to the certificate of an agent that was removed.
pub const CERTIFICATE_REVOKED: Phrase = Phrase(&[
    "its certificate was revoked when the agent was removed: start it with --join and a token, as \
     `meros master tokens` prints it",
]);
/// Begins the leader's answer to another master that asks what is left of a namespace.
pub const RESERVATION: Phrase = Phrase(&["a reservation"]);

impl Phrase {
    /// Whether the message has it anywhere.
    pub fn is_in(self, message: &str) -> bool {
        self.after(message).is_some()
    }

    /// Whether the message has it at its beginning, where no text of a user can be.
    pub fn begins(self, message: &str) -> bool {
        self.0.iter().any(|wording| message.starts_with(wording))
    }

    /// The rest of a message that has this phrase.
    pub fn after(self, message: &str) -> Option<&str> {
        self.0.iter().find_map(|wording| Some(message.split_once(wording)?.1))
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0[0])
    }
}

/// The exit code in the message of a task's status. Mesos reports it nowhere else.
pub fn exit_code(message: &str) -> Option<i32> {
    EXITED.after(message)?.split(|it: char| !it.is_ascii_digit() && it != '-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_mesos_are_recognized() {
        for (phrase, message) in [
            (FAILED_OVER, "Framework failed over"),
            (FRAMEWORK_REMOVED, "Framework has been removed"),
            (STREAM_ID, "All non-subscribe calls should include the 'Mesos-Stream-Id' header"),
            (STREAM_ID, "The stream ID 'x' included in this request didn't match"),
        ] {
            assert!(phrase.is_in(message), "{message}");
            assert!(!FRAMEWORK_NOT_FOUND.is_in(message), "{message}");
        }
        assert!(NOT_LAUNCHED.begins("Failed to launch container: no such image"));
        assert!(!NOT_LAUNCHED.begins("The check printed: Failed to launch container"));
        assert_eq!(SIGNALLED.after("Command terminated with signal Killed"), Some("Killed"));
    }

    #[test]
    fn an_exit_code_is_read_with_or_without_a_cause() {
        for (message, code) in [
            ("Command exited with status 3", Some(3)),
            ("Container exited with status 127: not found", Some(127)),
            ("Command terminated with signal Killed", None),
        ] {
            assert_eq!(exit_code(message), code, "{message}");
        }
    }
}
