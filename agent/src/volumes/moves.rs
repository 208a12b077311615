//! One round of a volume's move. A user's command connects a session of the source with one of the target.
//!
//! Invariants: the source only reads, and calls a round the last only after the leader has said that no task can have
//! the volume. The target asks for the switch only when its copy is compared and on the disk.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::PathBuf;
use std::sync::Arc;

use meros_archive::{Round, receive_changes, send_changes};
use meros_images::{Seed, owner};
use meros_plugin_api::container_runtime::{Output, Session};
use meros_runtime::private;
use meros_volume_link::confirmation::Step;
use meros_volume_link::{Move, Volume};
use meros_volumes::Reference;
use tracing::info;

use super::folder::{Folder, Record};
use super::state::Volumes;
use crate::fetcher::rights;
use crate::transfer::{self, PIECE_BYTES, Reader, Writer};

/// An agent's part in a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

impl Volumes {
    /// The caller has the right to the volume. The round ends when the session is dropped.
    pub(crate) async fn take_part(
        self: &Arc<Self>,
        reference: Reference,
        side: Side,
    ) -> Result<Session, String> {
        self.make_key().await?;
        let own = Arc::clone(self);
        let started = transfer::start(|input, output| async move {
            let done = match side {
                Side::Source => own.send(&reference, input, output).await,
                Side::Target => own.receive(&reference, input, output).await,
            };
            done.map_err(io::Error::other)
        });
        started.map_err(|error| error.to_string())
    }

    async fn send(
        &self,
        reference: &Reference,
        input: Reader,
        output: Writer<Output>,
    ) -> Result<(), String> {
        let mut duties = self.leader.duties.subscribe();
        let Move { volume, copy, is_frozen, .. } = loop {
            let found = self.leader.attend(reference, false).await?;
            if found.is_frozen || !found.is_stopped {
                break found;
            }
            // They change when the claim ends, and when the move is cancelled.
            if duties.changed().await.is_err() || output.is_closed() {
                return Err("the command has ended".to_owned());
            }
        };
        let id = Record::of(&volume.unwrap_or_default())?.id;
        let data = self.folder.run(move |it| movable_data(it, &id)).await?;
        let output = BufWriter::with_capacity(PIECE_BYTES, output);
        with_files(move || {
            send_changes(&data, Round { copy: &copy, is_last: is_frozen }, input, output)
        })
        .await
    }

    async fn receive(
        &self,
        reference: &Reference,
        input: Reader,
        output: Writer<Output>,
    ) -> Result<(), String> {
        let id = self.leader.attend(reference, true).await?.copy;
        let receiving = async {
            // While this waited, the copy may have been deleted, or have become the volume.
            let Move { volume, copy, round, .. } = self.leader.attend(reference, true).await?;
            if copy != id {
                return Err("the move was cancelled".to_owned());
            }
            let volume = Volume { id: copy.clone(), ..volume.unwrap_or_default() };
            let record = Record::of(&volume)?;
            let data = self.folder.data(&record.id);
            let (made, output) = (data.clone(), BufWriter::with_capacity(PIECE_BYTES, output));
            let make = move |_: &Folder| {
                private::make_folder(&made.with_file_name(""))?;
                fs::create_dir_all(made)
            };
            self.folder.run(make).await?;
            let is_last = with_files(move || receive_changes(&data, &copy, input, output)).await?;
            let keep = move |folder: &Folder| {
                // In each round, so that little is left for the time in which the tasks are stopped.
                rustix::fs::syncfs(File::open(folder.data(&record.id).with_file_name(""))?)?;
                if is_last { folder.write(&record) } else { Ok(()) }
            };
            self.folder.run(keep).await?;
            if is_last {
                self.leader.confirm(&volume, Step::Copied(round)).await?;
                info!(namespace = volume.namespace, name = volume.name, "a volume has moved here");
            }
            Ok(())
        };
        self.alone_in(&id, receiving).await
    }
}

fn movable_data(folder: &Folder, id: &str) -> io::Result<PathBuf> {
    let data = folder.data(id);
    let why = match folder.read(id)? {
        None => "its data is missing on this agent",
        Some(it) if it.is_adopted => {
            "its data is in a volume of Docker: export and import it instead"
        }
        Some(_) if Seed::is_due(&data)? => "it has no data yet",
        Some(_) => return Ok(data),
    };
    Err(io::Error::other(why))
}

/// Runs `work` on a thread that reaches the files of all containers.
async fn with_files<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    rights::with(&None, || owner::act(work)).await.map_err(|error| error.to_string())
}
