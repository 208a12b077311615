//! Runs the hidden command of the agent's own program that does one step of an upgrade.
//!
//! The step is a process, because it may restart the agent, and has to watch the next one. The agent itself knows
//! nothing of how its host runs roles.

use std::io;
use std::process::Stdio;

use meros_api::upgrades::Installation;
use meros_runtime::spawn::spawn;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdin, Command};

/// The name of that command.
pub const VERB: &str = "upgrade-step";

/// The one line of JSON that a step prints. A restart goes on after it.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The step is done or has begun, and this is the host's state.
    Accepted(Installation),
    /// Another command is at work on the host.
    Busy,
    /// Nothing has changed, for this reason.
    Refused(String),
}

/// A step that has started. It isn't ended with the agent.
pub(crate) struct Step(Child);

impl Step {
    pub(crate) fn start(arguments: &[String]) -> io::Result<Self> {
        // The installed program may be of another release by now.
        let mut command = Command::new("/proc/self/exe");
        command.arg(VERB).args(arguments).process_group(0);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map(Self)
    }

    pub(crate) fn input(&mut self) -> Option<&mut ChildStdin> {
        self.0.stdin.as_mut()
    }

    /// Ends its input, and waits for its line.
    pub(crate) async fn reply(mut self) -> io::Result<Reply> {
        self.0.stdin = None;
        let output = self.0.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        // The runtime waits for a dropped child only when another one ends.
        spawn(async move { drop(self.0.wait().await) });
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line).await?;
        Ok(serde_json::from_str(&line)?)
    }
}
