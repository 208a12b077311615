//! The protocol between agent and launcher, and its encoding.
//!
//! A frame is a little-endian `u32` length, then so many bytes: a tag and the fields of the message
//! in order. Numbers are little-endian, byte strings and lists carry a `u32` count. A reader ignores
//! what follows the fields it knows, so a later version may append fields; a tag it doesn't know is
//! an error, so a new message needs a new protocol version. Both ends begin with [`Hello`].
//!
//! After the greeting the launcher lists its tasks, so that an agent that reconnects learns all it
//! missed. Each notice describes a state, not a change: receiving one twice does no harm, and one
//! that an ending agent did not receive is in the next agent's list.
//!
//! Pure: bytes in, values out ([`bytes`]). Paths and variables are bytes, as in the kernel.
//!
//! | version | what it brought |
//! | --- | --- |
//! | 1 | start, kill, end |
//! | 2 | the list after the greeting; ends kept until they are forgotten; upgrade |
//! | 3 | freeze, thaw |

mod bytes;
#[cfg(test)]
pub(crate) mod samples;

use meros_proto::versions;

use super::setup::{Setup, SetupStep};

/// The lowest version of this protocol that this build supports. Version 1 has no list: an agent
/// could not know what such a launcher runs.
pub const PROTOCOL_MIN: u32 = 2;
/// The highest.
pub const PROTOCOL_MAX: u32 = 3;

/// The first message of each end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The lowest version of this protocol that the sender supports.
    pub protocol_min: u32,
    /// The highest.
    pub protocol_max: u32,
    /// The sender's own version, for logs.
    pub version: String,
    /// One bit each: see [`Hello::ENDING`].
    pub features: u64,
    /// The sender's process.
    pub pid: u32,
    /// The agent that this launcher belongs to. Empty in version 1, as the two below.
    pub instance: String,
    /// Which executable the launcher runs: see [`build`](super::build). Empty from an agent.
    pub build: String,
    /// The format in which the launcher passes its state to the program that replaces it.
    pub state_format: u32,
}

/// Messages to the launcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Opens the stream.
    Hello(Hello),
    /// Start a task.
    Start(Box<Start>),
    /// End a task: SIGTERM to its tree, SIGKILL after the grace. A later order may shorten it.
    Kill {
        /// Which task.
        container: String,
        /// Milliseconds; 0 is SIGKILL at once.
        grace_ms: u64,
        /// For the main process alone, in place of SIGTERM. Appended within version 2.
        signal: Option<i32>,
    },
    /// End every task, then the launcher itself.
    End {
        /// Milliseconds between SIGTERM and SIGKILL.
        grace_ms: u64,
    },
    /// The agent has recorded the end of a task: it need not be listed any more.
    Forget {
        /// Which task.
        container: String,
    },
    /// How long to keep tasks without an agent.
    Keep {
        /// Milliseconds.
        recovery_timeout_ms: u64,
    },
    /// Replace the launcher's program. Answered by a new [`Notice::Hello`] or
    /// [`Notice::NotUpgraded`].
    Upgrade {
        /// The executable.
        program: Vec<u8>,
        /// The arguments that make it a launcher; the launcher's own follow.
        args: Vec<Vec<u8>>,
    },
    /// Stop all processes of a cgroup for a limited time. It has no answer: the cgroup's files tell its state.
    Freeze {
        /// The cgroup's directory.
        group: Vec<u8>,
        /// Milliseconds until the launcher thaws it by itself.
        limit_ms: u64,
    },
    /// Let the processes of a frozen cgroup go on.
    Thaw {
        /// The cgroup's directory.
        group: Vec<u8>,
    },
}

/// All that the launcher needs to start one task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Start {
    /// Names the task in every later message.
    pub container: String,
    /// The program to execute: a path, or a name that is searched for in the `PATH` of `env`.
    pub program: Vec<u8>,
    /// Its arguments, including the program's name.
    pub argv: Vec<Vec<u8>>,
    /// Its environment, `NAME=value` each.
    pub env: Vec<Vec<u8>>,
    /// Working directory; output is appended to `stdout` and `stderr` in it.
    pub sandbox: Vec<u8>,
    /// The user to run as; the launcher's own user if not given.
    pub user: Option<Credentials>,
    /// The cgroups to create and to join. The first contains all processes of the task.
    pub groups: Vec<Group>,
    /// Files to read once the last process ended, before the cgroups are removed: see
    /// [`Notice::Exited`].
    pub reports: Vec<Vec<u8>>,
    /// The directory of a v1 memory cgroup: when it runs out of memory, the whole task is killed.
    pub oom_watch: Option<Vec<u8>>,
    /// How long the start may take, in milliseconds.
    pub deadline_ms: u64,
    /// `NAME=value` that only the `env` of this task has, by which its orphans are recognised.
    pub marker: Vec<u8>,
    /// Appended within version 2. A launcher that can't read it fails the start.
    /// With a setup, `user` only owns the output: the steps switch to it.
    pub setup: Option<Box<Setup>>,
}

impl Start {
    /// Whether it runs in the cgroups of another task, which keeps the processes that it leaves.
    pub(crate) fn is_guest(&self) -> bool {
        let mut steps = self.setup.iter().flat_map(|setup| &setup.steps);
        steps.any(|step| matches!(step, SetupStep::JoinCgroup(_)))
    }
}

/// The user and groups that a task runs as.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
    /// Supplementary groups.
    pub groups: Vec<u32>,
}

/// A cgroup to create for one task, and to remove after it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// Its directory.
    pub dir: Vec<u8>,
    /// What to write before the task joins: file name in the directory, contents.
    pub settings: Vec<(Vec<u8>, Vec<u8>)>,
}

/// What the launcher reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// Answers the agent's greeting. Once more after an upgrade.
    Hello(Hello),
    /// In the list: the start was ordered, and its result is not known yet.
    Starting {
        /// Which task.
        container: String,
    },
    /// The list that follows the greeting is complete.
    Listed,
    /// The program was executed. Its end is not reported yet.
    Started {
        /// Which task.
        container: String,
        /// Its main process.
        pid: i32,
        /// Distinguishes the process from others that had or will have its number: see
        /// [`pidfd::identity`](super::pidfd::identity).
        identity: u64,
    },
    /// The program was not executed, and nothing of the task is left.
    StartFailed {
        /// Which task.
        container: String,
        /// What failed, such as `exec /nope`.
        step: String,
        /// The `errno`.
        errno: i32,
    },
    /// All processes of the task have ended, and its cgroups are removed.
    Exited {
        /// Which task.
        container: String,
        /// How the main process ended.
        end: End,
        /// Its memory cgroup reported that it was out of memory: see [`Start::oom_watch`].
        oom: bool,
        /// The contents of the files in [`Start::reports`], empty where unreadable.
        reports: Vec<Vec<u8>>,
    },
    /// After [`Order::End`]: no task is left, the launcher exits.
    Ended,
    /// The launcher continues with its current program.
    NotUpgraded {
        /// A readable message.
        reason: String,
    },
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// It exited with this status.
    Exit(u8),
    /// This signal killed it.
    Signal(u8),
}

impl Hello {
    /// The launcher is ending its tasks, and starts none: it sends notices, but takes no orders.
    pub(crate) const ENDING: u64 = 1;

    pub fn is_ending(&self) -> bool {
        self.features & Self::ENDING != 0
    }

    /// Whether the sender knows [`Order::Freeze`] and [`Order::Thaw`].
    pub fn can_freeze(&self) -> bool {
        self.protocol_max >= 3
    }

    /// This process's greeting.
    pub fn ours(instance: &str) -> Self {
        Self {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            version: versions::MEROS_VERSION.to_owned(),
            features: 0,
            pid: std::process::id(),
            instance: instance.to_owned(),
            build: String::new(),
            state_format: 0,
        }
    }

    /// The protocol version to use: the highest that both ends support.
    pub fn agreed(&self) -> Option<u32> {
        let low = PROTOCOL_MIN.max(self.protocol_min);
        let high = PROTOCOL_MAX.min(self.protocol_max);
        (low <= high).then_some(high)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_ends_speak_the_greatest_version_that_both_know() {
        let peer = |protocol_min, protocol_max| {
            Hello { protocol_min, protocol_max, ..Hello::ours("a") }.agreed()
        };
        assert_eq!(peer(PROTOCOL_MIN, PROTOCOL_MAX), Some(PROTOCOL_MAX));
        assert_eq!(peer(0, 99), Some(PROTOCOL_MAX));
        assert_eq!(peer(0, PROTOCOL_MIN - 1), None);
        assert_eq!(peer(PROTOCOL_MAX + 1, 99), None);
        assert_eq!(peer(3, 1), None);
    }
}
