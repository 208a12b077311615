//! Sends a directory as a tar archive, or gives a new one the files of an archive. Each is a session, like a copy.
//!
//! Invariant: an import appears whole or not at all, and never replaces data. An export that is complete holds one
//! instant.
//!
//! Tasks wait during an import. A failed import leaves the volume bound to this agent, so it must
//! be removed before an import on another one.

use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meros_agent_containers::fetcher::rights;
use meros_agent_containers::transfer::{self, PIECE_BYTES, Writer};
use meros_archive::{pack_exactly, unpack_exactly};
use meros_images::{Seed, owner};
use meros_plugin_api::container_runtime::{Output, Session};
use meros_proto::ids::ContainerId;
use meros_volumes::Reference;

use super::backups::{Survey, Tasks, Writers};
use super::folder::{Folder, Name};
use super::own_use::Purpose;
use super::state::Volumes;

const HAS_DATA: &str = "it has data already: import into a new volume";

/// Whether the session's output or its input is the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Out,
    /// With the host's id for root in the archives of other programs.
    In(u32),
}

/// Leaves the end of an archive in the buffer.
struct Unflushed<'a, W>(&'a mut W);

impl<W: Write> Write for Unflushed<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Volumes {
    /// The caller has the right to the volume. The copy ends when the session is dropped.
    pub async fn copy(
        self: &Arc<Self>,
        namespace: &str,
        reference: Reference,
        way: Way,
        tasks: &impl Tasks,
    ) -> Result<Session, String> {
        let name = (namespace.to_owned(), reference.name.clone());
        let (user, opened) = self.open_for_agent(namespace, reference, Purpose::Archive).await?;
        let id = user.id.clone();
        let started = match (way, opened.is_new) {
            (Way::Out, true) => return Err("it has no data yet".to_owned()),
            (Way::In(_), false) => return Err(HAS_DATA.to_owned()),
            (Way::Out, false) => {
                let (own, writers) =
                    (Arc::clone(self), self.find_writers(vec![name], tasks).await?);
                transfer::start(|_, output| async move {
                    let _held = user;
                    own.export(opened.path, &writers, output).await
                })
            }
            (Way::In(first_id), true) => {
                // Tasks wait for the data.
                let slot = self.slot(&name).await;
                let arrival = self.arrival(Some(namespace.to_owned()));
                transfer::start(|input, output| async move {
                    let _held = (slot, user);
                    let copy =
                        move || import(&opened.path, &id, first_id, arrival.limit(input), &output);
                    rights::with(&None, copy).await
                })
            }
        };
        started.map_err(|error| error.to_string())
    }

    /// Packs a copy of one instant if tasks are writing, or else the directory itself.
    async fn export(
        &self,
        directory: PathBuf,
        writers: &Writers,
        output: Writer<Output>,
    ) -> io::Result<()> {
        let originals = [tokio::fs::canonicalize(directory).await?];
        let watch = self.watch(&originals).await.map_err(io::Error::other)?;
        let mut output = BufWriter::with_capacity(PIECE_BYTES, output);
        let mut obstacle = String::new();
        if !watch.is_quiet && !writers.is_empty() {
            match self.copy_instant(&originals, writers).await {
                Ok(copies) => {
                    let copy = copies.directories[0].clone();
                    return rights::with(&None, move || owner::act(|| pack_exactly(&copy, output)))
                        .await;
                }
                Err(why) => obstacle = format!(" ({why})"),
            }
        }
        let ([directory], before) = (originals, watch.surveys[0]);
        let pack = move || {
            pack_exactly(&directory, Unflushed(&mut output))?;
            if Survey::of(&directory)? == before {
                return output.flush();
            }
            // Without its end, no reader takes the archive for a whole one.
            drop(output.into_parts());
            Err(io::Error::other(format!(
                "its files have changed while they were read{obstacle}: stop its tasks, and repeat the export"
            )))
        };
        rights::with(&None, move || owner::act(pack)).await
    }

    /// Exports the copy `id` without a claim, from the trash or a conflict. The caller has the right to the volume.
    pub async fn export_copy(&self, name: Name, id: &str) -> Result<Session, String> {
        meros_volumes::check_name(id)?;
        let own = id.to_owned();
        let find = move |folder: &Folder| match folder.read_any(&own)? {
            Some(record) if record.key() == name && record.spec.is_directory() => {
                Ok((record.is_adopted, folder.data(&own)))
            }
            _ => Err(io::Error::other("this agent has no such copy")),
        };
        let (is_adopted, path) = self.folder.run(find).await?;
        if is_adopted {
            return Err("its data is in a volume of Docker: reinstate it first".to_owned());
        }
        // Its deletion waits.
        let slot = self.lock_folder(id).await;
        let started = transfer::start(|_, output| async move {
            let _held = slot;
            let output = BufWriter::with_capacity(PIECE_BYTES, output);
            rights::with(&None, move || owner::act(|| pack_exactly(&path, output))).await
        });
        started.map_err(|error| error.to_string())
    }
}

fn import(
    directory: &Path,
    id: &ContainerId,
    first_id: u32,
    mut input: impl Read,
    output: &Writer<Output>,
) -> io::Result<()> {
    let seed = Seed::begin(directory, id.as_str())?.ok_or_else(|| io::Error::other(HAS_DATA))?;
    super::owners::mark_arrival(directory)?;
    owner::act(|| unpack_exactly(seed.path(), first_id, &mut input))?;
    // A client learns only at the end of a compressed file whether that is damaged, and leaves then.
    io::copy(&mut input, &mut io::sink())?;
    if output.is_closed() {
        return Err(io::ErrorKind::BrokenPipe.into());
    }
    seed.finish_if_first()?.then_some(()).ok_or_else(|| io::Error::other(HAS_DATA))
}
