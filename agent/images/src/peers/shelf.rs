//! The parts of images that this agent offers to others.
//!
//! They are open files without a name, so nothing of them outlasts the agent.
//!
//! The store empties the shelf when it removes unused images, and when a pull leaves the disk short
//! of its headroom.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::sync::lock;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub(super) const PIECE_BYTES_MAX: u64 = 4 << 20;
/// An empty piece then shows that this agent is alive.
pub(super) const GROWTH_WAIT: Duration = Duration::from_secs(1);
/// Longer than the leader names this agent as a source.
const KEPT: Duration = Duration::from_mins(15);
/// Each takes a file descriptor. The oldest gives way.
const PARTS_MAX: usize = 256;

/// Each part with its ticket.
#[derive(Debug, Default)]
pub(super) struct Shelf(Mutex<VecDeque<(String, Arc<Part>)>>);

#[derive(Debug)]
struct Part {
    file: File,
    extent: watch::Receiver<Extent>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Extent {
    bytes: u64,
    is_whole: bool,
}

/// A part that is still arriving. Dropping it before its end withdraws it.
pub(crate) struct Offer {
    shelf: Arc<Shelf>,
    part: Weak<Part>,
    extent: watch::Sender<Extent>,
}

/// The next bytes of a part.
#[derive(Debug)]
pub struct Piece {
    /// Empty if no more have arrived yet.
    pub bytes: Vec<u8>,
    /// The part ends with them.
    pub is_last: bool,
}

impl Shelf {
    pub(super) fn offer(self: &Arc<Self>, ticket: String, file: File) -> Offer {
        let (sender, extent) = watch::channel(Extent::default());
        let (part, mut parts) = (Arc::new(Part { file, extent }), lock(&self.0));
        let offer = Offer { shelf: Arc::clone(self), part: Arc::downgrade(&part), extent: sender };
        parts.retain(|it| it.0 != ticket);
        if parts.len() >= PARTS_MAX {
            parts.pop_front();
        }
        parts.push_back((ticket, part));
        offer
    }

    pub(super) async fn piece(&self, ticket: &str, offset: u64) -> Option<Piece> {
        let part = lock(&self.0).iter().find(|it| it.0 == ticket).map(|it| Arc::clone(&it.1))?;
        let mut extent = part.extent.clone();
        let grown = extent.wait_for(|it| it.is_whole || it.bytes > offset);
        let Extent { bytes: end, is_whole } = match timeout(GROWTH_WAIT, grown).await {
            Ok(extent) => *extent.ok()?,
            Err(_) => Extent::default(),
        };
        let read = move || {
            let mut bytes = vec![0; end.saturating_sub(offset).min(PIECE_BYTES_MAX) as usize];
            part.file.read_exact_at(&mut bytes, offset).ok()?;
            Some(Piece { is_last: is_whole && offset + bytes.len() as u64 >= end, bytes })
        };
        spawn_blocking(read).await.ok()?
    }

    pub(super) fn withdraw(&self, tickets: &[String]) {
        lock(&self.0).retain(|it| !tickets.contains(&it.0));
    }

    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    fn remove(&self, part: &Weak<Part>) {
        lock(&self.0).retain(|it| Arc::as_ptr(&it.1) != part.as_ptr());
    }
}

impl Offer {
    /// Its file has so many bytes now.
    pub(crate) fn grow(&self, bytes: u64) {
        self.extent.send_replace(Extent { bytes, is_whole: false });
    }

    /// Its file is whole, and stays for a while.
    pub(crate) fn complete(self, bytes: u64) {
        self.extent.send_replace(Extent { bytes, is_whole: true });
        spawn(async move {
            sleep(KEPT).await;
            drop(self);
        });
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.shelf.remove(&self.part);
    }
}
