//! Lists the programs of a folder, and notices changes with inotify.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, thread};

use meros_runtime::spawn::spawn_blocking;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use super::program::{Program, about, resolve_trusted};
use super::socket::Socket;
use super::supervised::Order;

/// Stands for all plugins of a folder that can't be read or trusted.
pub(super) const ALL: &str = "*";
const NAME_BYTES_MAX: usize = 64;
/// The pause between an event and the listing, in which a file is replaced completely.
const SETTLING: Duration = Duration::from_millis(200);
/// How often the folder is listed if the system has no inotify watches left.
const WITHOUT_INOTIFY: Duration = Duration::from_secs(5);

/// Plugins by their names, or why each is refused.
pub(super) type Listing = BTreeMap<String, Result<Order, String>>;

/// Where programs are installed.
#[derive(Debug, Clone)]
pub struct Folder {
    /// Absolute. It need not exist.
    pub path: PathBuf,
    /// Whether the absence of its parent is a fault.
    pub needs_parent: bool,
    /// Whether `NAME.sock` is the socket of a plugin that something else runs, or a link to it.
    pub has_sockets: bool,
    /// The protocol's own rule for names.
    pub check_name: fn(&str) -> Result<(), String>,
}

impl Folder {
    /// Blocks.
    pub(super) fn list(&self) -> Listing {
        self.try_list().unwrap_or_else(|why| [(ALL.to_owned(), Err(why))].into())
    }

    fn try_list(&self) -> Result<Listing, String> {
        if fs::symlink_metadata(&self.path).is_err_and(|it| it.kind() == ErrorKind::NotFound) {
            let parent = self.path.parent().filter(|it| self.needs_parent && !it.is_dir());
            return parent.map_or(Ok(Listing::new()), |it| Err(about(it, "it is missing")));
        }
        let folder = resolve_trusted(&self.path)?;
        let mut listing = Listing::new();
        for entry in fs::read_dir(&folder).map_err(|error| about(&folder, error))? {
            let entry = entry.map_err(|error| about(&folder, error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Editors' files, and folders with what the programs need.
            if name.starts_with('.') || name.ends_with('~') || entry.path().is_dir() {
                continue;
            }
            let (name, order) = match name.strip_suffix(".sock").filter(|_| self.has_sockets) {
                Some(name) => {
                    let created = fs::metadata(entry.path()).and_then(|it| it.modified()).ok();
                    (name, Ok(Order::Attach(Socket::at(&entry.path()), created)))
                }
                None => (&*name, Program::trusted(&entry.path()).map(Order::Run)),
            };
            let order = match listing.contains_key(name) {
                true => Err("a program and a socket have this name".to_owned()),
                false => check_name(name).and_then(|()| (self.check_name)(name)).and(order),
            };
            listing.insert(name.to_owned(), order);
        }
        Ok(listing)
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
    (name.len() <= NAME_BYTES_MAX && name.bytes().all(is_plain)).then_some(()).ok_or_else(|| {
        format!("its name must have at most {NAME_BYTES_MAX} letters, digits, '-', '_' and '.'")
    })
}

/// Watches a folder, the way to it, and the files that its links lead to.
pub(super) struct Watcher {
    folder: Folder,
    /// `None`: the system has refused it.
    inotify: Option<pipe::Receiver>,
}

impl Watcher {
    pub(super) fn new(folder: Folder) -> Self {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        let inotify = inotify.and_then(|it| pipe::Receiver::from_owned_fd_unchecked(it).ok());
        Self { folder, inotify }
    }

    /// Watches before it lists, so that no change is missed. Blocks.
    pub(super) fn list(&mut self) -> Listing {
        if self.inotify.as_ref().is_some_and(|it| add_watches(it, &self.folder.path).is_err()) {
            self.inotify = None;
        }
        self.folder.list()
    }

    /// Waits for a possible change, and lists the folder after it. `None`: the runtime is stopping.
    pub(super) async fn next(mut self) -> Option<(Self, Listing)> {
        match &mut self.inotify {
            Some(inotify) => inotify.read(&mut [0; 4_096]).await.map(drop).ok()?,
            None => tokio::time::sleep(WITHOUT_INOTIFY).await,
        }
        let listing = spawn_blocking(move || {
            thread::sleep(SETTLING);
            if let Some(inotify) = &self.inotify {
                while rustix::io::read(inotify, &mut [0_u8; 4_096]).is_ok() {}
            }
            let listing = self.list();
            (self, listing)
        });
        listing.await.ok()
    }
}

/// Watches of earlier listings stay, and only cause needless ones.
fn add_watches(inotify: &pipe::Receiver, folder: &Path) -> io::Result<()> {
    let entries = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
    let own = WatchFlags::DELETE_SELF | WatchFlags::MOVE_SELF;
    let events = entries | own | WatchFlags::CLOSE_WRITE | WatchFlags::ATTRIB;
    let add = |path: &Path| match inotify::add_watch(inotify, path, events) {
        Ok(_) => Ok(true),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ACCESS) => Ok(false),
        Err(error) => Err(io::Error::from(error)),
    };
    // Downward, so that a directory that is made meanwhile causes an event or gets a watch.
    let way = Vec::from_iter(folder.ancestors());
    let first = way.iter().skip(1).position(|it| it.is_dir()).map_or(0, |at| at + 1);
    for directory in way[..=first].iter().rev() {
        add(directory)?;
    }
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let Ok(target) = fs::read_link(entry.path()).map(|it| folder.join(it)) else { continue };
        // Its directory too: the file may be missing for a while.
        target.parent().map(add).transpose()?;
        add(&target)?;
    }
    Ok(())
}
