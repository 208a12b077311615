//! The log file of a master or an agent, which is all that a master shows of its files.

use std::rc::Rc;
use std::time::Duration;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::raw;
use meros_sdk::http::Method;

use super::sandbox_file::SandboxFile;

/// After a wait that brought nothing. Mesos doesn't wait at all.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[group(id = "server-log")]
pub struct Flags {
    /// Print only the last N lines
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<u64>,
    /// Keep printing new lines
    #[arg(short, long)]
    follow: bool,
}

/// `path` is the log's name in the server's `/files`.
pub async fn print(server: Api, path: &str, flags: Flags) -> Result<(), Failure> {
    let file = SandboxFile { agent: Rc::new(server), path: path.to_owned() };
    let first = file.read(0, Some(0)).await?;
    if first.is_missing {
        return Err(Failure::new("the server has no log file")
            .hint("it writes one with --log-dir; under systemd, `journalctl` has its log"));
    }
    let mut offset = match flags.tail {
        Some(lines) => {
            file.after_line_ends(first.size, &mut lines.saturating_add(1)).await?.unwrap_or(0)
        }
        None => 0,
    };
    let mut has_waited = false;
    loop {
        let piece = file.read(offset, None).await?;
        raw::print(&piece.data)?;
        // A shorter file has been rotated.
        offset = if piece.size < offset { 0 } else { offset + piece.data.len() as u64 };
        if !flags.follow && (piece.data.is_empty() || offset >= first.size) {
            return Ok(());
        }
        if piece.data.is_empty() {
            if has_waited {
                tokio::time::sleep(PAUSE).await;
            }
            // It answers when the file has another size. A failure shows in the next read.
            let wait = format!("/files/read?path={path}&offset={offset}&length=0&follow=true");
            _ = file.agent.bytes(Method::GET, &wait).await;
        }
        has_waited = piece.data.is_empty();
    }
}
