//! Goes on with the output of a container that ran while nobody copied it.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use meros_plugin_api::container_runtime::Output;
use meros_proto::time::Timestamp;
use meros_runtime::spawn::spawn_blocking;
use tracing::warn;

use super::copy;
use super::files::Files;
use super::splice::{Kept, overlap};
use crate::daemon::{Daemon, Frames};

/// Output from so long before the last write is compared, too.
const MARGIN: Duration = Duration::from_secs(2);
/// More isn't read from the daemon's log.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// Between two pieces of the daemon's log.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Live output that the log has already may take so long to come.
const LIVE_DELAY_MAX: Duration = Duration::from_secs(1);

/// Both streams of a container.
#[derive(Debug, Default)]
struct Both<T> {
    stdout: T,
    stderr: T,
}

/// Appends what the daemon has kept and the sandbox doesn't have, and then live output until it ends.
///
/// Calls `caught_up` in between. Returns whether there was live output: without it, what comes later is missing.
pub(crate) async fn resume(
    daemon: &Daemon,
    name: &str,
    sandbox: &Path,
    is_running: bool,
    caught_up: impl FnOnce(),
) -> bool {
    let since = now();
    let live = match is_running {
        true => daemon.attach(name, false, None).await.ok(),
        false => None,
    };
    let kept = match catch_up(daemon, name, sandbox).await {
        Ok(kept) => kept,
        Err(error) => {
            warn!(name, %error, "output that was written without an agent is missing in the sandbox");
            Both::default()
        }
    };
    let Some(live) = live else {
        caught_up();
        return false;
    };
    // The input must live as long as the output: they are one connection.
    let _input = live.input;
    let output = without_doubles(live.output, &kept, since).await;
    drop(kept);
    caught_up();
    copy(sandbox, output).await;
    true
}

/// Appends the daemon's log to the files, from where they end. Returns it.
async fn catch_up(daemon: &Daemon, name: &str, sandbox: &Path) -> Result<Both<Kept>, String> {
    let path = sandbox.to_owned();
    let open = move || {
        let files = Files::open(&path)?;
        Ok::<_, std::io::Error>((files.tails()?, files))
    };
    let ((stdout, stderr), mut files) = blocking(open).await?;
    let oldest = stdout.written.min(stderr.written) - MARGIN;
    let kept = read(daemon, name, oldest).await?;
    let append = move || {
        for (kept, tail, stream) in [
            (&kept.stdout, stdout, Output::Stdout as fn(Bytes) -> Output),
            (&kept.stderr, stderr, Output::Stderr),
        ] {
            for (time, bytes) in kept.runs_from(kept.first_new(&tail.bytes, tail.written)) {
                files.append(&[stream(Bytes::copy_from_slice(bytes))], time)?;
            }
        }
        Ok(kept)
    };
    blocking(append).await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let done = spawn_blocking(work).await.map_err(|panic| panic.to_string())?;
    done.map_err(|error| error.to_string())
}

/// Reads the daemon's log from a time on.
async fn read(daemon: &Daemon, name: &str, since: Timestamp) -> Result<Both<Kept>, String> {
    let mut kept = Both::<Kept>::default();
    let seconds = i32::try_from(since.as_millis() / 1_000).unwrap_or_default();
    let mut log = daemon.logs(name, seconds).map_err(|failure| failure.to_string())?;
    let silent = |_| "the Docker daemon doesn't go on with its log".to_owned();
    while let Some(piece) = tokio::time::timeout(SILENCE_MAX, log.next()).await.map_err(silent)? {
        let (stream, bytes) = match piece.map_err(|error| error.to_string())? {
            Output::Stdout(bytes) => (&mut kept.stdout, bytes),
            Output::Stderr(bytes) => (&mut kept.stderr, bytes),
        };
        let (at, text) = split_time(&bytes);
        stream.push(at.unwrap_or(since), text);
        if kept.stdout.bytes.len() + kept.stderr.bytes.len() > KEPT_BYTES_MAX {
            return Err("the daemon's log is too long".to_owned());
        }
    }
    Ok(kept)
}

/// Each piece of the log begins with its time.
fn split_time(piece: &[u8]) -> (Option<Timestamp>, &[u8]) {
    let end = piece.iter().position(|byte| *byte == b' ');
    let time = end.and_then(|end| Timestamp::parse(std::str::from_utf8(&piece[..end]).ok()?));
    match (time, end) {
        (Some(time), Some(end)) => (Some(time), &piece[end + 1..]),
        _ => (None, piece),
    }
}

/// Leaves out the first live output if the log had it already.
async fn without_doubles(mut live: Frames, kept: &Both<Kept>, since: Timestamp) -> Frames {
    let expected =
        Both { stdout: kept.stdout.bytes_since(since), stderr: kept.stderr.bytes_since(since) };
    let mut first = Both::<Vec<u8>>::default();
    let gather = async {
        while first.stdout.len() < expected.stdout || first.stderr.len() < expected.stderr {
            match live.next().await {
                Some(Ok(Output::Stdout(bytes))) => first.stdout.extend_from_slice(&bytes),
                Some(Ok(Output::Stderr(bytes))) => first.stderr.extend_from_slice(&bytes),
                Some(Err(_)) | None => return,
            }
        }
    };
    // Without an answer in time, what came until then is compared.
    let _ = tokio::time::timeout(LIVE_DELAY_MAX, gather).await;
    let rest = |first: Vec<u8>, kept: &Kept, expected: usize| {
        let is_double = first.starts_with(&kept.bytes[kept.bytes.len() - expected..]);
        let doubles = match (expected, is_double) {
            (0, _) => 0,
            (_, true) => expected,
            (_, false) => overlap(&kept.bytes, &first, first.len()),
        };
        Bytes::from(first).slice(doubles..)
    };
    let stdout = Output::Stdout(rest(first.stdout, &kept.stdout, expected.stdout));
    let stderr = Output::Stderr(rest(first.stderr, &kept.stderr, expected.stderr));
    stream::iter([Ok(stdout), Ok(stderr)]).chain(live).boxed()
}

fn now() -> Timestamp {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_nanos(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}
