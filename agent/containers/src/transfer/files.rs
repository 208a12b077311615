//! Sends files of a container as a tar archive, or unpacks one into it.

use std::io::{self, BufRead, BufWriter, Read, Write};

use bytes::{Buf, Bytes};
use meros_archive::{Links, Root, Unpacking, pack, unpack};
use meros_plugin_api::container_runtime::{Output, Session, SessionEnd};
use meros_proto::containers::ExitStatus;
use meros_runtime::spawn::spawn;
use tokio::sync::{Semaphore, mpsc};

use super::process::Process;
use super::rights::Rights;

/// Each takes a thread.
const COPIES_MAX: usize = 64;
pub const PIECE_BYTES: usize = 64 << 10;

static COPIES: Semaphore = Semaphore::const_new(COPIES_MAX);

/// Paths are resolved in the container's root.
#[derive(Debug)]
pub enum Direction {
    /// The session's output is the archive.
    Out { path: String, links: Links },
    /// The session's input is.
    In(Unpacking),
}

/// Starts a copy. It ends when the session is dropped.
pub fn copy(process: &Process, rights: Rights, direction: Direction) -> io::Result<Session> {
    let root = Root::Directory(process.root()?);
    start(|mut input, mut output| {
        rights.act(move || match &direction {
            Direction::Out { path, links } => {
                pack(&root, path, *links, BufWriter::with_capacity(PIECE_BYTES, &mut output))
            }
            Direction::In(unpacking) => unpack(&root, unpacking, &mut input),
        })
    })
}

/// Opens a session whose input and output `copy` uses on a thread.
pub fn start<F>(copy: impl FnOnce(Reader, Writer<Output>) -> F) -> io::Result<Session>
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let is_busy = |_| io::Error::other(format!("the agent makes {COPIES_MAX} copies already"));
    let turn = COPIES.try_acquire().map_err(is_busy)?;
    let (session, SessionEnd { input, output, exit, .. }) = Session::open();
    let copying = copy(Reader::of(input), Writer(output.clone(), Output::Stdout));
    spawn(async move {
        let copied = copying.await;
        drop(turn);
        // The client may have left.
        if let Err(error) = &copied {
            let _ = output.send(Output::Stderr(error.to_string().into())).await;
        }
        let _ = exit.send(ExitStatus::Code(copied.is_err().into()));
    });
    Ok(session)
}

pub struct Reader {
    input: mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Reader {
    pub fn of(input: mpsc::Receiver<Bytes>) -> Self {
        Self { input, rest: Bytes::new() }
    }
}

impl BufRead for Reader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.rest.is_empty()
            && let Some(piece) = self.input.blocking_recv()
        {
            self.rest = piece;
        }
        Ok(&self.rest)
    }

    fn consume(&mut self, length: usize) {
        self.rest.advance(length);
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

/// Sends each write as the message that the function makes of it.
pub struct Writer<T>(pub mpsc::Sender<T>, pub fn(Bytes) -> T);

impl<T> Writer<T> {
    /// Whether the client has left.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl<T> Write for Writer<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(self.1(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
