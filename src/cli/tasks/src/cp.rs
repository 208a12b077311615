//! `meros cp`: copies files from or to a running task, as a tar archive. The agent packs or unpacks the other side.

use std::io::{self, BufRead, BufReader, BufWriter, PipeReader, PipeWriter};

use meros_archive::{Links, Root, Unpacking, name_of, pack, unpack};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::{PIECE_BYTES, Session, Transfer};
use meros_cli_shared::cluster::containers::Running;
use meros_cli_shared::cluster::tasks::short_id;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::raw;
use meros_cli_shared::output::terminal::escape;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;

const GZIP: [u8; 2] = [0x1f, 0x8b];
/// How other compressed files begin, and the program that reads each.
const OTHERS: [(&[u8], &str); 3] =
    [(b"\xfd7zXZ\0", "xzcat"), (b"BZh91AY", "bzcat"), (b"\x28\xb5\x2f\xfd", "zstdcat")];

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// TASK:PATH, a local path, or - for a tar archive on standard input. FOLDER/. means the folder's contents
    source: String,
    /// A local path, - for a tar archive on standard output, or TASK:PATH. An app's id means one of its instances
    destination: String,
    /// Keep the numbers of the files' owners, and setuid and setgid bits
    #[arg(short, long)]
    archive: bool,
    /// If the source is a symbolic link, copy what it leads to
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Print only errors
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, PartialEq, Eq)]
struct Paths<'a> {
    task: &'a str,
    remote: &'a str,
    local: &'a str,
    is_upload: bool,
}

pub async fn run(flags: Flags) -> Result<(), Failure> {
    let paths = Paths::of(&flags.source, &flags.destination)?;
    let master = Api::master(&flags.cluster.master);
    let Running { container, is_one_of_several, .. } =
        Running::find(&master, paths.task, flags.confirmation).await?;
    if is_one_of_several && !flags.quiet {
        errln!("{} means {}", escape(paths.task), escape(&short_id(&container.task)));
    }
    let session = Session::inside(&container.agent, &container.id)?;
    let copy = async {
        match paths.is_upload {
            true => upload(&session, &paths, &flags).await,
            false => download(&session, &paths, &flags).await,
        }
    };
    if flags.quiet || paths.local == "-" {
        copy.await
    } else {
        with_progress("copying", copy).await
    }
}

impl<'a> Paths<'a> {
    /// An app's id may begin with a slash too, so an absolute path with a colon is local only beside another task.
    fn of(source: &'a str, destination: &'a str) -> Result<Self, Failure> {
        let in_task = |text: &'a str| {
            // The ids of Chronos's tasks have four colons.
            let colons =
                if text.starts_with("ct:") && text.matches(':').count() > 4 { 4 } else { 0 };
            let (at, _) = text.match_indices(':').nth(colons)?;
            (at > 0 && !text.starts_with('.')).then(|| (&text[..at], &text[at + 1..]))
        };
        let (from, to) = (in_task(source), in_task(destination));
        let ((task, remote), local, is_upload) =
            match (from, to, source.starts_with('/'), destination.starts_with('/')) {
                (Some(from), None, ..) | (Some(from), Some(_), false, true) => {
                    (from, destination, false)
                }
                (None, Some(to), ..) | (Some(_), Some(to), true, false) => (to, source, true),
                _ => {
                    return Err(Failure::new(
                        "exactly one of source and destination must be TASK:PATH",
                    )
                    .hint("begin a local path that has a colon with ./"));
                }
            };
        match remote.is_empty() || local.is_empty() {
            true => {
                Err(Failure::new("a path is empty").hint("write TASK:/PATH, and . for this folder"))
            }
            false => Ok(Self { task, remote, local, is_upload }),
        }
    }
}

async fn download(session: &Session, paths: &Paths<'_>, flags: &Flags) -> Result<(), Failure> {
    let follow = flags.follow_link.to_string();
    let mut archive =
        session.open("copy-out", &[("path", paths.remote), ("follow", &follow)]).await?;
    if paths.local == "-" {
        while let Some(piece) = next(&mut archive, paths.task).await? {
            raw::print(piece.as_ref())?;
        }
        return Ok(());
    }
    let unpacking = Unpacking {
        path: paths.local.to_owned(),
        name: Some(name_of(paths.remote).to_owned()),
        // Only root can give files away.
        keeps_owners: flags.archive && rustix::process::geteuid().is_root(),
    };
    let (reader, writer) = open_pipe()?;
    let unpacked = on_thread(move || unpack(&Root::Own, &unpacking, BufReader::new(reader)));
    let received = async {
        let mut writer = pipe::Sender::from_owned_fd(writer.into()).map_err(local)?;
        // A write fails if the thread has ended, whose result says why.
        while let Some(piece) = next(&mut archive, paths.task).await?
            && writer.write_all(piece.as_ref()).await.is_ok()
        {}
        Ok(())
    };
    // In each case the thread gets to remove its unfinished file.
    let received: Result<(), Failure> = received.await;
    received.and(unpacked.await)
}

async fn upload(session: &Session, paths: &Paths<'_>, flags: &Flags) -> Result<(), Failure> {
    let (source, owners) = (paths.local.to_owned(), flags.archive.to_string());
    let name = if source == "-" { "" } else { name_of(paths.local) };
    let query = [("path", paths.remote), ("name", name), ("owners", &owners)];
    let outcome = session.open("copy-in", &query).await?;
    let links = if flags.follow_link { Links::Follow } else { Links::Keep };
    let write = move |writer| match &*source {
        "-" => decompress(io::stdin().lock(), writer),
        path => pack(&Root::Own, path, links, BufWriter::with_capacity(PIECE_BYTES, writer)),
    };
    send_archive(session, outcome, paths.task, write).await
}

/// Sends what `write` writes on a thread, and waits until it is unpacked in `place`. The input ends only if `write`
/// succeeds.
pub async fn send_archive(
    session: &Session,
    mut outcome: Transfer,
    place: &str,
    write: impl FnOnce(PipeWriter) -> io::Result<()> + Send + 'static,
) -> Result<(), Failure> {
    let (reader, writer) = open_pipe()?;
    let packed = on_thread(move || write(writer));
    let sent = async {
        session.send_all(pipe::Receiver::from_owned_fd(reader.into()).map_err(local)?).await?;
        packed.await?;
        session.end_input().await
    };
    let unpacked = async {
        while next(&mut outcome, place).await?.is_some() {}
        Ok(())
    };
    tokio::try_join!(unpacked, sent).map(drop)
}

pub async fn next(
    transfer: &mut Transfer,
    place: &str,
) -> Result<Option<impl AsRef<[u8]> + use<>>, Failure> {
    transfer.next().await.map_err(|failure| Failure::new(format!("in {place}: {failure}")))
}

/// Copies an archive, which may be compressed with gzip.
pub fn decompress(mut input: impl BufRead, mut writer: PipeWriter) -> io::Result<()> {
    let start = input.fill_buf()?;
    if let Some((_, program)) = OTHERS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(io::Error::other(format!(
            "the archive is compressed: pass it through {program}"
        )));
    }
    match start.starts_with(&GZIP) {
        true => io::copy(&mut flate2::bufread::MultiGzDecoder::new(input), &mut writer).map(drop),
        false => io::copy(&mut input, &mut writer).map(drop),
    }
}

fn open_pipe() -> Result<(PipeReader, PipeWriter), Failure> {
    let (reader, writer) = io::pipe().map_err(local)?;
    // A smaller one only makes more requests.
    let _ = rustix::pipe::fcntl_setpipe_size(&writer, PIECE_BYTES);
    Ok((reader, writer))
}

/// Not one of the runtime's, which would wait for it at the end: reading standard input can't be cancelled.
fn on_thread(
    work: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> impl Future<Output = Result<(), Failure>> {
    let (done, result) = oneshot::channel();
    std::thread::spawn(move || done.send(work()));
    async { result.await.map_err(io::Error::other).flatten().map_err(local) }
}

fn local(error: io::Error) -> Failure {
    Failure::new(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_side_is_a_task() {
        for (source, destination, expected) in [
            ("web:/etc", ".", Some(("web", "/etc", ".", false))),
            ("-", "/shop/web:a:b", Some(("/shop/web", "a:b", "-", true))),
            ("./a:b", "web:/", Some(("web", "/", "./a:b", true))),
            ("/tmp/a:b", "web:/", Some(("web", "/", "/tmp/a:b", true))),
            ("web:/a", "/tmp/a:b", Some(("web", "/a", "/tmp/a:b", false))),
            ("ct:17:1:job:9:/a", "b", Some(("ct:17:1:job:9", "/a", "b", false))),
            ("ct:/a", "b", Some(("ct", "/a", "b", false))),
            ("a", "b", None),
            ("a:/", "b:/", None),
            ("web:", ".", None),
            (":/a", ".", None),
        ] {
            let expected = expected.map(|(task, remote, local, is_upload)| Paths {
                task,
                remote,
                local,
                is_upload,
            });
            assert_eq!(Paths::of(source, destination).ok(), expected, "{source} {destination}");
        }
    }
}
