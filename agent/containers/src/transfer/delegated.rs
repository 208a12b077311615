//! A copy that the container's runtime makes, because the agent can't reach the container's files.
//!
//! A runtime only packs a path and unpacks into a folder, so the archive is renamed on its way.

use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;

use meros_archive::{Links, Repacking, Unpacking, name_of, repack};
use meros_plugin_api::container_runtime::{Output, Session};
use meros_plugin_api::daemon_access::{DaemonAccess, FileKind};
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;

use super::files::{Direction, PIECE_BYTES, Reader, Writer, start};
use crate::fetcher::rights;

const QUEUE: usize = 4;

struct Container {
    access: Arc<dyn DaemonAccess>,
    id: ContainerId,
}

/// Starts a copy as the container's root. It ends when the session is dropped.
pub fn copy_through(
    access: Arc<dyn DaemonAccess>,
    id: ContainerId,
    direction: Direction,
) -> io::Result<Session> {
    let container = Container { access, id };
    start(|input, output| async move {
        match direction {
            Direction::Out { path, links } => container.read(&path, links, output).await,
            Direction::In(unpacking) => container.write(&unpacking, input).await,
        }
    })
}

impl Container {
    async fn read(&self, path: &str, links: Links, output: Writer<Output>) -> io::Result<()> {
        let (mut found, Some(_)) = self.find(path, links).await? else { return Err(missing(path)) };
        if name_of(&found) == "." {
            found += "/.";
        }
        let names = [name_of(&found), name_of(path)].map(str::to_owned);
        let repacking = Repacking { names, keeps_owners: true, ..Repacking::default() };
        let (sender, pieces) = mpsc::channel(QUEUE);
        let (read, repacked) = tokio::join!(
            self.access.read_archive(&self.id, &found, sender),
            on_thread(repacking, Reader::of(pieces), output)
        );
        read.map_err(io::Error::other).and(repacked)
    }

    async fn write(&self, unpacking: &Unpacking, input: Reader) -> io::Result<()> {
        let Unpacking { path, name, keeps_owners } = unpacking;
        let (found, kind) = self.find(path, Links::Follow).await?;
        let packed_as = name.as_deref().unwrap_or(".");
        let (folder, saved_as) = match (&kind, name) {
            (Some(FileKind::Folder), _) => (&*found, packed_as),
            (None, None) => return Err(missing(path)),
            (Some(_), None) => return Err(io::Error::other(format!("{path}: Not a directory"))),
            (_, Some(_)) => {
                let parent = Path::new(&found).parent().and_then(Path::to_str);
                (parent.filter(|it| !it.is_empty()).unwrap_or("/"), name_of(&found))
            }
        };
        if saved_as == "." && kind.is_none() || self.find(folder, Links::Follow).await?.1.is_none()
        {
            return Err(missing(path));
        }
        let repacking = Repacking {
            names: [packed_as, saved_as].map(str::to_owned),
            keeps_owners: *keeps_owners,
            refuses_folder: (kind == Some(FileKind::File))
                .then(|| format!("{path}: a folder can't be copied to a file")),
            refuses_file: (kind.is_none() && path.ends_with('/'))
                .then(|| missing(path).to_string()),
        };
        let (sender, pieces) = mpsc::channel(QUEUE);
        let (repacked, written) = tokio::join!(
            on_thread(repacking, input, Writer(sender, std::convert::identity)),
            self.access.write_archive(&self.id, folder, pieces)
        );
        match repacked {
            // The runtime has stopped reading, and says why.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            repacked => repacked,
        }
        .and(written.map_err(io::Error::other))
    }

    /// The path behind a link, if that is followed, and what is there.
    async fn find(&self, path: &str, links: Links) -> io::Result<(String, Option<FileKind>)> {
        let find =
            async |path: &str| self.access.find(&self.id, path).await.map_err(io::Error::other);
        match find(path).await? {
            Some(FileKind::Link(target)) if links == Links::Follow => {
                find(&target).await.map(|kind| (target, kind))
            }
            kind => Ok((path.to_owned(), kind)),
        }
    }
}

async fn on_thread<T: Send + 'static>(
    repacking: Repacking,
    input: Reader,
    output: Writer<T>,
) -> io::Result<()> {
    rights::with(&None, move || {
        repack(&repacking, input, BufWriter::with_capacity(PIECE_BYTES, output))
    })
    .await
}

fn missing(path: &str) -> io::Error {
    io::Error::other(format!("{path}: No such file or directory"))
}
