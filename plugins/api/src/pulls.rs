//! The pulls of images that are under way, which a container runtime reports and the agent shows to clients.
//!
//! Nothing of it is stored or sent to the master. A report replaces the previous one, so a slow reader costs nothing.

use std::collections::BTreeMap;

use tokio::sync::watch;

/// The pulls of one runtime. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Pulls(watch::Sender<BTreeMap<u64, Progress>>);

/// Reports one pull, until it is dropped.
#[derive(Debug)]
pub struct Pull {
    pulls: Pulls,
    number: u64,
}

/// How far a pull is. It counts only the layers that the host lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The image's name.
    pub image: String,
    /// 0 until the manifest is read.
    pub layers: usize,
    /// How many of them are ready.
    pub layers_unpacked: usize,
    /// Their compressed size, as far as it is known.
    pub bytes: u64,
    /// How much of that has arrived.
    pub bytes_downloaded: u64,
    /// Why a request will be repeated.
    pub retry: Option<String>,
}

impl Pulls {
    /// Adds a pull.
    pub fn begin(&self, image: String) -> Pull {
        let mut number = 0;
        self.0.send_modify(|all| {
            number = all.last_key_value().map_or(0, |(last, _)| last + 1);
            all.insert(number, Progress { image, ..Progress::default() });
        });
        Pull { pulls: self.clone(), number }
    }

    /// The pulls in the order of their start, and their changes.
    pub fn watch(&self) -> watch::Receiver<BTreeMap<u64, Progress>> {
        self.0.subscribe()
    }
}

impl Pull {
    /// Changes the report. Doesn't wait.
    pub fn update(&self, change: impl FnOnce(&mut Progress)) {
        self.pulls.0.send_modify(|all| {
            if let Some(progress) = all.get_mut(&self.number) {
                change(progress);
            }
        });
    }
}

impl Drop for Pull {
    fn drop(&mut self) {
        self.pulls.0.send_modify(|all| drop(all.remove(&self.number)));
    }
}
