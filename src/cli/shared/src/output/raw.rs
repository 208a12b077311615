//! Prints bytes as they are, such as a task's output.

use std::cell::Cell;
use std::io::Write;

use crate::failure::Failure;

thread_local! {
    static IS_WITHIN_LINE: Cell<bool> = const { Cell::new(false) };
}

/// What a message on standard error has to begin with to have a line of its own.
pub(crate) fn line_end() -> &'static str {
    let file = |stat: rustix::fs::Stat| (stat.st_dev, stat.st_ino);
    let is_shared = rustix::fs::fstat(std::io::stdout()).map(file)
        == rustix::fs::fstat(std::io::stderr()).map(file);
    if IS_WITHIN_LINE.get() && is_shared { "\n" } else { "" }
}

pub fn print(data: &[u8]) -> Result<(), Failure> {
    if !write(&mut std::io::stdout(), data)? {
        // The reader has all that it wants, and printing is all that this command does.
        std::process::exit(0);
    }
    Ok(())
}

/// Returns whether the stream still has a reader.
pub fn write(stream: &mut dyn Write, data: &[u8]) -> Result<bool, Failure> {
    data.last().inspect(|last| IS_WITHIN_LINE.set(**last != b'\n'));
    match stream.write_all(data).and_then(|()| stream.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("write: {error}")))
        }
        written => Ok(written.is_ok()),
    }
}
