//! How much sandboxes hold on disk.
//!
//! A sandbox may hold a million files, so sizes are cached. A request for a size that is too old starts a count on a
//! thread with low priority, and waits for it as long as a usual sandbox takes, and no longer.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use meros_runtime::sync::lock;

use crate::sandbox::walk::Walk;

/// A count is good for so long (Mesos: `--container_disk_watch_interval`).
const GOOD_FOR: Duration = Duration::from_secs(15);
/// A size that wasn't requested for so long is dropped.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// How long a request waits for a count.
const PATIENCE: Duration = Duration::from_millis(200);
/// How much lower the priority of counting is than that of the agent ("nice").
const NICENESS: i32 = 19;

/// The sizes that were counted.
#[derive(Debug, Clone, Default)]
pub struct Sizes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    known: Mutex<HashMap<PathBuf, Size>>,
    /// Some were counted.
    counted: Condvar,
}

#[derive(Debug)]
struct Size {
    bytes: Option<u64>,
    asked: Instant,
    /// `None`: it is being counted.
    counted: Option<Instant>,
}

impl Sizes {
    /// The bytes that each directory takes up, if that is known. Blocks for a moment.
    pub fn of(&self, directories: &[&Path]) -> Vec<Option<u64>> {
        let now = Instant::now();
        let mut known = self.0.lock();
        known.retain(|_, size| size.counted.is_none() || now - size.asked < KEPT_FOR);
        let mut old = Vec::new();
        for directory in directories {
            let size = known.entry((*directory).to_owned());
            let size = size.and_modify(|size| size.asked = now);
            let mut is_new = false;
            let size = size.or_insert_with(|| {
                is_new = true;
                Size { bytes: None, asked: now, counted: None }
            });
            if is_new || size.counted.is_some_and(|counted| now - counted >= GOOD_FOR) {
                size.counted = None;
                old.push((*directory).to_owned());
            }
        }
        if !old.is_empty() {
            self.count(old, &mut known);
        }
        let is_counting = |known: &mut HashMap<PathBuf, Size>| {
            directories.iter().any(|one| known.get(*one).is_some_and(|size| size.counted.is_none()))
        };
        let waited = self.0.counted.wait_timeout_while(known, PATIENCE, is_counting);
        let (known, _) = waited.unwrap_or_else(PoisonError::into_inner);
        directories.iter().map(|one| known.get(*one).and_then(|size| size.bytes)).collect()
    }

    fn count(&self, directories: Vec<PathBuf>, known: &mut HashMap<PathBuf, Size>) {
        let shared = Arc::clone(&self.0);
        let names = directories.clone();
        let counting = move || {
            go_slowly();
            for directory in directories {
                let bytes = size_of(&directory);
                let mut known = shared.lock();
                if let Some(size) = known.get_mut(&directory) {
                    (size.bytes, size.counted) = (Some(bytes), Some(Instant::now()));
                }
                drop(known);
                shared.counted.notify_all();
            }
        };
        let started = thread::Builder::new().name("agent-sizes".to_owned()).spawn(counting);
        if started.is_err() {
            // The next request tries again.
            for name in &names {
                known.remove(name);
            }
        }
    }
}

impl Shared {
    /// A map is whole at any time.
    fn lock(&self) -> MutexGuard<'_, HashMap<PathBuf, Size>> {
        lock(&self.known)
    }
}

/// Gives this thread a low priority.
pub fn go_slowly() {
    let this = Some(rustix::thread::gettid());
    // Where it can't be lowered, it is as high as everything's.
    let _ = rustix::process::setpriority_process(this, NICENESS);
}

fn size_of(directory: &Path) -> u64 {
    let size = meros_images::owner::act(|| Ok(Walk::default().step(directory, usize::MAX)));
    size.ok().flatten().map_or(0, |it| it.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_sandbox_is_as_large_as_its_files_each_counted_once() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let (sandbox, beside) = (home.path().join("sandbox"), home.path().join("beside"));
        fs::create_dir_all(sandbox.join("a/b")).expect("writable");
        let empty = size_of(&sandbox);
        fs::write(sandbox.join("a/b/file"), vec![1; 200_000]).expect("writable");
        fs::write(&beside, vec![1; 500_000]).expect("writable");
        fs::hard_link(sandbox.join("a/b/file"), sandbox.join("again")).expect("a link");
        symlink(&beside, sandbox.join("beside")).expect("a link");
        symlink("..", sandbox.join("up")).expect("a link");
        let more = size_of(&sandbox) - empty;
        assert!((200_000..250_000).contains(&more), "{more}");
        assert_eq!(size_of(&home.path().join("none")), 0);
    }

    #[test]
    fn who_asks_is_told_what_was_counted_and_it_is_counted_seldom() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let sizes = Sizes::default();
        let told = || {
            let deadline = Instant::now() + Duration::from_secs(60);
            loop {
                match sizes.of(&[home.path()]).as_slice() {
                    [Some(bytes)] => return *bytes,
                    _ => assert!(Instant::now() < deadline, "it is never counted"),
                }
            }
        };
        let before = told();
        fs::write(home.path().join("file"), vec![1; 200_000]).expect("writable");
        assert_eq!(told(), before, "that is good for a while");
        sizes.0.lock().values_mut().for_each(|size| {
            size.counted = size.counted.map(|counted| counted - GOOD_FOR);
        });
        while told() < before + 200_000 {}
    }
}
