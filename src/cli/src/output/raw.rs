//! Prints bytes as they are, such as a task's output.

use std::io::Write;

use crate::failure::Failure;

pub(crate) fn print(data: &[u8]) -> Result<(), Failure> {
    if !write(&mut std::io::stdout(), data)? {
        // The reader has all that it wants, and printing is all that this command does.
        std::process::exit(0);
    }
    Ok(())
}

/// Returns whether the stream still has a reader.
pub(crate) fn write(stream: &mut dyn Write, data: &[u8]) -> Result<bool, Failure> {
    match stream.write_all(data).and_then(|()| stream.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("write: {error}")))
        }
        written => Ok(written.is_ok()),
    }
}
