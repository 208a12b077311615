//! What both ends of a move's connection share.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use meros_archive::changes::Tree;
use tokio::sync::mpsc;

pub const MOVE_MEDIA_TYPE: &str = "application/vnd.meros.volume-changes";
pub const TICKET_HEADER: &str = "meros-move-ticket";

/// The target answers in RecordIO, and sends an empty record this often, also while it reads or syncs.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The pieces that wait between a thread and the connection.
pub(super) const PIECES_QUEUED: usize = 8;

/// Its readings end when the connection of `output` does.
pub(super) fn open_tree(data: &Path, output: mpsc::Sender<Bytes>) -> io::Result<Tree> {
    crate::trees::open_as_owner(data, move || output.is_closed())
}
