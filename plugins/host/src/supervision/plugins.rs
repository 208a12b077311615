//! All plugins of a folder.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::{join_all, select_all};
use meros_runtime::private;
use meros_runtime::work_dir::{WorkDir, WorkDirError};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::discovery::{ALL, Folder, Listing, Watcher};
use super::process::Process;
use super::supervised::{Order, Protocol, Supervised};

/// In an agent's work directory: that of its CSI drivers, which must not be taken for its other plugins.
pub const CSI_WORK_DIR: &str = "csi";
const STATE: &str = "plugins-v1";
const PREFIX: &str = "plugin-";

/// Also those that were removed: each name has one supervisor, so it never has two processes.
type Known = BTreeMap<String, Arc<Supervised>>;

/// The plugins of a folder, which may change at any time. Dropping it leaves their processes to the next role.
#[derive(Debug)]
pub struct Plugins {
    known: watch::Receiver<Known>,
    stop: CancellationToken,
    /// A child of `stop`.
    detach: CancellationToken,
    task: TaskTracker,
    _on_drop: DropGuard,
}

impl Plugins {
    /// Lists the folder, and starts or takes over its plugins in the background. Blocks briefly.
    pub fn start(folder: Folder, work_dir: &Path, protocol: Arc<dyn Protocol>) -> Self {
        let (sender, known) = watch::channel(Known::new());
        let mut owner = Owner {
            state: work_dir.join(STATE),
            locked: None,
            protocol,
            known: sender,
            supervisors: JoinSet::new(),
        };
        let mut watcher = Watcher::new(folder);
        owner.apply(watcher.list());
        let (stop, task) = (CancellationToken::new(), TaskTracker::new());
        let detach = stop.child_token();
        task.spawn(owner.follow(watcher, stop.clone(), detach.clone()));
        task.close();
        Self { known, stop, _on_drop: detach.clone().drop_guard(), detach, task }
    }

    /// The plugin of this name. While the folder can't be read, one that is refused for that reason.
    pub fn get(&self, name: &str) -> Option<Arc<Supervised>> {
        let known = self.known.borrow();
        [name, ALL].iter().filter_map(|it| known.get(*it)).find(|it| it.is_installed()).cloned()
    }

    /// In the order of their names, also those that are refused.
    pub fn all(&self) -> Vec<Arc<Supervised>> {
        self.known.borrow().values().filter(|it| it.is_installed()).cloned().collect()
    }

    /// Ends when a plugin was added, or the status of one has changed, since this call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut known = self.known.clone();
        let mut all = Vec::from_iter(known.borrow_and_update().values().map(|it| it.subscribe()));
        async move {
            let has_any = !all.is_empty();
            let any =
                async { _ = select_all(all.iter_mut().map(|it| Box::pin(it.changed()))).await };
            tokio::select! {
                Ok(()) = known.changed() => {}
                () = any, if has_any => {}
                else => std::future::pending().await,
            }
        }
    }

    /// Ends all processes.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.task.wait().await;
    }

    /// Leaves all processes to the next role.
    pub async fn detach(&self) {
        self.detach.cancel();
        self.task.wait().await;
    }
}

struct Owner {
    state: PathBuf,
    /// A folder in `state`, which is made for the first plugin.
    locked: Option<WorkDir>,
    protocol: Arc<dyn Protocol>,
    known: watch::Sender<Known>,
    supervisors: JoinSet<()>,
}

impl Owner {
    async fn follow(
        mut self,
        mut watcher: Watcher,
        stop: CancellationToken,
        done: CancellationToken,
    ) {
        while let Some((same, listing)) = done.run_until_cancelled(watcher.next()).await.flatten() {
            watcher = same;
            self.apply(listing);
        }
        // They stay installed, so that calls fail instead of being left out.
        self.supervisors.shutdown().await;
        if let Some(locked) = self.locked.as_ref().filter(|_| stop.is_cancelled()) {
            end_in(locked.path()).await;
        }
    }

    fn apply(&mut self, listing: Listing) {
        let is_needed = listing.values().any(Result::is_ok) || self.state.exists();
        let fault = if self.locked.is_none() && is_needed { self.lock().err() } else { None };
        let mut orders = BTreeMap::new();
        let left = self.locked.iter().flat_map(|it| names_in(it.path()));
        orders.extend(left.chain(self.known.borrow().keys().cloned()).map(|it| (it, Order::Stop)));
        for (name, found) in listing {
            let order = match (found, &fault) {
                (Err(why), _) => Order::Refuse(why),
                (Ok(_), Some(why)) => Order::Refuse(why.clone()),
                (Ok(order), None) => order,
            };
            orders.insert(name, order);
        }
        // Removals last, so that a renamed plugin is always there under one of its names.
        let (removed, installed): (Vec<_>, Vec<_>) =
            orders.into_iter().partition(|it| it.1 == Order::Stop);
        installed.into_iter().chain(removed).for_each(|(name, order)| self.order(name, order));
    }

    fn order(&mut self, name: String, order: Order) {
        let (known, folder) = (self.known.borrow().get(&name).cloned(), self.folder_of(&name));
        // One from before the lock has another folder, and has never run.
        if let Some(plugin) = known.filter(|it| it.folder == folder) {
            return plugin.order(order);
        }
        let plugin = Supervised::new(&name, folder, order);
        self.supervisors.spawn(Arc::clone(&plugin).run(Arc::clone(&self.protocol)));
        self.known.send_modify(|known| drop(known.insert(name, plugin)));
    }

    fn folder_of(&self, name: &str) -> PathBuf {
        self.locked.as_ref().map_or(&*self.state, WorkDir::path).join(format!("{PREFIX}{name}"))
    }

    /// Locks the first free folder.
    fn lock(&mut self) -> Result<(), String> {
        let made = private::make_folder(&self.state);
        made.map_err(|error| format!("{}: {error}", self.state.display()))?;
        let mut number = 1;
        self.locked = loop {
            match WorkDir::take(&self.state.join(number.to_string())) {
                Err(WorkDirError::InUse(_)) => number += 1,
                taken => break Some(taken.map_err(|error| error.to_string())?),
            }
        };
        Ok(())
    }
}

fn names_in(folder: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|it| Some(it.file_name().to_str()?.strip_prefix(PREFIX)?.to_owned()))
}

/// Ends the processes that roles with this work directory have left. None of those roles may run.
pub async fn end_all(work_dir: &Path) {
    let states = [work_dir.join(STATE), work_dir.join(CSI_WORK_DIR).join(STATE)];
    for folder in states.into_iter().flat_map(fs::read_dir).flatten().flatten() {
        end_in(&folder.path()).await;
    }
}

async fn end_in(folder: &Path) {
    let found =
        names_in(folder).filter_map(|it| Process::find(&folder.join(format!("{PREFIX}{it}"))));
    let mut found = Vec::from_iter(found);
    join_all(found.iter_mut().map(Process::end)).await;
}
