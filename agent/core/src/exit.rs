//! How a command ended, and Mesos's message for it.

use std::fmt;

use meros_proto::phrase::{EXITED, SIGNALLED};

/// How a container's first process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// It returned this status.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
    /// It ended, and its status is lost.
    Unknown,
}

impl Exit {
    /// Whether the command did what it was asked to: status 0.
    pub fn is_success(self) -> bool {
        self == Self::Code(0)
    }
}

impl fmt::Display for Exit {
    /// As in the message of a status: `Command exited with status 1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "Command {EXITED}{code}"),
            Self::Signal(signal) => match meros_proto::signals::text(*signal) {
                Some(text) => write!(f, "Command {SIGNALLED}{text}"),
                None => write!(f, "Command {SIGNALLED}Unknown signal {signal}"),
            },
            Self::Unknown => f.write_str("Command ended, and its exit status is not known"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_reads_as_mesos_writes_it() {
        for (exit, text) in [
            (Exit::Code(0), "Command exited with status 0"),
            (Exit::Code(127), "Command exited with status 127"),
            (Exit::Signal(15), "Command terminated with signal Terminated"),
            (Exit::Signal(11), "Command terminated with signal Segmentation fault"),
            (Exit::Signal(40), "Command terminated with signal Unknown signal 40"),
        ] {
            assert_eq!(exit.to_string(), text);
        }
    }
}
