//! Sends a directory as a tar archive, or gives a new one the files of an archive. Each is a session, like a copy.
//!
//! Invariant: an import appears whole or not at all, and never replaces data.

use std::io::{self, BufWriter, Read};
use std::path::Path;
use std::sync::Arc;

use meros_agent_containers::fetcher::rights;
use meros_agent_containers::transfer::{self, PIECE_BYTES, Writer};
use meros_archive::{pack_exactly, unpack_exactly};
use meros_images::{Seed, owner};
use meros_plugin_api::container_runtime::{Output, Session};
use meros_proto::ids::ContainerId;
use meros_volumes::Reference;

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

impl Volumes {
    /// The caller has the right to the volume. The copy ends when the session is dropped.
    pub async fn copy(
        self: &Arc<Self>,
        namespace: &str,
        reference: Reference,
        way: Way,
    ) -> Result<Session, String> {
        let name = (namespace.to_owned(), reference.name.clone());
        let (user, opened) = self.open_for_agent(namespace, reference, Purpose::Archive).await?;
        let id = user.id.clone();
        let slot = match (way, opened.is_new) {
            (Way::Out, true) => return Err("it has no data yet".to_owned()),
            (Way::In(_), false) => return Err(HAS_DATA.to_owned()),
            (Way::Out, false) => None,
            // Tasks wait for the data.
            (Way::In(_), true) => Some(self.slot(&name).await),
        };
        let arrival = self.arrival(Some(namespace.to_owned()));
        let started = transfer::start(|input, output| async move {
            let _held = (slot, user);
            let copy = move || match way {
                Way::Out => owner::act(|| {
                    pack_exactly(&opened.path, BufWriter::with_capacity(PIECE_BYTES, output))
                }),
                Way::In(first_id) => {
                    import(&opened.path, &id, first_id, arrival.limit(input), &output)
                }
            };
            rights::with(&None, copy).await
        });
        started.map_err(|error| error.to_string())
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
