//! The files `stdout` and `stderr` of a sandbox.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::mem::discriminant;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use meros_plugin_api::container_runtime::Output;
use meros_proto::time::Timestamp;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::task_output::{OutputFile, STREAMS};
use tracing::warn;

/// So much of a file's end is compared with what the daemon has kept.
const TAIL_BYTES: u64 = 64 << 10;

/// Makes the files of a new container, so that clients can read them before it writes.
pub(crate) async fn create(sandbox: &Path) {
    let sandbox = sandbox.to_owned();
    let create = move || Files::open(&sandbox).map(drop);
    let created = spawn_blocking(create).await;
    if let Err(error) = created.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
        warn!(%error, "the files for the container's output can't be created");
    }
}

/// Both files.
#[derive(Debug)]
pub(super) struct Files {
    sandbox: File,
    stdout: OutputFile,
    stderr: OutputFile,
}

/// The end of a file, and when it was written.
#[derive(Debug, Default)]
pub(super) struct Tail {
    pub(super) bytes: Vec<u8>,
    pub(super) written: Timestamp,
}

impl Files {
    /// Creates the files if they are missing.
    pub(super) fn open(sandbox: &Path) -> io::Result<Self> {
        let [stdout, stderr] = STREAMS.map(OutputFile::new);
        let sandbox = File::open(sandbox)?;
        stdout.open(&sandbox)?;
        stderr.open(&sandbox)?;
        Ok(Self { sandbox, stdout, stderr })
    }

    /// The ends of standard output and standard error.
    pub(super) fn tails(&self) -> io::Result<(Tail, Tail)> {
        let of = |file: &OutputFile| tail(&mut file.open(&self.sandbox)?);
        Ok((of(&self.stdout)?, of(&self.stderr)?))
    }

    /// Appends pieces that arrived at `time`, with one write for each run of one stream. The runs' times are a
    /// nanosecond apart, which keeps their order.
    pub(super) fn append(&mut self, pieces: &[Output], time: Timestamp) -> io::Result<()> {
        let mut written = Ok(());
        for (run, nanos) in pieces.chunk_by(|a, b| discriminant(a) == discriminant(b)).zip(0..) {
            let (file, other) = match run[0] {
                Output::Stdout(_) => (&mut self.stdout, &mut self.stderr),
                Output::Stderr(_) => (&mut self.stderr, &mut self.stdout),
            };
            let bytes = run.iter().map(|(Output::Stdout(it) | Output::Stderr(it))| &it[..]);
            let (bytes, time) =
                (Vec::from_iter(bytes).concat(), time + Duration::from_nanos(nanos));
            written = written.and(file.append(&self.sandbox, &bytes, time));
            other.interrupt();
        }
        written
    }
}

/// Reads the end of a file.
fn tail(file: &mut File) -> io::Result<Tail> {
    let metadata = file.metadata()?;
    if metadata.len() == 0 {
        // It was made just now, perhaps, and nothing was written.
        return Ok(Tail::default());
    }
    file.seek(SeekFrom::Start(metadata.len().saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let nanoseconds =
        metadata.mtime().unsigned_abs() * 1_000_000_000 + metadata.mtime_nsec().unsigned_abs();
    Ok(Tail { bytes, written: Timestamp::from_nanos(nanoseconds) })
}

#[cfg(test)]
mod tests {
    use meros_runtime::task_output::{Times, times_file};

    use super::*;

    #[test]
    fn output_is_appended_and_no_link_is_followed() {
        let sandbox = tempfile::tempdir().expect("a directory");
        let secret = sandbox.path().join("secret");
        std::fs::write(&secret, "x").expect("a new file");
        std::fs::write(sandbox.path().join("stderr"), "fetched\n").expect("a new file");
        let pieces = [
            Output::Stdout("a\n".into()),
            Output::Stderr("b\n".into()),
            Output::Stdout("c\n".into()),
        ];
        Files::open(sandbox.path())
            .and_then(|mut files| files.append(&pieces, Timestamp::default()))
            .expect("files");
        let read = |name: &str| std::fs::read_to_string(sandbox.path().join(name)).expect(name);
        assert_eq!(
            (read("stdout"), read("stderr")),
            ("a\nc\n".to_owned(), "fetched\nb\n".to_owned())
        );
        let time = |stream: &str, offset| {
            let (mut times, file) = (Times::default(), sandbox.path().join(times_file(stream)));
            times.extend(&std::fs::read(file).expect(stream));
            times.at(offset).map(Timestamp::as_nanos)
        };
        assert_eq!([time("stdout", 0), time("stderr", 8), time("stdout", 2)], [0, 1, 2].map(Some));

        std::fs::remove_file(sandbox.path().join("stdout")).expect("a file to remove");
        std::os::unix::fs::symlink(&secret, sandbox.path().join("stdout")).expect("a new link");
        assert!(Files::open(sandbox.path()).is_err());
        assert_eq!(read("secret"), "x");
    }
}
