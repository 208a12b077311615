//! Names for the errors that clients treat specially, and that the status alone doesn't tell apart.
//!
//! A code is in a header, because the bodies of errors are those of Mesos and Marathon.

/// Has the [name](ErrorCode::name) of a response's code.
pub const ERROR_HEADER: &str = "meros-error";

/// Why a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    /// Nothing was done for lack of a leader, so the request can be repeated.
    NoLeader,
    /// The leader hasn't answered. A change may have taken effect.
    LeaderSilent,
    /// The port takes no plain text.
    TlsRequired,
    /// A master's assertion is too old or too new for the role that has got it.
    ClocksDiffer,
    /// The agent authenticates nobody, and so runs no commands for anybody.
    AnonymousExec,
    /// The cluster has a recovery key.
    RecoveryKeyExists,
    /// A new namespace would take over something that has its name.
    WouldTakeOver,
    /// A group, or another namespace's token, has rights in the namespace.
    HasOutsideMembers,
    /// The namespace has no tasks any more, but a reservation.
    HasReservation,
    /// Another job depends on the job.
    HasDependents,
    /// Marathon runs as many deployments as it may.
    TooManyDeployments,
}

impl ErrorCode {
    const ALL: [Self; 11] = [
        Self::NoLeader,
        Self::LeaderSilent,
        Self::TlsRequired,
        Self::ClocksDiffer,
        Self::AnonymousExec,
        Self::RecoveryKeyExists,
        Self::WouldTakeOver,
        Self::HasOutsideMembers,
        Self::HasReservation,
        Self::HasDependents,
        Self::TooManyDeployments,
    ];

    /// As it is in the header.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoLeader => "no-leader",
            Self::LeaderSilent => "leader-silent",
            Self::TlsRequired => "tls-required",
            Self::ClocksDiffer => "clocks-differ",
            Self::AnonymousExec => "anonymous-exec",
            Self::RecoveryKeyExists => "recovery-key-exists",
            Self::WouldTakeOver => "would-take-over",
            Self::HasOutsideMembers => "has-outside-members",
            Self::HasReservation => "has-reservation",
            Self::HasDependents => "has-dependents",
            Self::TooManyDeployments => "too-many-deployments",
        }
    }

    /// That of a response. Without the header, the body decides for the codes that may come without one.
    pub fn of(status: u16, header: Option<&str>, body: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|code| match header {
            Some(name) => code.name() == name,
            None => code.phrases(status).iter().any(|phrase| body.contains(phrase)),
        })
    }

    /// Mesos and Marathon send no header, and neither does the registry of images. The SDK's driver sees none.
    fn phrases(self, status: u16) -> &'static [&'static str] {
        match (self, status) {
            (Self::NoLeader, 500..600) => &[
                "has no contact with the others",
                "No leader elected",
                "doesn't lead the state store",
                "Could not determine the current leader",
                "Connection to leader refused",
            ],
            (Self::LeaderSilent, 500..600) => &["Connection to leader timed out"],
            (Self::TlsRequired, 400) => &["speaks TLS only"],
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_decides_and_the_text_only_without_one() {
        for (status, header, body, code) in [
            (503, Some("no-leader"), "other words", Some(ErrorCode::NoLeader)),
            (503, Some("of-a-later-release"), "No leader elected", None),
            (503, None, "No leader elected", Some(ErrorCode::NoLeader)),
            (404, None, "There is no app 'No leader elected'", None),
        ] {
            assert_eq!(ErrorCode::of(status, header, body), code, "{status} {header:?} {body}");
        }
    }
}
