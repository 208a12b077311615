//! `--watch`: runs a listing verb again whenever its role reports a change.

use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use super::print;
use crate::client::api::Api;
use crate::failure::Failure;

/// For measurements, and for servers that don't report changes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Three missed keep-alive messages.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Read by [`super::run`], for all verbs alike.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Watch {
    /// Print the result again whenever it changes, until Ctrl-C
    #[arg(short, long)]
    pub watch: bool,
}

/// Only a failure of the first run ends it.
pub async fn repeat(
    source: Option<Api>,
    verb: impl AsyncFn() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut shown = print::captured(verb()).await?;
    show(&shown)?;
    let mut changes = None;
    loop {
        if let (None, Some(source)) = (&changes, &source) {
            changes = source.events("/ui/changes").await;
        }
        let is_reported = match changes.as_mut().zip(source.as_ref()) {
            Some((stream, source)) => source.unless_silent(next_change(stream)).await == Some(true),
            None => false,
        };
        if !is_reported {
            changes = None;
            sleep(POLL_INTERVAL).await;
        }
        let began = Instant::now();
        match print::captured(verb()).await {
            Ok(text) if text == shown => {}
            Ok(text) => {
                show(&text)?;
                shown = text;
            }
            Err(failure) => {
                if !std::mem::take(&mut shown).is_empty() {
                    errln!("warning: {failure}");
                }
                changes = None;
                sleep(POLL_INTERVAL).await;
            }
        }
        if is_reported {
            // A long list must not keep the server busy.
            sleep((began.elapsed() * 10).min(PAUSE_MAX)).await;
        }
    }
}

/// Returns false if the stream has ended.
pub async fn next_change(stream: &mut meros_sdk::http::Streaming) -> bool {
    while let Ok(Ok(Some(chunk))) = timeout(SILENCE_MAX, stream.chunk()).await {
        if chunk.contains(&b'{') {
            // The next run also covers the changes that have queued up.
            while let Ok(Ok(Some(_))) = timeout(Duration::from_millis(5), stream.chunk()).await {}
            return true;
        }
    }
    false
}

fn show(text: &str) -> Result<(), Failure> {
    let text = match rustix::termios::tcgetwinsize(std::io::stdout()) {
        Ok(size) if size.ws_row > 2 => {
            // Only what fits, so that the headings stay visible.
            let mut lines = text.split_inclusive('\n');
            let screen: String = lines.by_ref().take(usize::from(size.ws_row) - 2).collect();
            let rest = Some(lines.count())
                .filter(|count| *count > 0)
                .map(|count| format!("{count} more lines\n"));
            format!("\x1b[H\x1b[2J{screen}{}", rest.unwrap_or_default())
        }
        _ => format!("{text}\n"),
    };
    super::raw::print(text.as_bytes())
}
